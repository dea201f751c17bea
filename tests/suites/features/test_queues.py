"""The job queue of both clients, with a real replica."""

import asyncio
import os
import signal
import subprocess
import sys
import threading
import time
from collections.abc import AsyncIterator, Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, Mock, patch

import pytest

from raftudp import (
    AsyncClient,
    Client,
    ClientError,
    InvalidRequest,
    JobFailure,
    JobLost,
    NotDone,
    OutcomeUnknown,
    StoreFull,
)
from raftudp.client.client_base import state_of
from raftudp.client.locks.leader_loop import RETRY_S
from raftudp.client.queues import thread_workers
from raftudp.client.queues.queue_keys import QueueKeys
from raftudp.client.queues.task_workers import EXPIRED_TIMEOUT_S
from raftudp.client.queues.worker import GIVE_BACK_S, QueueWorker
from raftudp.client.requests import ReadChanges
from raftudp.core.store.keys.commands import Txn
from tests.child_programs import run_program
from tests.marks import thorough
from tests.suites.features.both_clients import LONG_S
from tests.suites.features.tried import tries
from tests.suites.integration.replicas import TIMEOUT_S, RealCluster, wait_until


@pytest.fixture(autouse=True)
def long_wait_for_returned_jobs(monkeypatch: pytest.MonkeyPatch) -> None:
    """A worker that stops has only 2 s to return its job. A busy machine can need longer."""
    monkeypatch.setattr("raftudp.client.queues.worker.GIVE_BACK_S", 15 * GIVE_BACK_S)


def async_client(cluster: RealCluster) -> AsyncClient:
    return AsyncClient(cluster.servers, key_file=cluster.key_file, timeout=TIMEOUT_S)


def drain(queue: Any, function: Callable[[Any], Any]) -> Any:
    """Run all jobs. With asyncio, a result of the function is awaited."""

    async def awaiting(job: Any) -> None:
        if result := function(job):
            await result

    return queue.work(awaiting if "Async" in type(queue).__name__ else function, until_empty=True)


@pytest.mark.every_python
@tries(Client="queue", JobQueue="put counts work")
def test_one_worker_keeps_the_order(client: Any, other: Client, done: Any) -> None:
    queue = client.queue("q", int, ttl=LONG_S)
    seen = []
    added = [(done(queue.put(number)), number, 1) for number in range(10)]
    assert done(queue.counts()) == (10, 0, 0)
    done(drain(queue, lambda job: seen.append((job.id, job.value, job.attempt))))
    assert seen == added and other.list() == other.leases() == []


def test_the_order_is_by_age_and_not_by_name(other: Client) -> None:
    queue = other.queue("q/", int, ttl=LONG_S)
    seen = []
    other.put("q/waiting/first", "0")
    for number in range(1, 60):
        queue.put(number) if number % 2 else other.put(f"q/waiting/{999 - number}", str(number))
    other.put("q/waiting/0", "60")
    with patch.object(state_of(other), "result_of", wraps=state_of(other).result_of) as calls:
        drain(queue, lambda job: seen.append(job.value))
    assert seen == list(range(61))
    assert sum(isinstance(call.args[0], Txn) for call in calls.call_args_list) < 1.5 * len(seen)


@tries("JobFailure", JobQueue="retry failures")
@pytest.mark.parametrize("client", [Client, *thorough(AsyncClient)], indirect=True)
def test_failing_and_invalid_jobs_are_put_aside(client: Any, other: Client, done: Any) -> None:
    queue = client.queue("q/", int, attempts=2, retry_delay=1, ttl=LONG_S)
    seen = []
    job_id = done(queue.put(0))
    other.put("q/waiting/typed", "many")
    done(drain(queue, lambda job: seen.append(job.attempt) or 1 / job.value))
    assert seen == [1, 2] and done(queue.counts()) == (0, 0, 2)
    assert done(queue.failed.items()) == [(job_id, 0)]
    failure, unfit = done(queue.failures())
    assert failure[:3] == (job_id, b"0", "ZeroDivisionError: division by zero")
    assert failure.time.tzinfo and failure.worker.endswith(f":{os.getpid()}")
    assert (unfit.data, unfit.attempts) == (b"many", 2) and "does not fit" in unfit.reason
    other.put("q/why-failed/typed", "[")
    assert done(queue.failures())[1] == JobFailure("typed", b"many")
    assert done(queue.failed.delete("typed"))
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


