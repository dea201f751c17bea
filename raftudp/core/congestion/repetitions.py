"""Decides when an answer is late, and limits *early repetitions*: retransmissions that are sent
before the timeout because the answer is late.

raftudp/core/congestion/README.md has the rule. This module has no clock and no I/O.
"""

from typing import Final

ROUND_TRIPS: Final = 2
SLACK_US: Final = 4_000
"""The time allowed for pauses of a process. An answer is late after `ROUND_TRIPS` usual round trips
plus this time.
"""
FIRST_ROUND_TRIP_US: Final = 10_000
"""The round-trip time that is assumed until one is measured."""
CREDITS_MAXIMUM: Final = 10
CREDITS_PER_ANSWER: Final = 1 / 96
REFUND: Final = 1
"""The number of credits returned to a `RepetitionBudget` for a retransmission that seems to have
helped, because the answer came a round trip after it. With a higher refund, pauses of the network
alone would earn more and more retransmissions.
"""
CREDIT_US: Final = 15_000_000
"""The interval at which a sender earns one credit even without answers. A credit allows one
retransmission before the timeout. That rate is about 3% of the datagrams of an idle watch, counting
both requests and answers.
"""
FEW_CREDITS: Final = 5
"""The number of credits in a `RepetitionBudget` below which the wait before a retransmission grows.
So the last credits go to the answers that are most likely lost.
"""
QUIET_US: Final = 60_000_000
"""The time without an answer after which the measured round trips are dropped, because they may be
from an earlier overload.
"""


class RepetitionBudget:
    """Limits how often a sender resends a message before its timeout. Each such retransmission
    takes a credit. Credits come with answers, and slowly with time.
    """

    __slots__ = (
        "_answered_us",
        "_counted_us",
        "_credits",
        "_first_us",
        "_late_us",
        "_taken_us",
        "_usual_us",
    )

    def __init__(self) -> None:
        self._credits: float = CREDITS_MAXIMUM
        self._counted_us = 0
        """When the credits that come with time were last added to `_credits`."""
        self._answered_us = 0
        self._taken_us = 0
        self._first_us = FIRST_ROUND_TRIP_US
        self._usual_us: dict[object, int] = {}
        """The smoothed round-trip time, by kind of message. Kinds are measured separately, because
        only some of their answers wait for a disk write.
        """
        self._late_us: dict[object, int] = {}
        """The latest round-trip time, by kind of message, if that answer was late; otherwise 0."""

    def assume(self, round_trip_us: int) -> None:
        """Set the round-trip time to assume for kinds of messages that are not measured yet. It is
        at least `FIRST_ROUND_TRIP_US`, so this matters only on links with high latency.
        """
        self._first_us = max(round_trip_us, FIRST_ROUND_TRIP_US)

    def wait_us(self, kind: object, now_us: int) -> int:
        """Return how long to wait for the answer to a message of this kind before it counts as
        late.
        """
        if now_us > self._answered_us + QUIET_US:
            self._usual_us.clear()
        wait_us = ROUND_TRIPS * self._usual_us.get(kind, self._first_us) + SLACK_US
        if self._credits < FEW_CREDITS and self._count(now_us) < FEW_CREDITS:
            return int(wait_us * (FEW_CREDITS / max(self._credits, 1)) ** 2)
        return wait_us

    def note_answer(self, kind: object, sent_us: int, now_us: int) -> None:
        """Record an answer: update the usual round-trip time of `kind`, and earn credit. `sent_us`
        is the time of the message's first transmission.
        """
        self._credits += CREDITS_PER_ANSWER
        self._answered_us = now_us

        took_us = now_us - sent_us
        usual_us = self._usual_us.get(kind) or min(took_us, self._first_us)
        limit_us = ROUND_TRIPS * usual_us + SLACK_US

        if sent_us < self._taken_us and usual_us // 4 <= now_us - self._taken_us <= limit_us:
            self._credits += REFUND
            self._taken_us = 0

        if took_us <= limit_us:
            self._usual_us[kind] = usual_us + (took_us - usual_us) // 8
            self._late_us[kind] = 0
        else:
            # One late answer may be a loss. Two in a row show that answers take longer now.
            self._usual_us[kind] = max(usual_us, min(took_us, self._late_us.get(kind, 0)))
            self._late_us[kind] = took_us

    def earn(self, amount: float) -> None:
        """Add credits for an answer whose delay is not a round trip, such as that of a watch."""
        self._credits += amount

    def take(self, now_us: int) -> bool:
        """Take a credit for one retransmission. Returns False if no credit is left."""
        if has_credit := self._count(now_us) >= 1:
            self._credits -= 1
            self._taken_us = now_us
        return has_credit

    def _count(self, now_us: int) -> float:
        earned = (now_us - self._counted_us) / CREDIT_US
        self._credits = min(self._credits + earned, CREDITS_MAXIMUM)
        self._counted_us = now_us
        return self._credits
