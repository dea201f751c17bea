"""Checks that long times to live expire neither early nor late. It uses the simulator's time, and
not the clock that the replicas keep in the log.
"""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Final, Literal, NamedTuple

from raftudp.core.store.keys.key_value_store import KeyValueStore
from raftudp.core.store.keys.records import lease_of
from raftudp.simulation.checks.violations import Violation
from raftudp.simulation.environment.event_queue import EventQueue
from raftudp.simulation.environment.simulated_clock import MILLION

EARLY: Final = "early end"
LATE: Final = "late end"
LIFETIME: Final = "lifetime"
MARGIN_US: Final = 60 * MILLION
"""The margin of a key from feature level 12 on, for the times to live of these runs."""
FIRST_CHANGE_US: Final = 60 * MILLION
FURTHER_CHANGE_US: Final = 15 * MILLION
"""The delay of an expiry that is allowed for each change of leader after the first. It is less than
the minute that the product promises, because otherwise a few elections would excuse any delay.
"""
TOLERANCE_US: Final = 3 * MILLION
"""The time by which the expiry of a key or lease may be late. It covers the commit of the expiry,
and the time until the check sees it. An early expiry has no tolerance.
"""


class LedTime(NamedTuple):
    """The total time for which a run has had a working leader, and the number of leader changes so
    far.
    """

    led_us: int = 0
    changes: int = 0


class Forecast(NamedTuple):
    """The earliest and latest expiry of a key or lease, computed from the remaining time to live
    that a leader has reported.
    """

    changes: int
    earliest_us: int
    latest_led_us: int


@dataclass
class LongTimer:
    """The expected and observed lifetime of one key, counter or lease with a long time to live."""

    kind: Literal["key", "counter", "lease"]
    number: int
    key: bytes
    ttl_ms: int
    promised_us: int = 0
    """The simulated time until which the key, counter or lease must exist."""
    began: LedTime = field(default_factory=LedTime)
    """The value of `ExpiryBounds.now` at the latest moment at which the time to live can have
    started or restarted. The deadline for the expiry is counted from there.
    """
    exists: bool = False
    has_ended: bool = False
    is_leased: bool = False
    forecasts: list[Forecast] = field(default_factory=list)

    def __str__(self) -> str:
        return f"{self.kind} {self.number} of {self.ttl_ms} ms"


