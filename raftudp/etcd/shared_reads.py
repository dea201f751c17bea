"""Lets equal reads that arrive together share one request to the cluster."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Hashable
from typing import Generic, TypeVar

from raftudp.client.keys import Keyspace, Range, RangeResult

RequestT = TypeVar("RequestT", bound=Hashable)
ResultT = TypeVar("ResultT")


class Shared(Generic[RequestT, ResultT]):
    """Many clients often read the same keys, such as the name of a leader.

    A read joins only a request that has not been sent yet. So it stays linearizable: the cluster
    answers it at a moment after it has arrived.
    """

    def __init__(self, ask: Callable[[RequestT], Awaitable[ResultT]]) -> None:
        self._ask = ask
        self._unsent: dict[RequestT, asyncio.Task[ResultT]] = {}
        self._callers: dict[asyncio.Task[ResultT], int] = {}

    async def read(self, request: RequestT) -> ResultT:
        """The result of `ask`. A read ends when all its callers have gone."""
        task = self._unsent.get(request)
        if task is None:
            task = self._unsent[request] = asyncio.create_task(self._send(request))
        self._callers[task] = self._callers.get(task, 0) + 1
        try:
            return await asyncio.shield(task)
        finally:
            self._callers[task] -= 1
            if not self._callers[task]:
                del self._callers[task]
                if self._unsent.get(request) is task:
                    del self._unsent[request]
                task.cancel()  # it also keeps asyncio from logging an unread error

    async def _send(self, request: RequestT) -> ResultT:
        del self._unsent[request]
        return await self._ask(request)


class SharedReads:
    """The reads of one key."""

    def __init__(self, space: Keyspace) -> None:
        self._space = space
        self._shared = Shared(self._ask)
        self._alone: set[tuple[Range, bool]] = set()

    async def short_range(self, wanted: Range, *, stale: bool) -> RangeResult:
        """The same as `range`. For one key, sharing costs about as much as it saves. So only those
        reads share a request that arrive while an equal one runs.
        """
        read = (wanted, stale)
        if read in self._alone:
            return await self.range(wanted, stale=stale)
        self._alone.add(read)
        try:
            return await self._space.range(wanted, stale=stale)
        finally:
            self._alone.remove(read)

    async def range(self, wanted: Range, *, stale: bool) -> RangeResult:
        """As `Keyspace.range`."""
        return await self._shared.read((wanted, stale))

    def _ask(self, read: tuple[Range, bool]) -> Awaitable[RangeResult]:
        return self._space.range(read[0], stale=read[1])