def test_imported_claims_hold_no_job(client: Any, other: Client, done: Any) -> None:
    other.transact(put={"q/running/a": "1", "q/running/b": "2", "q/waiting/c": "3"})
    other.transact(put={"q/claims/a": "host:1 01", "q/claims/b": "delay", "q/claims/c": "host:2"})
    queue = client.queue("q/", int, ttl=LONG_S)
    seen = []
    done(drain(queue, lambda job: seen.append((job.id, job.attempt))))
    assert sorted(seen) == [("a", 2), ("b", 2), ("c", 1)] and not other.list()


@pytest.mark.thorough
def test_a_claim_that_is_imported_between_two_checks_holds_no_job(other: Client) -> None:
    """Nothing changes in the queue afterwards, so only the worker's timer can end its wait."""
    seen: list[str] = []

    def run(job: Any) -> None:
        seen.append(job.id)
        if job.id == "a":
            other.transact(put={"q/running/b": "2", "q/claims/b": "host:1 01"})

    other.transact(put={"q/running/a": "1", "q/claims/a": "host:1 01"})
    with patch("raftudp.client.queues.endless_claims.CHECK_INTERVAL_S", 2.0):
        drain(other.queue("q/", int, ttl=LONG_S), run)

    assert seen == ["a", "b"]


def test_a_job_that_is_changed_just_before_its_claim_runs_later(other: Client) -> None:
    claim = QueueKeys.claim
    seen = []

    async def change_and_claim(keys: QueueKeys[int], offer: Any) -> Any:
        other.compare_and_set("q/waiting/a", "1", "2")
        return await claim(keys, offer)

    other.put("q/waiting/a", "1")
    with patch.object(QueueKeys, "claim", change_and_claim):
        drain(other.queue("q/", int, ttl=LONG_S), lambda job: seen.append(job.value))

    assert seen == [2]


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


@pytest.mark.thorough
def test_a_claim_that_comes_back_does_not_stop_its_job(real: RealCluster, other: Client) -> None:
    """A restore or a recovery does that to the lease of a worker that is idle by then."""
    seen: list[int] = []
    with ThreadPoolExecutor() as pool, real.client(timeout=TIMEOUT_S) as client:
        pool.submit(client.queue("q/", int, ttl=LONG_S).work, lambda job: seen.append(job.attempt))
        wait_until(lambda: other.count("q/idle/"))
        other.put("q/claims/a", "host:1 0123", lease=other.leases()[0])
        other.put("q/running/a", "1")
        wait_until(lambda: seen == [2])


@pytest.mark.parametrize("is_taken", [False, True])
def test_a_job_can_be_finished_after_its_lease_unless_it_was_claimed(
    real: RealCluster, other: Client, is_taken: bool
) -> None:
    def run(job: Any) -> None:
        other.revoke_lease(job._lease.id)
        job._lease._validity.until_us = 0  # as if the process had stood still
        if is_taken:
            with real.client(timeout=TIMEOUT_S) as rival:
                drain(
                    rival.queue("q/", int, ttl=LONG_S),
                    lambda again: again.finish(put={"second": ""}),
                )
        job.finish(put={"first": ""})

    queue = other.queue("q/", int, ttl=LONG_S)
    queue.put(1)
    with patch.object(state_of(other).waits, "sleep", AsyncMock()):
        drain(queue, run)
    assert other.list_names() == [b"second" if is_taken else b"first"]


