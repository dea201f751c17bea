"""Measures for how long a leader has been waiting for a commit, and for each follower."""

from raftudp.core.consensus.lag import Lag
from raftudp.core.consensus.outputs import ServerStatus
from raftudp.core.consensus.vocabulary import Role
from raftudp.diagnosis.evidence import UNHEARD_US
from raftudp.diagnosis.wait_figures import (
    BEHIND_US,
    COMMIT_WAIT,
    FOLLOWERS_BEHIND,
    WAIT_US_MINIMUM,
    followers_figure,
)


class LeaderWaits:
    """Measures how long a leader has waited for a commit and for each follower, from samples of its
    status. Call `update` several times a second.
    """

    def __init__(self) -> None:
        self._waiting_at: tuple[int, int] | None = None
        """The term and the commit index at which this leader has been waiting for a commit since
        `_waiting_since_us`. None if it has no uncommitted entries, or does not lead.
        """
        self._waiting_since_us = 0
        self._lags: dict[str, Lag] = {}

    def update(self, status: ServerStatus, now_us: int) -> dict[str, int]:
        """Record the status. Returns the diagnosis figures, by name, for a long wait for a
        commit or for a lagging follower."""
        return self._commit_figure(status, now_us) | self._lag_figure(status, now_us)

    def _commit_figure(self, status: ServerStatus, now_us: int) -> dict[str, int]:
        if status.role is not Role.LEADER or status.last_log_index <= status.commit_index:
            self._waiting_at = None
            return {}
        if (position := (status.term, status.commit_index)) != self._waiting_at:
            self._waiting_at = position
            self._waiting_since_us = now_us
        wait_us = now_us - self._waiting_since_us
        return {COMMIT_WAIT: wait_us} if wait_us >= WAIT_US_MINIMUM else {}

    def _lag_figure(self, status: ServerStatus, now_us: int) -> dict[str, int]:
        earlier = self._lags
        self._lags = {}
        for follower in status.followers:
            # The time in which a follower was stopped says nothing about its speed.
            if follower.last_heard_us is not None and follower.last_heard_us <= UNHEARD_US:
                lag = self._lags[follower.name] = earlier.get(follower.name) or Lag()
                lag.update(follower.match_index, status.commit_index, now_us)
        behind = [name for name, lag in self._lags.items() if now_us - lag.since_us >= BEHIND_US]
        return followers_figure(FOLLOWERS_BEHIND, (one.name for one in status.followers), behind)