class ExpiryBounds:
    """Tracks the earliest and latest allowed expiry of each `LongTimer`, and checks stores and
    answers against these bounds.
    """

    def __init__(self, schedule: EventQueue, *, has_drift: bool) -> None:
        self._schedule = schedule
        self._has_drift = has_drift
        self._is_replacing = False
        self._has_short_margin = False
        self.timers: list[LongTimer] = []
        self.now = LedTime()
        self.wrong_answers: list[Violation] = []
        """The violations for answers that reported a wrong remaining time to live. The first is
        raised only at the end of the run, so that an early or late expiry is reported in
        preference.
        """

    def _shortest_us(self, measured_us: int) -> int:
        """The simulated microseconds in which the fastest possible server clock advances by
        `measured_us`.
        """
        return measured_us * 10 // 11 if self._has_drift else measured_us

    def _longest_us(self, measured_us: int) -> int:
        return measured_us * 10 // 9 if self._has_drift else measured_us

    def pass_time(self, led_us: int, *, is_change: bool) -> None:
        """Record that a leader has worked for `led_us`, and whether the leadership has changed."""
        changes = self.now.changes + 1 if is_change else self.now.changes
        self.now = LedTime(self.now.led_us + led_us, changes)

    def promise(self, timer: LongTimer, sent_us: int) -> None:
        """Require the timer to last for its whole time to live from `sent_us` on."""
        timer.promised_us = max(timer.promised_us, sent_us + self._promised_us(timer))

    def _promised_us(self, timer: LongTimer) -> int:
        if not self._has_drift:
            return timer.ttl_ms * 1_000
        # A key's holder may have a slow clock, as long as the margin covers the difference.
        return self._shortest_us(self._with_margin_us(timer))

    def _with_margin_us(self, timer: LongTimer) -> int:
        ttl_us = timer.ttl_ms * 1_000
        if timer.kind != "key":
            return ttl_us
        return ttl_us + (MARGIN_US if self._has_short_margin else ttl_us // 5)

    def shorten_margins(self) -> None:
        """Use the margin of feature level 12 from now on, also for the timers that run."""
        before_us = [self._promised_us(timer) for timer in self.timers]
        self._has_short_margin = True

        for timer, promised_us in zip(self.timers, before_us, strict=True):
            timer.promised_us -= promised_us - self._promised_us(timer)

    def allow_restart(self, *timers: LongTimer) -> None:
        """Allow the times to live of these timers to begin again now."""
        for timer in timers:
            timer.began = self.now
            timer.forecasts = []

    @contextmanager
    def replacing(self, timers: Sequence[LongTimer]) -> Iterator[None]:
        """Suspend the expiry checks for a block that runs a restore or a recovery, in which
        `timers` may vanish, come back, or restart.
        """
        known = len(self.timers)
        self._is_replacing = True
        yield
        self._is_replacing = False
        self.pass_time(0, is_change=True)
        for timer in (*timers, *self.timers[known:]):
            timer.exists = timer.has_ended = False

    def _left_us_maximum(self, timer: LongTimer) -> int:
        allowed_us = self._longest_us(self._with_margin_us(timer))
        if changes := self.now.changes - timer.began.changes:
            allowed_us += FIRST_CHANGE_US + (changes - 1) * FURTHER_CHANGE_US
        return timer.began.led_us + allowed_us + TOLERANCE_US - self.now.led_us

    def observe(self, store: KeyValueStore) -> None:
        """Raise Violation if a timer has expired early or is overdue in `store`, which must have
        applied all committed entries.
        """
        if self._is_replacing:
            return

        for timer in self.timers:
            record = store.records.get(timer.key)
            if record is not None or store.leases.get(timer.number) is not None:
                if not timer.exists:
                    self.allow_restart(timer)
                timer.exists = True
                timer.has_ended = False
                timer.is_leased = record is None or lease_of(record) != 0
                if self._left_us_maximum(timer) < 0:
                    raise Violation(LATE, f"{timer} began at {timer.began}, exists at {self.now}")
            elif timer.exists:
                timer.exists = False
                timer.has_ended = True
                self._check_forecasts(timer)

            if timer.has_ended and (early_us := timer.promised_us - self._schedule.now_us) > 0:
                raise Violation(EARLY, f"{timer} has ended {early_us} µs early")

    def note_answer(self, timer: LongTimer, left_us: int, sent_us: int, sent: LedTime) -> None:
        """Check the remaining time to live, `left_us`, that a leader has reported for `timer`. It
        must be within the allowed bounds, and must match the actual expiry unless the leader
        changes.
        """
        if self._is_replacing or not timer.exists:
            return
        least_us = self._shortest_us(left_us)
        most_us = self._longest_us(left_us) + TOLERANCE_US
        now_us = self._schedule.now_us
        is_too_long = least_us - (now_us - sent_us) > self._left_us_maximum(timer)
        if is_too_long or now_us + most_us < timer.promised_us:
            text = f"at {now_us} µs, {timer} can't have {left_us} µs left"
            self.wrong_answers.append(Violation(LIFETIME, text))
        earliest_us = sent_us + least_us - TOLERANCE_US
        timer.forecasts.append(Forecast(sent.changes, earliest_us, self.now.led_us + most_us))

    def _check_forecasts(self, timer: LongTimer) -> None:
        now_us = self._schedule.now_us
        for told in timer.forecasts:
            is_true = told.earliest_us <= now_us and self.now.led_us <= told.latest_led_us
            if told.changes == self.now.changes and not is_true:
                text = f"{timer} has ended at {now_us} µs and {self.now}, against {told}"
                self.wrong_answers.append(Violation(LIFETIME, text))
