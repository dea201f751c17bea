"""The retry loop of read-modify-write calls, which repeats if another caller changes the key
between the read and the write.

It is fair in two ways. The calls of one client for one key take turns, in the order of their
arrival. Between clients, the pause after a conflict shrinks with each attempt, so a call that has
waited for long is the most likely to win.

The loop takes the time, random numbers and pauses only from the client's `Waits`, so the simulator
can run it.
"""

import threading
from collections import OrderedDict
from collections.abc import Awaitable, Callable
from enum import Enum
from typing import Final, Literal, Protocol

from raftudp.client.change_scope import ChangeScope
from raftudp.client.waits import Event, Waits
from raftudp.core.consensus.vocabulary import Cluster
from raftudp.errors import NotDone, OutcomeUnknown
from raftudp.formats.wire.forks import PerProcess

RESERVE_S: Final = 1.0
"""Seconds that must be left before the deadline for a call such as `update` to try again after a
conflict. Half of the timeout is used if that is shorter. With less time, the write could time out
with an unknown outcome even in a healthy cluster.
"""
RESERVED_ATTEMPTS: Final = 3
"""A call such as `update` retries after a conflict only if there is time left for this number of
attempts, and at least `RESERVE_S`. The required time is capped at half of the timeout.
"""
PAUSE_FACTOR: Final = 8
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
type Attempt[T] = Callable[[ContendedCall], Awaitable[T | Conflict]]


class WaitingClient(Protocol):
    """The part of a `ClientState` that the retry loop uses."""

    waits: Waits
    call_queues: PerProcess[CallQueues]

    def cluster(self) -> Cluster | None: ...


class CallQueue:
    """The queue of one client's read-modify-write calls for one key. Normally only the first call
    makes attempts: it "has the turn".
    """

    def __init__(self, now_s: float) -> None:
        self.calls: OrderedDict[ContendedCall, None] = OrderedDict()
        self.moved_s = now_s
        """When the latest attempt of any call in this queue ended, or else when the queue was
        created, in monotonic seconds.
        """

    def append(self, call: ContendedCall) -> None:
        self.calls[call] = None

    def discard(self, call: ContendedCall) -> None:
        self.calls.pop(call, None)

    def note_attempt(self, ended_s: float) -> None:
        """Record that an attempt has ended, so that the queue does not count as stalled."""
        self.moved_s = ended_s


class CallQueues:
    """One client's `CallQueue` for each key that has a call, in one process."""

    def __init__(self) -> None:
        self._lock = threading.RLock()
        self._by_key: dict[str, CallQueue] = {}

    def join(self, call: ContendedCall, now_s: float) -> CallQueue:
        """Append `call` to the queue of its key, and return that queue. If other calls are ahead,
        `call.turn` becomes the event that wakes the call.
        """
        with self._lock:
            queue = self._by_key.setdefault(call.key, CallQueue(now_s))
            if queue.calls:
                call.wait_behind_others()
            queue.append(call)
            return queue

    def leave(self, call: ContendedCall) -> None:
        """Remove `call` from its key's queue, if present, and wake the call that is then first."""
        with self._lock:
            if (queue := self._by_key.get(call.key)) is None:
                return
            queue.discard(call)
            if (first := next(iter(queue.calls), None)) is None:
                del self._by_key[call.key]
            elif first.turn is not None:
                first.turn.set()

    def let_all_try(self, call: ContendedCall) -> None:
        """If `call` is first in its queue, wake the waiting calls for an attempt out of turn. Each
        call gets at most one such early attempt.
        """
        with self._lock:
            calls = self._by_key[call.key].calls if call.key in self._by_key else ()
            if next(iter(calls), None) is not call:
                return
            for other in calls:
                other.allow_early_attempt()

    def wait_again(self, queue: CallQueue, call: ContendedCall) -> None:
        """Make a call wait for its turn again, after its early attempt had a conflict."""
        with self._lock:
            if call in queue.calls and next(iter(queue.calls)) is not call:
                assert call.turn is not None, "it has joined behind another call"
                call.turn.clear()

    def remove_first(self, queue: CallQueue, call: ContendedCall) -> None:
        """Remove the first call from `queue`, unless that is `call` itself. The removed call
        continues its attempts outside the queue.
        """
        with self._lock:
            if (first := next(iter(queue.calls), call)) is not call:
                self.leave(first)


