"""Shares a gateway's event loop between its callers, so that none waits behind another's long work.

Work is estimated, not timed: one unit is the cost of handling one key. A task divides long work
into pieces, and asks for permission (a turn) before each piece. An event-loop iteration has one
budget for new work, and others for urgent work. When a budget is used up, pieces queue. The next
piece is that of the caller with the least total work, including that piece (self-clocked fair
queueing). So a caller that asks for little waits for an iteration or two.
"""

import asyncio
from collections.abc import Callable, Iterable, Iterator
from heapq import heappop, heappush
from itertools import count
from typing import Final

from raftudp.limits import KIB

ITERATION_WORK: Final = 3_072
"""The budget of a `Turns` scheduler for one event-loop iteration, in units of work. One unit is the
cost of handling one key, about 2 µs.
"""
SLICE_WORK: Final = 192
"""The smallest budget of `SlicedTurns` for one event-loop iteration."""
PIECE_WORK: Final = 1_024
CALL_WORK: Final = 96
"""The units of work that are charged for the start of a request, and again for its answer."""
SMALL_CALL_WORK: Final = 16
"""The units of work that are charged instead of `CALL_WORK` for a simple gRPC call, which is
answered without an asyncio task of its own.
"""
CREDIT_WORK: Final = 4 * CALL_WORK
"""The maximum head start, in units of work, that a caller gains in the fair queue by being idle. It
lets a few small requests go before those of busy callers.
"""
MESSAGE_WORK: Final = 8
"""The units of work that are charged for a message of a stream, or for a key in JSON."""
SEND_WORK: Final = 16
"""The units of work that are charged for writing a stream's events to its socket."""
BYTES_PER_WORK: Final = KIB
JSON_BYTES_PER_WORK: Final = 16
"""Bytes of an unparsed JSON request that count as one unit of work."""


class Turns:
    """A fair scheduler that allows a limited amount of work in each event-loop iteration, and
    queues the rest.
    """

    def __init__(self, first_budget: int = ITERATION_WORK) -> None:
        self._left = first_budget
        self._renewed_below = first_budget * 3 // 4
        """Number of remaining units of work below which the budget is refilled for the next
        event-loop iteration. A larger remainder is carried over instead, which saves a callback.
        """
        self.spent = 0
        """The units of work that were allowed since the start."""
        self._waiting: list[tuple[int, int, int, asyncio.Future[None]]] = []
        """A heap of the waiting pieces of work. Each has its virtual finish time (see `place`), its
        arrival number, its units of work, and the future that its caller awaits.
        """
        self._arrivals = count()
        self._is_renewing = False
        self.place = 0
        """The virtual time of fair queueing, in units of work: the highest virtual finish time of
        any piece of work that has left the queue.
        """

    def __len__(self) -> int:
        return len(self._waiting)

    def take_now(self, work: int) -> bool:
        """Charge `work` units to this iteration's budget. Returns False, and charges nothing, if
        the budget is used up or other work is queued.
        """
        if self._left <= 0 or self._waiting:
            return False
        self._left -= work
        self.spent += work
        if self._left < self._renewed_below and not self._is_renewing:
            self._renew_soon()
        return True

    def wait(self, place: int, work: int) -> asyncio.Future[None]:
        """Queue `work` units, and return a future that completes when they may begin. `place` is
        their virtual finish time, and the lowest goes first.
        """
        if not self._is_renewing:
            self._renew_soon()
        turn = asyncio.get_running_loop().create_future()
        heappush(self._waiting, (place, next(self._arrivals), work, turn))
        return turn

    def _renew_soon(self) -> None:
        self._is_renewing = True
        asyncio.get_running_loop().call_soon(self._begin_iteration)

    def _next_budget(self) -> int:
        return ITERATION_WORK

    def _begin_iteration(self) -> None:
        self._left = self._next_budget()
        self._is_renewing = False

        while self._waiting and self._left > 0:
            place, _, work, turn = heappop(self._waiting)
            self.place = max(self.place, place)
            if not turn.cancelled():
                self._left -= work
                self.spent += work
                turn.set_result(None)

        if self._left < self._renewed_below:  # always true if pieces still wait
            self._renew_soon()


class SlicedTurns(Turns):
    """A scheduler for the events of watches, which lets a crowd be served in slices between calls.

    A call takes several iterations, and waits for the slice of each. So a slice is small while the
    `others` have little work. It grows with their work, or events would starve under load.
    """

    def __init__(self, *others: Turns) -> None:
        super().__init__(SLICE_WORK)
        self._others = others
        self._spent_by_others = 0
        """Their `Turns.spent` together, when the next budget was requested."""

    def _renew_soon(self) -> None:
        self._spent_by_others = sum(other.spent for other in self._others)
        super()._renew_soon()

    def _next_budget(self) -> int:
        spent = sum(other.spent for other in self._others)
        recent = spent - self._spent_by_others
        return max(SLICE_WORK, recent // 2)


class Share:
    """One caller's share of the event loop under a `Turns` scheduler. The caller's pieces of work
    run in the order in which they were queued.
    """

    __slots__ = ("_place", "turns")

    def __init__(self, turns: Turns) -> None:
        self.turns = turns
        self._place = 0

    async def take(self, work: int) -> None:
        """Wait until the scheduler lets this caller do `work` units of work."""
        if not self.turns.take_now(work):
            await self.queue(work)

    def queue(self, work: int) -> asyncio.Future[None]:
        """Queue `work` units after `Turns.take_now` has returned False. Returns a future that
        completes when the work may begin.
        """
        self._place = max(self._place, self.turns.place - CREDIT_WORK) + work
        return self.turns.wait(self._place, work)


def work_of(size_bytes: int, keys: int = 1) -> int:
    """Estimate the units of work for handling `keys` keys with a total size of `size_bytes`."""
    return keys + size_bytes // BYTES_PER_WORK


def pieces[T](
    items: Iterable[T], work_of_item: Callable[[T], int]
) -> Iterator[tuple[list[T], int]]:
    """Divide items into groups that are small enough to handle without yielding to other callers.
    Each group comes with its units of work.
    """
    piece: list[T] = []
    work = 0
    for item in items:
        piece.append(item)
        work += work_of_item(item)
        if work >= PIECE_WORK:
            yield piece, work
            piece = []
            work = 0

    if piece:
        yield piece, work
