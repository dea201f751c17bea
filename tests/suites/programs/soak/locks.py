"""Contenders take turns with one lock. Holders never overlap, and fencing numbers rise.

A hold counts from when the test learns of it until the test begins to release it, but only for as
long as it was promised to the holder: for the time to live after its latest confirmed request. Any
delay shortens this interval, so a slow machine can't cause an overlap. All times are from the
monotonic clock.
"""

import math
import random
import threading
import time
from abc import abstractmethod
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext
from dataclasses import dataclass
from functools import partial
from itertools import cycle
from typing import NamedTuple, Protocol

from tests.suites.programs.soak.installation import Installation
from tests.suites.programs.soak.program import Program
from tests.suites.programs.soak.report import PROGRESS_S, eventually

HOLD_S = (0.1, 1.5)
RENEWAL_S = 0.5
SILENCES = ("paused", "cut off", "killed")


class Wanted(NamedTuple):
    """The lock that a contender asks for."""

    name: str
    ttl_s: int


JOB = Wanted("job", 8)
SHORT = Wanted("short", 4)
"""Each new leader starts a time to live again. This one often ends between two elections."""


class Grant(NamedTuple):
    """What a contender is told when it gets the lock."""

    fencing_number: int
    guaranteed_until: float


class HoldLost(Exception):
    """The holder has learned that it no longer has the lock."""


class Contender(Protocol):
    name: str

    def take(self) -> Grant | None:
        """Wait for the lock. Returns None after an error."""

    def guaranteed_until(self) -> float:
        """The end of the promise to the holder; 0 if that is not known now. May raise HoldLost."""

    def paused(self) -> AbstractContextManager[None]:
        """The holder stands still during a block."""

    def cut_off(self) -> AbstractContextManager[None]:
        """The holder gets no answers during a block."""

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
    lost: float = math.inf
    """When the holder first knew that it had lost the lock."""

    @property
    def ended(self) -> float:
        return min(self.guaranteed_until, self.released)

    def update(self, contender: Contender) -> None:
        """Ask the holder what it knows. Nothing takes back an earlier promise."""
        try:
            self.guaranteed_until = max(self.guaranteed_until, contender.guaranteed_until())
        except HoldLost:
            self.lost = min(self.lost, time.monotonic())


def broken_promise(hold: Hold, earlier: Sequence[Hold]) -> str | None:
    """What is wrong with a finished hold, alone or beside those that finished before it."""
    if hold.lost < hold.guaranteed_until:
        return f"lost {hold.guaranteed_until - hold.lost:.1f} s too early:\n  {hold}"
    for other in reversed(earlier):
        if broken := conflict(hold, other):
            return f"{broken}:\n  {other}\n  {hold}"
    return None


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


class JudgedLock(Program):
    """Runs the contenders, and judges their holds."""

    def __init__(
        self, installation: Installation, name: str, contenders: Sequence[Contender], seed: int
    ) -> None:
        super().__init__(installation)
        self._name = name
        self._contenders = contenders
        self._random = random.Random(f"{seed} {name}")
        self._finished: list[Hold] = []
        self._began = {contender.name: 0.0 for contender in contenders}
        self._judging = threading.Lock()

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

    def _attempt(self, contender: Contender) -> None:
        try:
            if (grant := contender.take()) is None:
                self.report.count(f"{self._name}: attempts without the lock")
                return
            hold = Hold(
                contender.name, grant.fencing_number, time.monotonic(), grant.guaranteed_until
            )
            hold.update(contender)
            self.report.log("holders", f"{self._name}: {hold}")
            if hold.began < hold.guaranteed_until:
                self._began[contender.name] = hold.began
                self.report.count(f"{self._name}: holds of {contender.name}")
            self._keep(contender, hold)
            hold.released = time.monotonic()
            self._judge(hold)
        finally:
            contender.release()

    @abstractmethod
    def _keep(self, contender: Contender, hold: Hold) -> None:
        """Return when the lock is to be released."""

    def _renew_while(self, contender: Contender, hold: Hold, is_wanted: Callable[[], bool]) -> None:
        while not self.stopping.wait(RENEWAL_S) and is_wanted():
            hold.update(contender)
            if hold.guaranteed_until < time.monotonic():
                self.report.count(f"{self._name}: holds without a renewal in time")
                return

    def _judge(self, hold: Hold) -> None:
        self.report.log("holders", f"{self._name}: {hold}")
        with self._judging:
            if broken := broken_promise(hold, self._finished):
                self.report.violation(f"{self._name}: {broken}")
            self._finished.append(hold)


class ContendedLock(JudgedLock):
    """The holders release the lock soon, so it changes hands during each fault."""

    def __init__(
        self, installation: Installation, name: str, contenders: Sequence[Contender], seed: int
    ) -> None:
        super().__init__(installation, name, contenders, seed)
        self._keep_holding = False
        self._kill_holder = False
        self._is_free_in_backup = cycle([True, False])
        self._is_suspended = False
        self._attempting: set[str] = set()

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
            super()._attempt(contender)
        finally:
            self._attempting.remove(contender.name)

    def _keep(self, contender: Contender, hold: Hold) -> None:
        end = hold.began + self._random.uniform(*HOLD_S)
        self._renew_while(contender, hold, lambda: self._keep_holding or time.monotonic() < end)
        if self._kill_holder:
            self._kill_holder = False
            self.report.count(f"{self._name}: killed holders")
            contender.kill()


class ExpiringLock(JudgedLock):
    """Each holder is paused, cut off or killed, until another contender has the lock."""

    def __init__(
        self, installation: Installation, name: str, contenders: Sequence[Contender], seed: int
    ) -> None:
        super().__init__(installation, name, contenders, seed)
        self._silences = cycle(SILENCES)
        self._expired: set[tuple[str, str]] = set()
        """The release and the silence of holds that have expired."""

    @contextmanager
    def running(self) -> Iterator[None]:
        with super().running():
            yield
            # Expiries before the update say nothing about the version under test.
            required = {(self.installation.release, silence) for silence in SILENCES}
            eventually(f"{self._name}: each kind of expiry", lambda: required <= self._expired)

    def check(self) -> None:
        """A recent hold is enough. Waiting for an expiry would make each step longer."""
        since = max(0, time.monotonic() - PROGRESS_S)
        eventually(f"{self._name}: it changes hands", lambda: max(self._began.values()) > since)

    def _keep(self, contender: Contender, hold: Hold) -> None:
        end = hold.began + self._random.uniform(0, SHORT.ttl_s / 2)  # before or after a renewal
        self._renew_while(contender, hold, lambda: time.monotonic() < end)
        hold.update(contender)
        if hold.guaranteed_until < time.monotonic() or self.stopping.is_set():
            return
        # Also if only a later renewal has confirmed the hold. The previous holder waits for this.
        self._began[contender.name] = hold.began
        release = self.installation.release
        silence = next(self._silences)
        self.report.log("holders", f"{self._name}: {contender.name} is {silence}")
        with _silenced(contender, silence):
            while max(self._began.values()) <= hold.began:
                if self.stopping.wait(RENEWAL_S):
                    return
                hold.update(contender)
        self._expired.add((release, silence))
        self.report.count(f"{self._name}: holders {silence}")
        # Its late renewal must fail, and its late release must not end the next hold.
        self.stopping.wait(RENEWAL_S)
        hold.update(contender)


def _silenced(contender: Contender, silence: str) -> AbstractContextManager[None]:
    if silence == "killed":
        contender.kill()
        return nullcontext()
    return contender.paused() if silence == "paused" else contender.cut_off()
