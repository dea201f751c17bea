"""One worker runs all waiting jobs, the oldest first, whatever IDs their producer has chosen."""

import asyncio
from itertools import count
from random import Random

import pytest

from raftudp.client.queues.async_queue import AsyncJob
from raftudp.client.queues.job_search import BATCH_MAXIMUM
from tests.in_memory_async_client import InMemoryAsyncClient
from tests.in_memory_cluster import one_replica

JOBS = 3 * BATCH_MAXIMUM
"""The worker needs several batches of the largest size for this many jobs."""
REQUESTS_MAXIMUM = 10 * JOBS
"""The number of requests after which a worker counts as hanging."""


@pytest.mark.parametrize(
    "numbers",
    [list(range(JOBS, 0, -1)), Random(1).sample(range(JOBS), JOBS)],
    ids=["falling", "shuffled"],
)
def test_a_worker_runs_all_jobs_with_chosen_ids(numbers: list[int]) -> None:
    """The store lists keys by name, so the oldest jobs are not on the first page."""
    ids = [f"{number:03}" for number in numbers]
    seen: list[str] = []
    requests = count()

    async def stop_hanging(_operation: object) -> None:
        if next(requests) == REQUESTS_MAXIMUM:
            pytest.fail(f"the worker hangs after {len(seen)} jobs")

    async def note(job: AsyncJob[bytes]) -> None:
        seen.append(job.id)

    async def run() -> None:
        async with InMemoryAsyncClient(one_replica(), 600) as client:
            for job_id in ids:
                await client.put(f"q/waiting/{job_id}", "")

            client.before = stop_hanging
            await client.queue("q", bytes, ttl=600).work(note, until_empty=True)

    asyncio.run(run())
    assert seen == ids