class ContendedCall:
    """One read-modify-write call with its retries. Each attempt gets the timeouts of its requests
    from `begin_request`. After a conflict, the session keeps its writes in that recovery epoch.
    """

    def __init__(
        self, client: WaitingClient, key: object, timeout_s: float, scope: ChangeScope | None = None
    ) -> None:
        """`scope` is that of an earlier write of the same change, if there was one."""
        self.key: Final = key.decode(errors="backslashreplace") if type(key) is bytes else str(key)
        """The key as text, which selects the call's queue and appears in errors. It is not
        validated here: the client's `get` does that, and a subclass may change the key.
        """
        self.turn: Event | None = None
        """The event that wakes this call when it becomes first in its key's queue, or may make an
        attempt out of order. None if the call was first from the start.
        """
        self._had_early_attempt = False

        self._client = client
        self._waits = client.waits
        self._timeout_s = timeout_s
        self._end_s = self._waits.now_s() + timeout_s
        self._reserve_s = min(RESERVE_S, timeout_s / 2)
        self._patience_s = min(PATIENCE_S, timeout_s / 4)
        self._has_competed = False

        self._asked_in: Cluster | None = None
        """The recovery epoch that the client knew before the latest request."""
        self._scope = scope or ChangeScope(client)

    @property
    def _queues(self) -> CallQueues:
        """The client's queues in this process. The user's function may fork during a call."""
        return self._client.call_queues.get()

    def wait_behind_others(self) -> None:
        """Make this call wait for `turn`, because other calls are ahead in its queue."""
        self.turn = self._waits.new_event()

    def allow_early_attempt(self) -> None:
        """Wake this call for an attempt out of turn, unless it has had one."""
        if self.turn is not None and not self._had_early_attempt:
            self._had_early_attempt = True
            self.turn.set()

    def begin_request(self) -> float:
        """Record the recovery epoch in which the next request is sent, and return its timeout in
        seconds. Raises NotDone if too little time is left, and OutcomeUnknown if the cluster was
        recovered after a conflict.
        """
        self._asked_in = self._client.cluster()
        self._scope.check_conflict_holds(repr(self.key))

        left_s = self._end_s - self._waits.now_s()
        if self._has_competed and left_s < self._reserve_s / 2:
            raise self._contention()
        if left_s <= 0:
            raise NotDone(f"not done: the timeout ended before {self.key!r} could be written")
        return left_s

    def changes_nothing(self) -> None:
        """Report that this attempt does not write, so that the calls queued for the same key may
        try at once. Calls that don't write can't conflict, and need not wait for each other.
        """
        self._queues.let_all_try(self)

    def _spare_s(self) -> float:
        """How long this call may still wait before an attempt."""
        return self._end_s - self._reserve_s - self._waits.now_s()

    def _contention(self) -> NotDone:
        return NotDone(
            f"not done: too much contention for {self.key!r}: other clients changed the key each"
            " time, or other calls were ahead of this one. Try again with a longer timeout, or"
            " spread the data over more keys"
        )

    async def run[T](self, attempt: Attempt[T]) -> T:
        """Repeat `attempt` until it has no conflict. Raises NotDone if the time is over first."""
        try:
            queue = self._queues.join(self, self._waits.now_s())
            return await self._repeat(attempt, queue)
        except OutcomeUnknown:
            raise
        except Exception:
            # Any other error says that the key was not changed.
            self._scope.check_conflict_holds(repr(self.key))
            raise
        finally:
            self._queues.leave(self)

    async def _repeat[T](self, attempt: Attempt[T], queue: CallQueue) -> T:
        waits = self._waits
        conflicts = 0
        while True:
            was_stalled = await self._wait_in(queue)
            began_s = waits.now_s()
            result = await self._scope.run(attempt, self)
            ended_s = waits.now_s()

            if was_stalled and ended_s >= queue.moved_s + self._patience_s:
                # The cluster answers, so the function of the first call blocks. If that call
                # stayed first, each later one would wait for it again.
                self._queues.remove_first(queue, self)
            queue.note_attempt(ended_s)

            self._scope.check_conflict_holds(repr(self.key))
            if result is not CONFLICT:
                return result

            # The session records the conflicts of this client's own writes. But a subclass's method
            # may have sent the write through another client or thread, so record it here too.
            self._scope.binding.note_conflict(self._asked_in)
            conflicts += 1
            self._queues.wait_again(queue, self)
            await self._pause(conflicts, ended_s - began_s)

    async def _wait_in(self, queue: CallQueue) -> bool:
        """Wait until this call is first in its queue, or is woken for an early attempt, or the
        queue has stalled (see `PATIENCE_S`). Returns whether it has stalled.
        """
        waits = self._waits
        while self.turn is not None and not self.turn.is_set():
            patience_s = queue.moved_s + self._patience_s - waits.now_s()
            if patience_s <= 0:
                # This is no contention: the cluster does not answer, or the function of the first
                # call blocks. It may even wait for this call.
                return True
            if (spare_s := self._spare_s()) <= 0:
                raise self._contention()
            self._has_competed = True
            await waits.wait(self.turn, min(patience_s, spare_s))
        return False

    async def _pause(self, conflicts: int, attempt_s: float) -> None:
        """Wait after a conflict."""
        self._has_competed = True
        needed_s = min(RESERVED_ATTEMPTS * attempt_s, self._timeout_s / 2)
        self._reserve_s = max(self._reserve_s, needed_s)
        if (spare_s := self._spare_s()) <= 0:
            raise self._contention()
        longest_s = min(PAUSE_FACTOR * attempt_s, PAUSE_S_MAXIMUM) / conflicts
        await self._waits.sleep(self._waits.random() * min(longest_s, spare_s))
