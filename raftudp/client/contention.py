"""The retry loop of read-modify-write calls, which repeats if another caller changes the key
between the read and the write.

It is fair in two ways. The calls of one client for one key take turns, in the order of their
arrival. Between clients, the pause after a conflict shrinks with each attempt, so a call that has
waited for long is the most likely to win.

The loop takes the time, random numbers and pauses only from its `WaitingClient`, so the simulator
can run it.
"""

import threading
from collections import OrderedDict
from collections.abc import Awaitable, Callable
from enum import Enum
from typing import Any, Final, Literal, Protocol

from raftudp.client.change_scope import ChangeScope
from raftudp.core.consensus.vocabulary import Cluster
from raftudp.errors import NotDone, OutcomeUnknown
from raftudp.formats.wire.forks import fork_count

RESERVE_S: Final = 1.0
"""Seconds that must be left before the deadline for a call such as `update` to try again after a
conflict. Half of the timeout is used if that is shorter. With less time, the write could time out
with an unknown outcome even in a healthy cluster.
"""
RESERVED_ATTEMPTS: Final = 3
"""A call such as `update` retries after a conflict only if there is time left for this number of
attempts, and at least `RESERVE_S`. The required time is capped at half of the timeout.
"""
PAUSED_ATTEMPTS: Final = 8
"""The longest pause after the first conflict, as a multiple of the duration of an attempt."""
PAUSE_S_MAXIMUM: Final = 0.5
PATIENCE_S: Final = 2.0
"""Seconds without a finished attempt after which the calls that are queued for one key stop waiting
for the first call, and make their own attempts. A quarter of the timeout is used if that is
shorter. If such an attempt ends first, the stalled call is removed from the queue.
"""


class _Conflict(Enum):
    CONFLICT = "conflict"


CONFLICT: Final = _Conflict.CONFLICT
"""The result of a read-modify-write attempt that must be repeated, usually because the key changed
between the read and the write.
"""
type Conflict = Literal[_Conflict.CONFLICT]


class WaitingClient(Protocol):
    """The part of a `ClientState` that the retry loop uses."""

    @property
    def lines(self) -> CallLines: ...

    def cluster(self) -> Cluster | None: ...

    def now_s(self) -> float: ...

    def random(self) -> float: ...

    async def sleep(self, seconds: float) -> None: ...

    def new_event(self) -> Any: ...

    async def wait(self, event: Any, seconds: float) -> None: ...


class CallLine:
    """The queue of one client's read-modify-write calls for one key. Normally only the first call
    makes attempts: it "has the turn".
    """

    def __init__(self, now_s: float) -> None:
        self.calls: OrderedDict[ContendedCall, None] = OrderedDict()
        self.moved_s = now_s
        """When the latest attempt of any call in this queue ended, or else when the queue was
        created, in monotonic seconds.
        """


class CallLines:
    """One client's `CallLine` for each key. A `CallLine` exists only while it contains a call."""

    def __init__(self) -> None:
        self._by_process: dict[int, tuple[threading.RLock, dict[str, CallLine]]] = {}
        """The queues of calls, by key, and the thread lock that guards them, for each process by
        `fork_count`. A forked child needs its own, because its parent's calls would never end
        there, and the lock may stay locked.
        """

    def _own(self) -> tuple[threading.RLock, dict[str, CallLine]]:
        return self._by_process.setdefault(fork_count(), (threading.RLock(), {}))

    def join(self, call: ContendedCall, waiter: WaitingClient) -> CallLine:
        """Append `call` to the queue of its key, and return that queue. If other calls are ahead,
        `call.turn` becomes the event that wakes the call.
        """
        lock, lines = self._own()
        with lock:
            line = lines.setdefault(call.key, CallLine(waiter.now_s()))
            if line.calls:
                call.turn = waiter.new_event()
            line.calls[call] = None
            return line

    def leave(self, call: ContendedCall) -> None:
        """Remove `call` from its key's queue, if present, and wake the call that is then first."""
        lock, lines = self._own()
        with lock:
            if (line := lines.get(call.key)) is None:
                return
            line.calls.pop(call, None)
            if (first := next(iter(line.calls), None)) is None:
                del lines[call.key]
            elif first.turn is not None:
                first.turn.set()

    def let_all_try(self, call: ContendedCall) -> None:
        """If `call` is first in its queue, wake the waiting calls for an attempt out of turn. Each
        call gets at most one such early attempt.
        """
        lock, lines = self._own()
        with lock:
            calls = lines[call.key].calls if call.key in lines else ()
            if next(iter(calls), None) is not call:
                return
            for other in calls:
                if other.turn is not None and not other.had_early_attempt:
                    other.had_early_attempt = True
                    other.turn.set()

    def wait_again(self, line: CallLine, call: ContendedCall) -> None:
        """Make a call wait for its turn again, after its early attempt had a conflict."""
        lock, _ = self._own()
        with lock:
            if call in line.calls and next(iter(line.calls)) is not call:
                call.turn.clear()

    def pass_first(self, line: CallLine, call: ContendedCall) -> None:
        """Remove the first call from `line`, unless that is `call` itself. The removed call
        continues its attempts outside the queue.
        """
        lock, _ = self._own()
        with lock:
            if (first := next(iter(line.calls), call)) is not call:
                self.leave(first)


