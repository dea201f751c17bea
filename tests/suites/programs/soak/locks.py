"""Contenders take turns with one lock. Holders never overlap, and fencing numbers rise.

A hold counts from when the test learns of it until the test begins to release it, but only for as
long as the cluster has guaranteed it. Any delay shortens this interval, so a slow machine can't
cause an overlap. All times are from the monotonic clock.
"""

from __future__ import annotations

import math
import random
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from itertools import cycle
from typing import Protocol

from tests.suites.programs.soak.installation import Installation
from tests.suites.programs.soak.program import Program
from tests.suites.programs.soak.report import eventually

TTL_S = 8
HOLD_S = (0.1, 1.5)
RENEWAL_S = 0.5


class Contender(Protocol):
    name: str

    def take(self) -> int | None:
        """Wait for the lock. Returns the fencing number, or None after an error."""

    def guaranteed_until(self) -> float:
        """A time before which the lock can't expire; 0 if that is not known now."""

    def release(self) -> None:
        """End the attempt, also one that failed or was killed."""

    def kill(self) -> None:
        """End without a release. Another thread may call this."""


@dataclass
class Hold:
    holder: str
    fencing_number: int
    began: float
    guaranteed_until: float
    released: float = math.inf

    @property
    def ended(self) -> float:
        return min(self.guaranteed_until, self.released)


def conflict(one: Hold, other: Hold) -> str | None:
    """The promise that two finished holds break, if any."""
    first, second = sorted((one, other), key=lambda hold: hold.began)
    if first.ended <= first.began or second.ended <= second.began:
        return None  # it may have expired before the test learned of it
    if second.began < first.ended:
        return f"two holders for {min(first.ended, second.ended) - second.began:.1f} s"
    if second.fencing_number <= first.fencing_number:
        return "the fencing number did not rise"
    return None


class ContendedLock(Program):
    def __init__(
        self, installation: Installation, name: str, contenders: Sequence[Contender], seed: int
    ) -> None:
        super().__init__(installation)
        self._name = name
        self._contenders = contenders
        self._random = random.Random(f"{seed} {name}")
        self._finished: list[Hold] = []
        self._began = {contender.name: 0.0 for contender in contenders}
        self._keep_holding = False
        self._kill_holder = False
        self._is_free_in_backup = cycle([True, False])
        self._is_suspended = False
        self._attempting: set[str] = set()

    @contextmanager
    def running(self) -> Iterator[None]:
        steps = [partial(self._attempt, contender) for contender in self._contenders]
        try:
            with self.repeating(steps, self._kill_all):
                yield
        finally:
            self._kill_all()
            for contender in self._contenders:
                contender.release()

    def _kill_all(self) -> None:
        for contender in self._contenders:
            contender.kill()

    def check(self) -> None:
        now = time.monotonic()
        eventually(
            f"{self._name}: each contender gets the lock", lambda: min(self._began.values()) > now
        )

    @contextmanager
    def crashed(self) -> Iterator[None]:
        self._kill_holder = True
        yield
        eventually(f"{self._name}: a holder is killed", lambda: not self._kill_holder)

    @contextmanager
    def around_backup(self) -> Iterator[None]:
        """Every other backup has a free lock. A wrong restore then gives it to a second holder."""
        self._is_suspended = next(self._is_free_in_backup)
        if self._is_suspended:
            eventually(f"{self._name}: all attempts end", lambda: not self._attempting)
        yield
        self._is_suspended = False

    @contextmanager
    def around_restore(self) -> Iterator[None]:
        """One holder keeps the lock during the whole restore, while the others wait."""
        self._keep_holding = True
        try:
            yield
        finally:
            self._keep_holding = False

    def _attempt(self, contender: Contender) -> None:
        if self._is_suspended:
            return
        self._attempting.add(contender.name)
        try:
            if (number := contender.take()) is None:
                self.report.count(f"{self._name}: attempts without the lock")
            else:
                self._record(self._hold(contender, number))
        finally:
            contender.release()
            self._attempting.remove(contender.name)

    def _hold(self, contender: Contender, number: int) -> Hold:
        hold = Hold(contender.name, number, time.monotonic(), contender.guaranteed_until())
        self.report.log("holders", f"{self._name}: {hold}")
        if hold.began < hold.guaranteed_until:
            self._began[contender.name] = hold.began
            self.report.count(f"{self._name}: holds of {contender.name}")
        end = hold.began + self._random.uniform(*HOLD_S)
        while not self.stopping.wait(RENEWAL_S) and (self._keep_holding or time.monotonic() < end):
            hold.guaranteed_until = max(hold.guaranteed_until, contender.guaranteed_until())
            if hold.guaranteed_until < time.monotonic():
                self.report.count(f"{self._name}: holds that may have expired")
                break
        hold.released = time.monotonic()
        if self._kill_holder:
            self._kill_holder = False
            self.report.count(f"{self._name}: killed holders")
            contender.kill()
        return hold

    def _record(self, hold: Hold) -> None:
        self.report.log("holders", f"{self._name}: {hold}")
        self._finished.append(hold)
        for other in reversed(self._finished):
            if other is not hold and (broken := conflict(hold, other)):
                self.report.violation(f"{self._name}: {broken}:\n  {other}\n  {hold}")
                return