@pytest.mark.parametrize("fails", [False, *thorough(True)])
def test_a_job_that_was_told_of_its_loss_runs_again(
    other: Client, caplog: pytest.LogCaptureFixture, fails: bool
) -> None:
    """Its function has stopped halfway, even if it returns. An error of its own is logged."""
    seen = []

    def run(job: Any) -> None:
        seen.append(job.attempt)
        if job.attempt > 1:
            return

        other.revoke_lease(job._lease.id)
        job._lease._validity.lose("it has expired")
        with pytest.raises(JobLost):
            job.check()
        if fails:
            raise ValueError("the clean-up has failed")

    other.put("q/waiting/a", "1")
    with patch.object(state_of(other).waits, "sleep", AsyncMock()):
        drain(other.queue("q/", int, ttl=LONG_S), run)

    assert seen == [1, 2]
    assert ("the clean-up has failed" in caplog.text) == fails


@pytest.mark.thorough
def test_a_job_that_swallows_the_cancellation_of_its_loss_runs_again(
    real: RealCluster, other: Client
) -> None:
    """The cluster can't be reached when the lease ends, and no other worker takes the job."""
    seen = []

    async def run(job: Any) -> None:
        seen.append(job.attempt)
        if job.attempt > 1:
            return

        other.revoke_lease(job._lease.id)
        job._lease._validity.lose("it has expired")
        with suppress(asyncio.CancelledError):
            await asyncio.Future()

    async def main() -> None:
        async with async_client(real) as client:
            await client.queue("q/", int, ttl=LONG_S).work(run, until_empty=True)

    other.put("q/waiting/a", "1")
    with patch.object(QueueKeys, "is_untouched", AsyncMock(side_effect=NotDone("no leader"))):
        asyncio.run(main())

    assert seen == [1, 2]


@pytest.mark.thorough
def test_an_invalid_job_is_put_aside_when_the_busy_workers_have_left_it(
    real: RealCluster, other: Client
) -> None:
    busy_worker = other.grant_lease(LONG_S)
    other.put("q/claims/valid", "host:1 0123", lease=busy_worker)
    other.transact(put={"q/running/valid": "1", "q/running/invalid": '"text"'})

    with ThreadPoolExecutor() as pool, real.client(timeout=TIMEOUT_S) as client:
        queue = client.queue("q/", int, attempts=2, retry_delay=0, ttl=LONG_S)
        worker = pool.submit(queue.work, print, until_empty=True)
        wait_until(lambda: other.count("q/idle/"))

        other.transact(delete=["q/claims/valid", "q/running/valid"])
        worker.result(TIMEOUT_S)
        assert queue.counts() == (0, 0, 1)


@pytest.mark.thorough
def test_an_old_version_leaves_the_next_attempt_to_a_new_one(
    real: RealCluster, other: Client
) -> None:
    """The old worker is idle, and the new one has a backlog that outlasts all delays."""
    seen: list[int] = []
    with ThreadPoolExecutor() as pool, real.client(timeout=TIMEOUT_S) as client:

        def run(job: Any) -> None:
            seen.append(job.attempt)
            if len(seen) == 1:
                pool.submit(client.queue("q/", int, attempts=2, retry_delay=0).work, print)
            time.sleep(1.3)

        other.transact(put={f"q/running/{name}": '"text"' for name in "abc"})
        drain(other.queue("q/", str, attempts=2), run)
    assert seen == [2, 2, 2]


def test_an_old_version_does_not_wait_for_another_old_one(other: Client) -> None:
    """In a stream of jobs that do not fit, some worker always has the claim of one."""
    postpone = QueueKeys.postpone

    async def slowly(keys: QueueKeys[int], claim: Any) -> bool:
        if claim.id == b"a":
            wait_until(lambda: other.get("q/failed/b"))
        return await postpone(keys, claim)

    other.transact(put={f"q/waiting/{name}": '"text"' for name in "ab"})
    queue = other.queue("q/", int, attempts=2, retry_delay=0, ttl=LONG_S)
    with patch.object(QueueKeys, "postpone", slowly):
        queue.work(print, concurrency=2, until_empty=True)
    assert queue.counts() == (0, 0, 2)


