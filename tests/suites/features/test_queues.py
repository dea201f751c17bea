"""The job queue of both clients, with a real replica."""

from __future__ import annotations

import asyncio
import subprocess
import sys
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, patch

import pytest

from raftudp import AsyncClient, Client, InvalidRequest, JobLost, NotDone, StoreFull
from raftudp.client.locks.leader_loop import RETRY_S
from raftudp.client.queues.queue_keys import QueueKeys
from raftudp.client.requests import ReadChanges
from tests.suites.features.both_clients import LONG_S
from tests.suites.features.tried import tries
from tests.suites.integration.replicas import TIMEOUT_S, RealCluster, wait_until


def drain(queue: Any, function: Callable[[Any], Any]) -> Any:
    """Run all jobs. With asyncio, a result of the function is awaited."""

    async def awaiting(job: Any) -> None:
        if result := function(job):
            await result

    return queue.work(awaiting if "Async" in type(queue).__name__ else function, until_empty=True)


@pytest.mark.every_python
@tries(Client="queue", JobQueue="put counts work")
def test_one_worker_keeps_the_order(client: Any, other: Client, done: Any) -> None:
    queue, seen = client.queue("q", int, ttl=LONG_S), []
    added = [(done(queue.put(number)), number, 1) for number in range(10)]
    assert done(queue.counts()) == (10, 0, 0)
    done(drain(queue, lambda job: seen.append((job.id, job.value, job.attempt))))
    assert seen == added and other.list() == other.leases() == []


@tries(JobQueue="retry")
def test_failing_and_invalid_jobs_are_put_aside(client: Any, other: Client, done: Any) -> None:
    queue, seen = client.queue("q/", int, attempts=2, retry_delay=1, ttl=LONG_S), []
    job_id = done(queue.put(0))
    other.put("q/waiting/typed", "many")
    done(drain(queue, lambda job: seen.append(job.attempt) or 1 / job.value))
    assert seen == [1, 2] and done(queue.counts()) == (0, 0, 2)
    assert done(queue.failed.delete("typed")) and done(queue.failed.items()) == [(job_id, 0)]
    assert done(queue.retry(job_id)) and not done(queue.retry(job_id))
    done(drain(queue, lambda job: seen.append(job.attempt)))
    assert seen == [1, 2, 1] and not other.list()


@pytest.mark.every_python
@tries(Job="finish")
def test_only_the_worker_with_the_claim_finishes(client: Any, other: Client, done: Any) -> None:
    """The first attempt has lost its claim, and the second one expects too much."""

    def run(job: Any) -> Any:
        if job.attempt == 1:
            other.revoke_lease(other.get(f"q/claims/{job.id}").lease)
        return job.finish({"a": "1" if job.attempt == 2 else None}, {f"done/{job.attempt}": ""})

    queue = client.queue("q/", int, retry_delay=0, ttl=LONG_S)
    done(queue.put(1))
    done(drain(queue, run))
    assert other.list_names() == [b"done/3"]


def test_a_job_whose_start_was_undone_runs_again(other: Client) -> None:
    """A restore does that, and keeps the claim."""

    def run(job: Any) -> None:
        if other.increment("runs") == 1:
            other.transact(put={"q/waiting/a": "1"}, delete=["q/running/a"])
            with pytest.raises(JobLost):
                job.finish()

    other.put("q/waiting/a", "1")
    drain(other.queue("q/", int, retry_delay=0, ttl=LONG_S), run)
    assert [item[:2] for item in other.list()] == [(b"runs", b"2")]


def test_many_workers_run_each_job_once(cluster: RealCluster, other: Client) -> None:
    """Closing the client ends them."""
    seen: list[int] = []
    with ThreadPoolExecutor(10) as pool, cluster.client(timeout=TIMEOUT_S) as client:
        queue = client.queue("q/", int, ttl=LONG_S)
        workers = [pool.submit(queue.work, lambda job: seen.append(job.value)) for _ in range(10)]
        wait_until(lambda: other.count("q/idle/") == 10)
        other.transact(put={f"q/waiting/{number}": str(number) for number in range(100)})
        wait_until(lambda: queue.counts() == (0, 0, 0))
    assert sorted(seen) == [*range(100)] and not any(worker.result() for worker in workers)


def test_an_idle_worker_only_watches(cluster: RealCluster, other: Client) -> None:
    with (
        ThreadPoolExecutor() as pool,
        cluster.client(timeout=TIMEOUT_S) as client,
        patch.object(client, "_result_of", wraps=client._result_of) as calls,
    ):
        pool.submit(client.queue("q/", int, ttl=LONG_S).work, print)
        wait_until(lambda: calls.call_count >= 8)
        assert {type(call.args[0]) for call in calls.call_args_list[3:]} == {ReadChanges}


WORKER = """
import os, sys
from raftudp import Client
from raftudp.client.locks.termination import Termination

Termination._stop_function = lambda *_: None  # its thread may be late on a busy machine

def run(job):
    os.kill(os.getpid(), job.value)

with Client(sys.argv[1], key_file=sys.argv[2], timeout=60) as client:
    client.queue("q/", int, ttl=600).work(run)
"""


