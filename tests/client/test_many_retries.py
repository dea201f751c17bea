"""A worker lists a limited number of due retries at a time, and still reaches each of them."""

import asyncio
from itertools import count
from math import inf

import pytest

from raftudp.client.queues import job_search, unfit_jobs
from raftudp.client.queues.async_queue import AsyncJob
from raftudp.client.queues.job_search import JobSearch
from raftudp.client.queues.queue_keys import QueueKeys, RunningPage
from raftudp.client.queues.unfit_jobs import UnfitJobs
from raftudp.client.queues.worker_group import WorkerGroup
from tests.in_memory_async_client import InMemoryAsyncClient, no_fault
from tests.in_memory_cluster import one_replica

PAGE_KEYS = 4
JOBS = 10 * PAGE_KEYS
REQUESTS_MAXIMUM = 20 * JOBS
"""The number of requests after which a worker counts as hanging."""


@pytest.fixture(autouse=True)
def small_pages(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(job_search, "RETRY_PAGE_KEYS", PAGE_KEYS)
    # On a slow machine, a worker would otherwise list the next page before it has used this one.
    monkeypatch.setattr(job_search, "SURVEY_INTERVAL_S", 600)
    monkeypatch.setattr(job_search, "SURVEY_S_MAXIMUM", 600)


def work_until_good_job(others: str) -> list[str]:
    """Store many due retries with the value `others`, and a good one behind them. Work until that
    one has run, and return the IDs of all attempts. A job with the value 0 always fails.
    """
    requests = count()
    seen = []

    async def stop_hanging(_operation: object) -> None:
        if next(requests) == REQUESTS_MAXIMUM:
            pytest.fail("the worker does not reach the good job")

    async def run() -> None:
        async with InMemoryAsyncClient(one_replica(), 600) as client:
            for number in range(JOBS):
                await client.put(f"q/running/{number:03}", others)
            await client.put("q/running/good", "1")
            queue = client.queue("q", int, attempts=REQUESTS_MAXIMUM, retry_delay=0, ttl=600)

            async def handle(job: AsyncJob[int]) -> None:
                seen.append(job.id)
                if not job.value:
                    raise ValueError("it fails again")
                queue.stop()

            client.before = stop_hanging
            await asyncio.wait_for(queue.work(handle), 60)

    asyncio.run(run())
    return seen


def test_a_worker_lists_one_page_after_the_other() -> None:
    """With the first page alone, jobs that fail again would hide the others."""
    *failed, last = work_until_good_job("0")

    pages = [int(job_id) // PAGE_KEYS for job_id in failed]
    assert pages == sorted(pages)
    assert len(failed) == JOBS and last == "good"


def test_undecodable_jobs_do_not_delay_a_good_one(monkeypatch: pytest.MonkeyPatch) -> None:
    """No timer and no change of a key makes this worker look again."""
    monkeypatch.setattr(unfit_jobs, "PATIENCE_S_MINIMUM", inf)

    assert work_until_good_job("text") == ["good"]


def test_a_job_stays_left_to_others_while_other_pages_are_listed(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Otherwise its time would begin again at each listing, and it would never be put aside."""
    monkeypatch.setattr(unfit_jobs, "PATIENCE_S_MINIMUM", inf)
    counts = []
    review = UnfitJobs.review

    async def counting(unfit: UnfitJobs, queue: QueueKeys[int], page: RunningPage) -> None:
        await review(unfit, queue, page)
        counts.append(unfit.count)

    monkeypatch.setattr(UnfitJobs, "review", counting)
    work_until_good_job("text")

    assert len(counts) > 2 and counts == sorted(set(counts))


async def store_delayed_jobs(client: InMemoryAsyncClient, job_ids: list[str]) -> None:
    for job_id in job_ids:
        await client.put(f"q/running/{job_id}", "0")
        await client.put(f"q/claims/{job_id}", "delay", ttl=600)


async def test_delayed_jobs_do_not_fill_the_page() -> None:
    """Otherwise the worker would miss the due retry behind them, and take a waiting job."""
    async with InMemoryAsyncClient(one_replica(), 600) as client, client.lease(600) as lease:
        await store_delayed_jobs(client, [f"{number:03}" for number in range(JOBS)])
        await client.put("q/running/due", "1")
        queue = QueueKeys[int](client, "q", int, attempts=3, retry_delay=600, ttl=600)
        await queue.put(1, None)

        offer = await JobSearch(queue, lease, WorkerGroup()).find_offer()

        assert offer is not None and offer.claim.id == b"due"


async def test_a_worker_does_not_wait_after_a_last_page_of_claimed_jobs() -> None:
    """No change of a key would announce the due retries on the earlier pages."""

    async def forbid(_operation: object) -> None:
        pytest.fail("the worker waits for a change")

    async with InMemoryAsyncClient(one_replica(), 600) as client, client.lease(600) as lease:
        due = [f"{number:03}" for number in range(JOBS)]
        for job_id in due:
            await client.put(f"q/running/{job_id}", "1")
        await store_delayed_jobs(client, ["last"])
        queue = QueueKeys[int](client, "q", int, attempts=3, retry_delay=600, ttl=600)
        await queue.announce_idle(lease.id)

        group = WorkerGroup()
        group._last_listed_retry = due[-1].encode()
        search = JobSearch(queue, lease, group)
        assert await search.find_offer() is None

        client.before = forbid
        try:
            await asyncio.wait_for(search.wait(), 60)
        finally:
            client.before = no_fault
        assert await search.find_offer() is not None
