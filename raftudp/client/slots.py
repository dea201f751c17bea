"""A semaphore that limits how many long calls run at a time, and chooses which waiting call is
next.
"""

import asyncio
from collections import OrderedDict
from typing import Final

OLDEST_EVERY: Final = 8
"""The interval, in freed slots, at which the oldest waiting call is served during an overload, so
that no call waits for ever. The other slots go to the newest call.
"""


class Slots:
    """A semaphore that normally serves the oldest waiting caller first.

    Once callers give up while they wait, it serves the newest caller first, until nobody waits. In
    such an overload, the oldest caller would probably give up before its call ends, and the work
    would be wasted.
    """

    def __init__(self, count: int) -> None:
        self._free = count
        self._waiting: OrderedDict[asyncio.Future[None], None] = OrderedDict()
        self._is_overloaded = False
        self._turns = 0

    @property
    def is_full(self) -> bool:
        """Whether a new caller would have to wait."""
        return not self._free

    def acquire_now(self) -> bool:
        """Take a slot, if one is free."""
        if not self._free:
            return False
        self._free -= 1
        return True

    async def acquire(self) -> None:
        """Wait for a slot."""
        if self.acquire_now():
            return

        turn = asyncio.get_running_loop().create_future()
        self._waiting[turn] = None
        try:
            await turn
        except asyncio.CancelledError:
            self._is_overloaded = True
            self._waiting.pop(turn, None)
            if not turn.cancelled():  # it had just got a slot
                self.release()
            raise

    def release(self) -> None:
        """Give the slot to the next caller."""
        self._turns += 1
        takes_newest = self._is_overloaded and self._turns % OLDEST_EVERY != 0
        while self._waiting:
            turn, _ = self._waiting.popitem(last=takes_newest)
            if not turn.cancelled():
                turn.set_result(None)
                return
        self._free += 1
        self._is_overloaded = False

    async def __aenter__(self) -> None:
        await self.acquire()

    async def __aexit__(self, *_: object) -> None:
        self.release()
