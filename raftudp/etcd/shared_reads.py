"""Lets equal reads that arrive together share one request to the cluster."""

from __future__ import annotations

import asyncio

from raftudp.client.keys import Keyspace, Range, RangeResult


class SharedReads:
    """Many clients often read the same keys, such as the name of a leader.

    A read joins only a request that has not been sent yet. So it stays linearizable: the cluster
    answers it at a moment after it has arrived.
    """

    def __init__(self, space: Keyspace) -> None:
        self._space = space
        self._unsent: dict[tuple[Range, bool], asyncio.Task[RangeResult]] = {}
        self._alone: set[tuple[Range, bool]] = set()
        self._callers: dict[asyncio.Task[RangeResult], int] = {}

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
        """As `Keyspace.range`. A read ends when all its callers have gone."""
        task = self._unsent.get((wanted, stale))
        if task is None:
            task = self._unsent[wanted, stale] = asyncio.create_task(self._read(wanted, stale))
        self._callers[task] = self._callers.get(task, 0) + 1
        try:
            return await asyncio.shield(task)
        finally:
            self._callers[task] -= 1
            if not self._callers[task]:
                del self._callers[task]
                if self._unsent.get((wanted, stale)) is task:
                    del self._unsent[wanted, stale]
                task.cancel()  # it also keeps asyncio from logging an unread error

    async def _read(self, wanted: Range, stale: bool) -> RangeResult:
        del self._unsent[wanted, stale]
        return await self._space.range(wanted, stale=stale)