def test_sigterm_waits_for_the_job_and_a_death_counts(cluster: RealCluster, other: Client) -> None:
    command = [sys.executable, "-c", WORKER, cluster.servers, str(cluster.key_file)]
    queue = other.queue("q/", int, attempts=1)
    queue.put(15)
    fatal = queue.put(9)
    assert (subprocess.call(command), queue.counts()) == (0, (1, 0, 0))
    assert (subprocess.call(command), queue.counts()) == (-9, (0, 1, 0))
    other.revoke_lease(other.get(f"q/claims/{fatal}").lease)
    drain(queue, print)
    assert queue.failed.items() == [(fatal, 9)]


def test_a_cancelled_worker_returns_its_job(cluster: RealCluster, other: Client) -> None:
    async def main() -> None:
        async def run(_: object) -> None:
            worker.cancel()
            await asyncio.Future()

        async with AsyncClient(cluster.servers, key_file=cluster.key_file) as client:
            worker = asyncio.create_task(client.queue("q/", int, ttl=LONG_S).work(run))
            await asyncio.wait([worker])

    other.put("q/waiting/a", "1")
    asyncio.run(main())
    wait_until(lambda: other.list_names() == [b"q/waiting/a"])


@pytest.mark.parametrize(
    ("kind", "error"),
    [(Client, SystemExit), (Client, asyncio.CancelledError), (AsyncClient, SystemExit)],
)
def test_a_job_that_ends_its_worker_uses_an_attempt(
    cluster: RealCluster, other: Client, kind: type, error: type[BaseException]
) -> None:
    """Otherwise it would stay the first job, and end every worker."""

    def run(_: object) -> None:
        raise error

    async def main() -> None:
        async with AsyncClient(cluster.servers, key_file=cluster.key_file) as client:
            await drain(client.queue("q/", int, ttl=LONG_S), run)

    queue = other.queue("q/", int, ttl=LONG_S)
    queue.put(1)
    with pytest.raises(error):
        drain(queue, run) if kind is Client else asyncio.run(main())
    assert queue.counts() == (0, 1, 0)


@tries("StoreFull")
def test_workers_empty_a_queue_that_has_filled_the_store(tmp_path: Path) -> None:
    """Some jobs are larger than the reserve. The first one fails, and frees nothing."""
    with (
        ThreadPoolExecutor() as pool,
        RealCluster(tmp_path, 1, options=["--data-bytes-maximum", "100kB"]) as cluster,
        cluster.client(timeout=TIMEOUT_S) as client,
    ):
        queue = client.queue("q/", bytes, attempts=1, ttl=LONG_S)
        first = queue.put(bytes(20_000))
        for size in (20_000, 2_000, 0):
            with suppress(StoreFull):
                while True:
                    queue.put(bytes(size))
        pool.submit(drain, queue, lambda job: 1 / (job.id != first)).result(TIMEOUT_S)
        assert queue.counts() == (0, 0, 1)


def test_wrong_arguments_cost_no_job(client: Any, done: Any) -> None:
    for wrong in ({"attempts": 0}, {"retry_delay": 0.5}, {"ttl": 0.5}):
        with pytest.raises(InvalidRequest, match=next(iter(wrong))):
            client.queue("q/", int, **wrong)
    for prefix in ("", "raftudp", "q/waiting", "q/failed/high"):
        with pytest.raises(InvalidRequest):
            client.queue(prefix, int)
    queue = client.queue("q/", int, ttl=LONG_S)
    done(queue.put(1))
    for_other = (lambda _: asyncio.sleep(0)) if isinstance(client, Client) else print
    for function in (None, lambda: None, lambda _: (yield), for_other):
        with pytest.raises(InvalidRequest, match="function"):
            done(queue.work(function, until_empty=True))
    assert done(queue.counts()) == (1, 0, 0)


def test_only_failures_are_logged(other: Client, caplog: pytest.LogCaptureFixture) -> None:
    """One job calls `finish`, one only returns, and one is not valid."""
    results = []
    other.transact(put={"q/waiting/a": "1", "q/waiting/b": "0", "q/waiting/c": "many"})
    drain(
        other.queue("q/", int, ttl=LONG_S), lambda job: job.value and results.append(job.finish())
    )
    (message,) = caplog.messages
    assert [*map(bool, results)] == [True] and "'q/failed/c' was put aside" in message


def test_a_worker_reports_a_lost_claim_and_pauses(
    other: Client, caplog: pytest.LogCaptureFixture
) -> None:
    queue = other.queue("q/", int, ttl=LONG_S)
    queue.put(1)
    with patch.object(other, "_raftudp_sleep", AsyncMock()) as sleep:
        drain(queue, lambda job: job.attempt == 1 and other.delete(f"q/claims/{job.id}"))
    assert "no longer has the job" in caplog.text and not other.list()
    sleep.assert_any_await(RETRY_S)


def test_a_job_does_not_run_again_if_its_removal_fails_once(other: Client) -> None:
    queue, seen = other.queue("q/", int, ttl=LONG_S), []
    remove, failures = QueueKeys.remove, [NotDone("no leader")]

    async def fail_once(*arguments: Any) -> bool:
        if failures:
            raise failures.pop()
        return await remove(*arguments)

    queue.put(1)
    with (
        patch.object(QueueKeys, "remove", fail_once),
        patch.object(other, "_raftudp_sleep", AsyncMock()) as sleep,
    ):
        drain(queue, lambda job: seen.append(job.attempt))
    assert seen == [1] and not other.list()
    sleep.assert_any_await(RETRY_S)