class ContendedCall:
    """One read-modify-write call with its retries. Each attempt gets the timeouts of its requests
    from `seconds`. After a conflict, the session keeps its writes in that recovery epoch.
    """

    def __init__(
        self, waiter: WaitingClient, key: object, timeout_s: float, scope: ChangeScope | None = None
    ) -> None:
        """`scope` is that of an earlier write of the same change, if there was one."""
        self.key: Final = key.decode(errors="backslashreplace") if type(key) is bytes else str(key)
        """The key as text, which selects the call's queue and appears in errors. It is not
        validated here: the client's `get` does that, and a subclass may change the key.
        """
        self.turn: Any = None
        """The event that wakes this call when it becomes first in its key's queue, or may make an
        attempt out of order. None if the call was first from the start.
        """
        self.had_early_attempt = False

        self._waiter = waiter
        self._timeout_s = timeout_s
        self._end_s = waiter.now_s() + timeout_s
        self._reserve_s = min(RESERVE_S, timeout_s / 2)
        self._patience_s = min(PATIENCE_S, timeout_s / 4)
        self._has_competed = False

        self._asked_in: Cluster | None = None
        """The recovery epoch that the client knew before the latest request."""
        self._scope = scope or ChangeScope(waiter)

    def seconds(self) -> float:
        """The timeout for the next request. Raises NotDone if too little time is left, and
        OutcomeUnknown if the cluster was recovered after a conflict.
        """
        self._asked_in = self._waiter.cluster()
        self._scope.check_conflict_holds(repr(self.key))

        left_s = self._end_s - self._waiter.now_s()
        if self._has_competed and left_s < self._reserve_s / 2:
            raise self._contention()
        if left_s <= 0:
            raise NotDone(f"not done: the timeout ended before {self.key!r} could be written")
        return left_s

    def changes_nothing(self) -> None:
        """Report that this attempt does not write, so that the calls queued for the same key may
        try at once. Calls that don't write can't conflict, and need not wait for each other.
        """
        self._waiter.lines.let_all_try(self)

    def _spare_s(self) -> float:
        """How long this call may still wait before an attempt."""
        return self._end_s - self._reserve_s - self._waiter.now_s()

    def _contention(self) -> NotDone:
        return NotDone(
            f"not done: too much contention for {self.key!r}: other clients changed the key each"
            " time, or other calls were ahead of this one. Try again with a longer timeout, or"
            " spread the data over more keys"
        )

    async def run[T](self, attempt: Callable[[ContendedCall], Awaitable[T | Conflict]]) -> T:
        """Repeat `attempt` until it has no conflict. Raises NotDone if the time is over first."""
        waiter = self._waiter
        try:
            line = waiter.lines.join(self, waiter)
            conflicts = 0
            while True:
                has_turn = await self._wait_for_turn(line)
                began_s = waiter.now_s()
                result = await self._scope.run(attempt, self)
                ended_s = waiter.now_s()

                if not has_turn and ended_s >= line.moved_s + self._patience_s:
                    # The cluster answers, so the function of the first call blocks. If that call
                    # stayed first, each later one would wait for it again.
                    waiter.lines.pass_first(line, self)
                line.moved_s = ended_s

                self._scope.check_conflict_holds(repr(self.key))
                if result is not CONFLICT:
                    return result

                # The session has done this, unless an override has sent the write in another way.
                self._scope.binding.note_conflict(self._asked_in)
                conflicts += 1
                waiter.lines.wait_again(line, self)
                await self._pause(conflicts, ended_s - began_s)
        except OutcomeUnknown:
            raise
        except Exception:
            # Any other error says that the key was not changed.
            self._scope.check_conflict_holds(repr(self.key))
            raise
        finally:
            waiter.lines.leave(self)

    async def _wait_for_turn(self, line: CallLine) -> bool:
        """Wait until this call is first in its line. Returns False if the call must try without its
        turn.
        """
        waiter = self._waiter
        while self.turn is not None and not self.turn.is_set():
            patience_s = line.moved_s + self._patience_s - waiter.now_s()
            if patience_s <= 0:
                # This is no contention: the cluster does not answer, or the function of the first
                # call blocks. It may even wait for this call.
                return False
            if (spare_s := self._spare_s()) <= 0:
                raise self._contention()
            self._has_competed = True
            await waiter.wait(self.turn, min(patience_s, spare_s))
        return True

    async def _pause(self, conflicts: int, attempt_s: float) -> None:
        """Wait after a conflict."""
        self._has_competed = True
        needed_s = min(RESERVED_ATTEMPTS * attempt_s, self._timeout_s / 2)
        self._reserve_s = max(self._reserve_s, needed_s)
        if (spare_s := self._spare_s()) <= 0:
            raise self._contention()
        longest_s = min(PAUSED_ATTEMPTS * attempt_s, PAUSE_S_MAXIMUM) / conflicts
        await self._waiter.sleep(self._waiter.random() * min(longest_s, spare_s))
