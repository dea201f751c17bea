"""Helpers for tests of expiry that run with both clients."""

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Any

import pytest

from raftudp import AsyncClient
from raftudp.client.coroutines import awaited
from tests.in_memory_async_client import InMemoryAsyncClient
from tests.in_memory_blocking_client import connect
from tests.in_memory_cluster import InMemoryCluster

type Connect = Callable[[InMemoryCluster], Any]

both_clients = pytest.mark.parametrize(
    "new_client", [connect, InMemoryAsyncClient], ids=["Client", "AsyncClient"]
)


@asynccontextmanager
async def entered(block: Any) -> AsyncIterator[Any]:
    """Enter a context manager of either client, or the client itself."""
    if hasattr(block, "__aenter__"):
        async with block as value:
            yield value
    else:
        with block as value:
            yield value


async def run_job(client: Any, function: Callable[[Any], object]) -> Any:
    """Add one job, and give `function` two attempts at it. Returns the queue."""

    async def in_task(job: Any) -> None:
        await awaited(function(job))

    queue = client.queue("jobs/", str, attempts=2, retry_delay=0, ttl=600)
    await awaited(queue.put("a job"))
    worker = in_task if isinstance(client, AsyncClient) else function
    await awaited(queue.work(worker, until_empty=True))
    return queue
