"""Detects when persistent message loss between the leader and a follower begins and ends."""

import logging
from collections import deque
from itertools import pairwise
from typing import Final

from raftudp.core.consensus.outputs import FollowerStatus, ServerStatus
from raftudp.server.runtime.log.member_news import NewsLine

PERIOD_US: Final = 2_000_000
PERIODS: Final = 5
"""The number of sampling periods (`PERIOD_US`) over which the message loss to a follower is
averaged, once that loss has been reported.
"""
LOSSY_PERIODS: Final = 3
"""The number of consecutive sampling periods (`PERIOD_US`) in which messages to a follower must be
lost before a warning is logged. Requiring several periods excludes the single burst of losses from
a restart or a short outage.
"""
LOST_MINIMUM: Final = 10
BEGINS_PERCENT: Final = 5
ENDS_PERCENT: Final = 1


class LossyPaths:
    def __init__(self, silent_us: int) -> None:
        """`silent_us`: after this time without an answer, a follower counts as stopped."""
        self._silent_us = silent_us
        self._term = self._due_us = 0
        self._samples: dict[str, deque[FollowerStatus]] = {}
        """The status of each follower at the ends of the latest periods, by name."""
        self.percents: dict[str, int] = {}
        """The loss in percent of each path that was reported as lossy, by the follower's name."""

    def update(self, status: ServerStatus, now_us: int) -> list[NewsLine]:
        """Sample the followers. Returns log lines for the paths whose state has changed."""
        heard = {
            one.name: one
            for one in status.followers
            if one.last_heard_us is not None and one.last_heard_us < self._silent_us
        }
        leader = status.identity.name

        lines = []
        for name in list(self._samples):
            if name not in heard or status.term != self._term:
                del self._samples[name]
                reported_percent = self.percents.pop(name, 0)
                if reported_percent:
                    why = f"{name} is silent" if status.followers else "only a leader does that"
                    message = f"{leader} no longer measures the loss to {name}: {why}."
                    lines.append(NewsLine(logging.INFO, "path_unmeasured", message, name))
        self._term = status.term

        if now_us < self._due_us:
            return lines
        self._due_us = now_us + PERIOD_US

        for follower in heard.values():
            line = self._judge(leader, follower)
            if line is not None:
                lines.append(line)
        return lines

    def _judge(self, leader: str, latest: FollowerStatus) -> NewsLine | None:
        name = latest.name
        samples = self._samples.setdefault(name, deque(maxlen=PERIODS + 1))
        if samples and latest.arrived_count < samples[-1].arrived_count:  # a new instance
            samples.clear()
        samples.append(latest)

        between = f"between {leader} and {name}"
        if name not in self.percents:
            recent = list(samples)[-LOSSY_PERIODS - 1 :]
            losses = [after.lost_count - before.lost_count for before, after in pairwise(recent)]
            is_lasting = len(losses) == LOSSY_PERIODS and min(losses) > 0
            percent = _percent(recent[0], latest)
            if not is_lasting or sum(losses) < LOST_MINIMUM or percent < BEGINS_PERCENT:
                return None

            self.percents[name] = percent
            message = (
                f"The network {between} is unreliable: {percent}% of the messages or their answers"
                " are lost or late. Raft sends the messages again, so no data is lost, but requests"
                " take longer."
            )
            return NewsLine(logging.WARNING, "path_lossy", message, name)

        self.percents[name] = percent = _percent(samples[0], latest)
        if percent > ENDS_PERCENT:
            return None

        del self.percents[name]
        message = f"The loss {between} has ended: {100 - percent}% of the messages get an answer."
        return NewsLine(logging.INFO, "path_recovered", message, name)


def _percent(first: FollowerStatus, last: FollowerStatus) -> int:
    lost = max(0, last.lost_count - first.lost_count)  # a late answer lowers the count
    arrived = last.arrived_count - first.arrived_count
    total = max(1, lost + arrived)
    return round(100 * lost / total)
