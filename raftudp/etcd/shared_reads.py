"""Lets equal reads that arrive together share one request to the cluster."""

from __future__ import annotations

import asyncio

from raftudp.client.keyspace import Keyspace, Range, RangeResult


class SharedReads:
    """Many clients often read the same keys, such as the name of a leader.

    A read joins only a request that has not been sent yet. So it stays linearizable: the cluster
    answers it at a moment after it has arrived.
    """

    def __init__(self, space: Keyspace) -> None:
        self._space = space
        self._unsent: dict[tuple[Range, bool], asyncio.Task[RangeResult]] = {}

    async def range(self, wanted: Range, *, stale: bool) -> RangeResult:
        """As `Keyspace.range`."""
        task = self._unsent.get((wanted, stale))
        if task is None:
            task = self._unsent[wanted, stale] = asyncio.create_task(self._read(wanted, stale))
            task.add_done_callback(_ignore_failure)
        return await asyncio.shield(task)

    async def _read(self, wanted: Range, stale: bool) -> RangeResult:
        del self._unsent[wanted, stale]
        return await self._space.range(wanted, stale=stale)


def _ignore_failure(task: asyncio.Task[RangeResult]) -> None:
    """Otherwise asyncio would log the error of a read whose callers have all gone."""
    if not task.cancelled():
        task.exception()