@pytest.mark.every_python
@tries(JobQueue="stop")
def test_jobs_run_at_the_same_time_and_a_stop_lets_them_finish(
    client: Any, other: Client, done: Any, caplog: pytest.LogCaptureFixture
) -> None:
    queue = client.queue("q/", int, ttl=LONG_S)
    together = threading.Barrier(4, timeout=TIMEOUT_S)

    def run(_: object) -> None:
        together.wait()
        queue.stop()
        together.wait()

    async def run_in_thread(job: object) -> None:
        await asyncio.to_thread(run, job)

    other.transact(put={f"q/waiting/{number}": "1" for number in range(6)})
    done(queue.work(run if isinstance(client, Client) else run_in_thread, concurrency=4))
    assert done(queue.counts()) == (2, 0, 0) and other.leases() == []
    early = client.queue("q/", int)
    early.stop()  # a signal can come just before the call
    done(drain(early, print))
    assert done(queue.counts()) == (2, 0, 0)
    assert "get a new object from `client.queue`" in caplog.text


def test_a_closed_client_keeps_the_claim_of_a_running_job(real: RealCluster, other: Client) -> None:
    started = threading.Event()
    may_end = threading.Event()
    other.put("q/waiting/a", "1")
    with ThreadPoolExecutor() as pool:
        with real.client(timeout=TIMEOUT_S) as client:
            queue = client.queue("q/", int, ttl=LONG_S)
            worker = pool.submit(queue.work, lambda _: started.set() or may_end.wait(TIMEOUT_S))
            assert started.wait(TIMEOUT_S)
        claims = other.count("q/claims/")
        may_end.set()
    assert (claims, worker.result(), other.list()) == (1, None, [])
    with pytest.raises(ClientError, match="closed"):
        client.get("a")


def test_many_workers_run_each_job_once(real: RealCluster, other: Client) -> None:
    """Closing the client ends them."""
    seen: list[int] = []
    with ThreadPoolExecutor(10) as pool, real.client(timeout=TIMEOUT_S) as client:
        queue = client.queue("q/", int, ttl=LONG_S)
        workers = [pool.submit(queue.work, lambda job: seen.append(job.value)) for _ in range(10)]
        wait_until(lambda: other.count("q/idle/") == 10)
        other.transact(put={f"q/waiting/{number}": str(number) for number in range(100)})
        wait_until(lambda: queue.counts() == (0, 0, 0))
    assert sorted(seen) == list(range(100)) and not any(worker.result() for worker in workers)


