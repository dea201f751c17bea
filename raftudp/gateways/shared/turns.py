"""Shares a gateway's event loop between its callers, so that none waits behind another's long work.

Work is counted in keys, not by a clock. Who is about to do some asks for it first, and divides long
work into pieces. An event-loop iteration has one budget for new work, and others for urgent work.
When a budget is used up, the piece goes next whose caller would then have had the least (self-
clocked fair queueing). So a caller that asks for little waits for an iteration or two.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Iterator
from heapq import heappop, heappush
from itertools import count
from typing import Final, TypeVar

from raftudp.limits import KIB

ITERATION_WORK: Final = 3_072
"""The work that each budget allows per event-loop iteration. The unit is a key, about 2 µs."""
_RENEWED_BELOW: Final = ITERATION_WORK * 3 // 4
"""Remaining work below which a budget is renewed. A budget with more left is carried into the next
iteration, which saves a callback.
"""
PIECE_WORK: Final = 1_024
CALL_WORK: Final = 96
"""The work that is counted for the start of a request, and again for its answer."""
SMALL_CALL_WORK: Final = 16
"""Like `CALL_WORK`, for a call in gRPC that needs no task."""
CREDIT_WORK: Final = 4 * CALL_WORK
"""The head start, in units of work, with which a quiet caller goes before all busy ones."""
MESSAGE_WORK: Final = 8
"""The work that is counted for a message of a stream, or for a key in JSON."""
BYTES_PER_WORK: Final = KIB
JSON_BYTES_PER_WORK: Final = 16
"""Bytes of an unparsed JSON request that count as one unit of work."""

T = TypeVar("T")


class Turns:
    """One budget of work per event-loop iteration, and the pieces of work that wait for it."""

    def __init__(self) -> None:
        self._left = ITERATION_WORK
        self._waiting: list[tuple[int, int, int, asyncio.Future[None]]] = []
        """A heap: the place, the order of arrival, the work, and who waits."""
        self._arrivals = count()
        self._is_renewing = False
        self.place = 0
        """The highest place in the queue among the pieces that waited and got their turn."""

    def __len__(self) -> int:
        return len(self._waiting)

    def take_now(self, work: int) -> bool:
        """Use the budget, if some is left and nobody waits."""
        if self._left <= 0 or self._waiting:
            return False
        self._left -= work
        if self._left < _RENEWED_BELOW and not self._is_renewing:
            self._renew_soon()
        return True

    def wait(self, place: int, work: int) -> asyncio.Future[None]:
        """Queue for a turn. The future ends when the work may begin. Lower places go first."""
        if not self._is_renewing:
            self._renew_soon()
        turn = asyncio.get_running_loop().create_future()
        heappush(self._waiting, (place, next(self._arrivals), work, turn))
        return turn

    def _renew_soon(self) -> None:
        self._is_renewing = True
        asyncio.get_running_loop().call_soon(self._begin_iteration)

    def _begin_iteration(self) -> None:
        self._left, self._is_renewing = ITERATION_WORK, False
        while self._waiting and self._left > 0:
            place, _, work, turn = heappop(self._waiting)
            self.place = max(self.place, place)
            if not turn.cancelled():
                self._left -= work
                turn.set_result(None)
        if self._left < _RENEWED_BELOW:  # always true if pieces still wait
            self._renew_soon()


class Share:
    """One caller's part of a budget. Its pieces keep their order."""

    __slots__ = ("_place", "turns")

    def __init__(self, turns: Turns) -> None:
        self.turns = turns
        self._place = 0

    async def take(self, work: int) -> None:
        """Wait until this much work may be done."""
        if not self.turns.take_now(work):
            await self.queue(work)

    def queue(self, work: int) -> asyncio.Future[None]:
        """Take a place after `take_now` has failed. The future ends when the work may begin."""
        self._place = max(self._place, self.turns.place - CREDIT_WORK) + work
        return self.turns.wait(self._place, work)


def work_of(size_bytes: int, keys: int = 1) -> int:
    """The work for `keys` keys with a total size of `size_bytes`."""
    return keys + size_bytes // BYTES_PER_WORK


def pieces(items: Iterable[T], work_of_item: Callable[[T], int]) -> Iterator[tuple[list[T], int]]:
    """Divide items into pieces for one turn each. Gives each piece with its work."""
    piece: list[T] = []
    work = 0
    for item in items:
        piece.append(item)
        work += work_of_item(item)
        if work >= PIECE_WORK:
            yield piece, work
            piece, work = [], 0
    if piece:
        yield piece, work