def test_an_idle_worker_only_watches(real: RealCluster, other: Client) -> None:
    with (
        ThreadPoolExecutor() as pool,
        real.client(timeout=TIMEOUT_S) as client,
        patch.object(state_of(client), "result_of", wraps=state_of(client).result_of) as calls,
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


def test_sigterm_waits_for_the_job_and_a_death_counts(real: RealCluster, other: Client) -> None:
    command = [sys.executable, "-c", WORKER, real.servers, str(real.key_file)]
    queue = other.queue("q/", int, attempts=1)
    queue.put(15)
    fatal = queue.put(9)
    assert (subprocess.call(command), queue.counts()) == (0, (1, 0, 0))
    assert (subprocess.call(command), queue.counts()) == (-9, (0, 1, 0))
    other.revoke_lease(other.get(f"q/claims/{fatal}").lease)
    drain(queue, print)
    assert queue.failed.items() == [(fatal, 9)]


@pytest.mark.thorough
def test_sigterm_waits_for_a_job_that_has_come_to_an_idle_worker(
    real: RealCluster, other: Client
) -> None:
    command = [sys.executable, "-c", WORKER, real.servers, str(real.key_file)]
    queue = other.queue("q/", int)

    with subprocess.Popen(command) as worker:
        try:
            wait_until(lambda: other.count("q/idle/"))
            queue.put(15)
            assert (worker.wait(TIMEOUT_S), queue.counts()) == (0, (0, 0, 0))
        finally:
            worker.kill()


LEAVING_WORKER = """
import sys, threading
from raftudp import Client

def run(job):
    has_started.set()
    threading.Event().wait()

has_started = threading.Event()
client = Client(sys.argv[1], key_file=sys.argv[2], timeout=60)
threading.Thread(target=client.queue("q/", int, ttl=600).work, args=[run], daemon=True).start()
has_started.wait()
"""


@pytest.mark.thorough
def test_the_end_of_the_program_keeps_the_claim_of_a_running_job(
    real: RealCluster, other: Client
) -> None:
    """The job's thread runs until the process is gone, so no other worker may have it yet."""
    command = [sys.executable, "-c", LEAVING_WORKER, real.servers, str(real.key_file)]
    other.put("q/waiting/a", "1")

    subprocess.run(command, check=True, timeout=TIMEOUT_S)

    claim = other.get("q/claims/a")
    assert claim is not None
    other.revoke_lease(claim.lease)


FORKING_WORKER = """
import os, sys
from raftudp import Client

def run(job):
    if not (child := os.fork()):
        sys.exit(3)
    print(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]))

with Client(sys.argv[1], key_file=sys.argv[2], timeout=60) as client:
    client.queue("q/", int, ttl=600).work(run, concurrency=2, until_empty=True)
"""


@pytest.mark.thorough
def test_the_child_of_a_job_in_a_thread_has_its_exit_status(
    real: RealCluster, other: Client
) -> None:
    command = [sys.executable, "-c", FORKING_WORKER, real.servers, str(real.key_file)]
    other.put("q/waiting/a", "1")

    printed = subprocess.check_output(command, text=True, timeout=TIMEOUT_S)

    assert printed == "3\n"


def test_an_interrupted_job_keeps_its_place(other: Client) -> None:
    queue = other.queue("q/", int, ttl=LONG_S)
    seen = []
    for number in range(3):
        queue.put(number)
    with pytest.raises(KeyboardInterrupt):
        drain(queue, Mock(side_effect=KeyboardInterrupt))
    drain(queue, lambda job: seen.append((job.value, job.attempt)))
    assert seen == [(0, 1), (1, 1), (2, 1)]


def test_a_job_that_blocks_the_loop_beyond_its_lease_is_finished(
    real: RealCluster, other: Client
) -> None:
    async def run(job: Any) -> None:
        seen.append(job.attempt)
        job._lease._validity.lose("the loop stood still")
        await asyncio.sleep(0.3)

    async def main() -> None:
        async with async_client(real) as client:
            await client.queue("q/", int, ttl=LONG_S).work(run, until_empty=True)

    seen: list[int] = []
    other.put("q/waiting/a", "1")
    with patch("raftudp.client.queues.task_workers.EXPIRED_TIMEOUT_S", 30 * EXPIRED_TIMEOUT_S):
        asyncio.run(main())
    assert seen == [1] and not other.list()


def test_a_close_during_a_claim_costs_no_attempt(client: Any, done: Any, other: Client) -> None:
    claim = QueueKeys.claim

    async def claim_and_close(keys: QueueKeys[int], offer: Any) -> Any:
        made = await claim(keys, offer)
        if closing := client.close():
            await closing
        return made

    other.put("q/waiting/a", "1")
    with patch.object(QueueKeys, "claim", claim_and_close):
        done(drain(client.queue("q/", int, ttl=LONG_S), print))
    assert other.list_names() == [b"q/waiting/a"]


def test_a_job_that_returns_during_a_cancellation_is_finished(
    real: RealCluster, other: Client
) -> None:
    async def main() -> None:
        async def run(_: object) -> None:
            worker.cancel()
            await asyncio.sleep(0)

        async with async_client(real) as client:
            worker = asyncio.create_task(client.queue("q/", int, ttl=LONG_S).work(run))
            await asyncio.wait([worker])

    other.put("q/waiting/a", "1")
    asyncio.run(main())
    assert not other.list()


def test_a_job_that_awaits_a_cancelled_task_has_failed(real: RealCluster, other: Client) -> None:
    async def run(_: object) -> None:
        task = asyncio.create_task(asyncio.Event().wait())
        task.cancel()
        await task

    async def main() -> None:
        async with async_client(real) as client:
            await client.queue("q/", int, attempts=1, ttl=LONG_S).work(run, until_empty=True)

    other.put("q/waiting/a", "1")
    asyncio.run(main())
    (failure,) = other.queue("q/", int).failures()
    assert failure.id == "a"


def test_a_cancelled_worker_returns_its_job(real: RealCluster, other: Client) -> None:
    async def main() -> None:
        async def run(_: object) -> None:
            worker.cancel()
            await asyncio.Future()

        async with async_client(real) as client:
            worker = asyncio.create_task(client.queue("q/", int, ttl=LONG_S).work(run))
            await asyncio.wait([worker])

    other.put("q/waiting/a", "1")
    asyncio.run(main())
    wait_until(lambda: other.list_names() == [b"q/waiting/a"])


@pytest.mark.every_python
@pytest.mark.parametrize("end", ["cancel", "close"])
def test_a_job_that_waits_for_a_thread_is_cancelled(
    real: RealCluster, other: Client, end: str
) -> None:
    async def main() -> None:
        async def run(job: Any) -> None:
            started.set()
            await asyncio.to_thread(has_returned.wait, TIMEOUT_S)

        started = asyncio.Event()
        async with async_client(real) as client:
            worker = asyncio.create_task(client.queue("q/", int, ttl=LONG_S).work(run))
            await started.wait()
            await client.close() if end == "close" else worker.cancel()
            await asyncio.wait([worker])
            has_returned.set()

    has_returned = threading.Event()
    other.put("q/waiting/a", "1")
    asyncio.run(main())
    assert other.list_names() == [b"q/waiting/a"]


IDLE_WORKER = """
import asyncio, sys
from raftudp import AsyncClient, Client

async def main():
    async with AsyncClient(sys.argv[1], key_file=sys.argv[2], timeout=60) as client:
        await client.queue("q/", int).work(asyncio.sleep)

if sys.argv[3] == "asyncio":
    asyncio.run(main())
with Client(sys.argv[1], key_file=sys.argv[2], timeout=60) as client:
    client.queue("q/", int).work(print, concurrency=int(sys.argv[3]))
"""


@pytest.mark.parametrize("kind", ["1", *thorough("3", "asyncio")])
def test_ctrl_c_shows_no_code_of_an_idle_worker(
    real: RealCluster, other: Client, kind: str
) -> None:
    program = "import signal; signal.signal(2, signal.default_int_handler)" + IDLE_WORKER
    command = [sys.executable, "-c", program, real.servers, str(real.key_file), kind]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as worker:
        try:
            wait_until(lambda: other.count("q/idle/") == 1)
        finally:
            worker.send_signal(signal.SIGINT)
        errors = worker.communicate()[1]
    assert errors.endswith("KeyboardInterrupt\n") and "raftudp/client" not in errors


@pytest.mark.thorough
@pytest.mark.parametrize("kind", ["1", "3", "asyncio"])
def test_sigterm_ends_an_idle_worker(real: RealCluster, other: Client, kind: str) -> None:
    command = [sys.executable, "-c", IDLE_WORKER, real.servers, str(real.key_file), kind]

    with subprocess.Popen(command) as worker:
        try:
            wait_until(lambda: other.count("q/idle/") == 1)
            worker.terminate()
            assert worker.wait(TIMEOUT_S) == 0
        finally:
            worker.kill()


def test_the_error_of_one_thread_ends_all_workers_and_is_raised(other: Client) -> None:
    def run(job: Any) -> None:
        if job.attempt == 1:
            sys.exit(3)

    other.put("q/waiting/a", "1")
    with pytest.raises(SystemExit, match="3"):
        other.queue("q/", int, ttl=LONG_S).work(run, concurrency=2)


def test_a_worker_that_gets_no_thread_ends_the_others(other: Client) -> None:
    start = thread_workers._start

    def start_only_the_first(function: Callable[..., None], *numbers: int) -> threading.Thread:
        if any(numbers):
            raise RuntimeError("can't start new thread")
        return start(function, *numbers)

    with (
        patch.object(thread_workers, "_start", start_only_the_first),
        pytest.raises(RuntimeError, match="new thread"),
    ):
        other.queue("q/", int, ttl=LONG_S).work(print, concurrency=2)


@pytest.mark.parametrize(
    ("kind", "error"),
    [(Client, SystemExit), (Client, asyncio.CancelledError), (AsyncClient, SystemExit)],
)
def test_a_job_that_ends_its_worker_uses_an_attempt(
    real: RealCluster,
    other: Client,
    caplog: pytest.LogCaptureFixture,
    kind: type,
    error: type[BaseException],
) -> None:
    """Otherwise it would stay the first job, and end every worker. `sys.exit` prints nothing, so
    the log names the job.
    """

    def run(_: object) -> None:
        raise error

    async def main() -> None:
        async with async_client(real) as client:
            await drain(client.queue("q/", int, ttl=LONG_S), run)

    queue = other.queue("q/", int, ttl=LONG_S)
    job_id = queue.put(1)
    with pytest.raises(error):
        drain(queue, run) if kind is Client else asyncio.run(main())

    assert queue.counts() == (0, 1, 0)
    exits = [line for line in caplog.messages if "`sys.exit`" in line and job_id in line]
    assert len(exits) == (1 if error is SystemExit else 0)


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
    async def generate() -> AsyncIterator[None]:
        yield

    for wrong in ({"attempts": 0}, {"retry_delay": 0.5}, {"ttl": 0.5}):
        with pytest.raises(InvalidRequest, match=next(iter(wrong))):
            client.queue("q/", int, **wrong)
    for prefix in ("", "raftudp", "q/waiting", "q/failed/high"):
        with pytest.raises(InvalidRequest):
            client.queue(prefix, int)
    queue = client.queue("q/", int, ttl=LONG_S)
    done(queue.put(1))
    for_other = (lambda _: asyncio.sleep(0)) if isinstance(client, Client) else print
    for function in (None, lambda: None, lambda _: (yield), lambda _: generate(), for_other):
        with pytest.raises(InvalidRequest, match="function"):
            done(queue.work(function, until_empty=True))
    assert done(queue.counts()) == (1, 0, 0)


def test_only_failures_are_logged(other: Client, caplog: pytest.LogCaptureFixture) -> None:
    """One job calls `finish`, one only returns, and one is not valid."""
    results = []
    other.transact(put={"q/waiting/a": "1", "q/waiting/b": "0", "q/waiting/c": "many"})
    queue = other.queue("q/", int, attempts=1, ttl=LONG_S)
    drain(queue, lambda job: job.value and results.append(job.finish()))
    attempt, message = caplog.messages
    assert attempt.startswith("attempt 1 of 1 of the job 'c'")
    assert list(map(bool, results)) == [True] and "'q/failed/c' was put aside" in message


def test_a_worker_reports_a_lost_claim_and_pauses(
    other: Client, caplog: pytest.LogCaptureFixture
) -> None:
    queue = other.queue("q/", int, ttl=LONG_S)
    queue.put(1)
    with patch.object(state_of(other).waits, "sleep", AsyncMock()) as sleep:
        drain(queue, lambda job: job.attempt == 1 and other.delete(f"q/claims/{job.id}"))
    assert "no longer has the job" in caplog.text and not other.list()
    sleep.assert_any_await(RETRY_S)


def test_a_job_does_not_run_again_if_its_removal_fails_once(other: Client) -> None:
    queue = other.queue("q/", int, ttl=LONG_S)
    seen = []
    remove = QueueKeys.remove
    failures = [NotDone("no leader")]

    async def fail_once(*arguments: Any) -> bool:
        if failures:
            raise failures.pop()
        return await remove(*arguments)

    queue.put(1)
    with (
        patch.object(QueueKeys, "remove", fail_once),
        patch.object(state_of(other).waits, "sleep", AsyncMock()) as sleep,
    ):
        drain(queue, lambda job: seen.append(job.attempt))
    assert seen == [1] and not other.list()
    sleep.assert_any_await(RETRY_S)


def test_lost_answers_cost_no_attempt(other: Client) -> None:
    """Each transaction is executed, but its first answer is lost."""
    queue = other.queue("q/", int, attempts=1, ttl=LONG_S)
    seen = []
    result_of = state_of(other).result_of
    sent = set()

    async def lose_first(operation: Any, timeout_s: float) -> Any:
        result = await result_of(operation, timeout_s)
        if isinstance(operation, Txn) and operation.failure and operation not in sent:
            sent.add(operation)
            return OutcomeUnknown("outcome unknown", "")
        return result

    other.transact(put={f"q/waiting/{number}": str(number) for number in range(7)})
    with (
        patch.object(state_of(other), "result_of", lose_first),
        patch.object(state_of(other).waits, "sleep", AsyncMock()),
    ):
        drain(queue, lambda job: seen.append(job.value))
    assert seen == list(range(7)) and len(sent) == 7 and not other.list()


def test_a_job_does_not_start_if_its_claim_is_answered_after_the_lease(other: Client) -> None:
    """Another worker may have the job by then."""
    queue = other.queue("q/", int, ttl=LONG_S)
    seen = []
    attempt = QueueWorker._attempt

    async def late(worker: Any, claim: Any, lease: Any) -> bool:
        if claim.attempt == 1:
            other.revoke_lease(lease.id)
            lease._validity.lose("it has expired")
        return await attempt(worker, claim, lease)

    queue.put(1)
    with (
        patch.object(QueueWorker, "_attempt", late),
        patch.object(state_of(other).waits, "sleep", AsyncMock()),
    ):
        drain(queue, lambda job: seen.append(job.attempt))
    assert seen == [2]


SIGNALLED_WORKER = """
import asyncio, signal, sys
from raftudp import AsyncClient, Client
from raftudp.common import stop_signals

def run(job):
    signal.raise_signal(signal.SIGTERM)
    signal.raise_signal(signal.SIGTERM)
    print("finished", flush=True)

async def run_async(job):
    run(job)

async def main():
    async with AsyncClient(servers, key_file=key_file, timeout=60) as client:
        await client.queue("q/", int, ttl=600).work(run_async)

servers, key_file, style, same_stop_s = sys.argv[1:]
stop_signals.SAME_STOP_S = float(same_stop_s)
try:
    if style == "asyncio":
        asyncio.run(main())
    else:
        with Client(servers, key_file=key_file, timeout=60) as client:
            client.queue("q/", int, ttl=600).work(run)
finally:
    signal.raise_signal(signal.SIGTERM)
    print("cleaned")
"""


@pytest.mark.parametrize("style", ["blocking", *thorough("asyncio")])
@pytest.mark.parametrize(
    ("same_stop_s", "status", "lines"), [("600", 0, "finished cleaned"), ("0", -signal.SIGTERM, "")]
)
def test_only_a_later_signal_cuts_off_a_job(
    real: RealCluster, other: Client, style: str, same_stop_s: str, status: int, lines: str
) -> None:
    other.put("q/waiting/a", "1")
    command = [sys.executable, "-c", SIGNALLED_WORKER, real.servers, str(real.key_file)]
    ended = run_program([*command, style, same_stop_s], timeout=60)
    for lease in other.leases():
        other.revoke_lease(lease)
    assert (ended.returncode, ended.stdout.split()) == (status, lines.split()), ended.stderr
