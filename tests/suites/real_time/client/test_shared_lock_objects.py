"""`acquire` and `release` of one lock object in several threads or tasks."""

import asyncio
import contextvars
import gc
import subprocess
import sys
import threading
import weakref
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from unittest import mock

import pytest

from raftudp import AsyncClient, AsyncLock, Client, InvalidRequest, Lock, LockHeld
from raftudp.client.coroutines import run_blocking
from raftudp.client.locks.release_guard import ReleaseGuard
from tests.suites.integration.scripted_servers import KEY, ScriptedServers
from tests.suites.real_time.client.taken_locks import TTL_S, taken, wait_until_free

pytestmark = pytest.mark.every_python


def fail_and_release(lock: Lock, *arguments: object) -> None:
    try:
        lock.acquire(*arguments)
    finally:
        lock.release()


@pytest.mark.parametrize(
    ("arguments", "error"),
    [((), LockHeld), ((False,), RuntimeError), ((False, 1), InvalidRequest)],
)
def test_a_thread_without_the_lock_releases_nothing(
    servers: ScriptedServers, arguments: tuple[object, ...], error: type[Exception]
) -> None:
    """The error of `acquire` stays visible."""
    with Client(servers.addresses, key=KEY) as client, ThreadPoolExecutor(1) as pool:
        lock = client.lock("n", ttl=TTL_S, wait=False)
        assert not lock.locked() and lock.acquire()
        with pytest.raises(error):
            pool.submit(fail_and_release, lock, *arguments).result()
        with pytest.raises(RuntimeError):
            pool.submit(lock.release).result()
        assert lock.locked() and taken(servers)
        lock.held.check()
        lock.release()
        assert not lock.locked() and not taken(servers)


def test_a_thread_without_the_lock_gets_no_token(servers: ScriptedServers) -> None:
    with Client(servers.addresses, key=KEY) as client, ThreadPoolExecutor(1) as pool:
        lock = client.lock("n", ttl=TTL_S, wait=False)
        with lock:
            assert pool.submit(hasattr, lock, "held").result()
            assert isinstance(pool.submit(lock.acquire).exception(), LockHeld)
            assert not pool.submit(hasattr, lock, "held").result()


def test_a_second_acquire_of_the_holder_releases_nothing(servers: ScriptedServers) -> None:
    with Client(servers.addresses, key=KEY) as client:
        lock = client.lock("n", ttl=TTL_S, wait=False)
        lock.acquire()
        with pytest.raises(LockHeld):
            fail_and_release(lock)
        assert taken(servers) and not lock.acquire(blocking=False)
        lock.release()
        assert not taken(servers)


def test_another_thread_can_release(servers: ScriptedServers) -> None:
    """As with `threading.Lock`. That also holds for a thread that has once waited in vain."""
    with Client(servers.addresses, key=KEY) as client, ThreadPoolExecutor(1) as pool:
        lock = client.lock("n", ttl=TTL_S)
        with client.lock("n", ttl=TTL_S):
            assert not lock.acquire(blocking=False)
        with lock:
            pass
        pool.submit(lock.acquire).result()
        lock.release()
        assert not taken(servers)
        with pytest.raises(RuntimeError):
            lock.release()


@pytest.mark.parametrize("blocking", [False, True])
def test_a_pool_thread_that_has_polled_can_release(
    servers: ScriptedServers, blocking: bool
) -> None:
    with Client(servers.addresses, key=KEY) as client, ThreadPoolExecutor(1) as pool:
        lock = client.lock("n", ttl=TTL_S, wait=False)
        with lock, suppress(LockHeld):
            assert not pool.submit(lock.acquire, blocking).result()
        assert lock.acquire(blocking)
        pool.submit(lock.release).result()
        assert not taken(servers)


def test_a_second_task_on_the_same_pool_thread_waits(servers: ScriptedServers) -> None:
    async def run(lock: Lock) -> None:
        asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(1))
        await asyncio.to_thread(lock.acquire)
        second = asyncio.create_task(asyncio.to_thread(lock.acquire))
        await asyncio.wait([second], timeout=0.1)
        assert not second.done()
        lock.release()
        assert await second
        await asyncio.to_thread(lock.release)

    with Client(servers.addresses, key=KEY) as client:
        asyncio.run(run(client.lock("n", ttl=TTL_S)))
        assert not taken(servers)


def test_a_lock_can_guard_a_condition(servers: ScriptedServers) -> None:
    def notify() -> None:
        with changed:
            changed.notify()

    with Client(servers.addresses, key=KEY) as client, ThreadPoolExecutor(1) as pool:
        changed = threading.Condition(client.lock("n", ttl=TTL_S))
        with changed:
            pool.submit(notify)
            assert changed.wait(TTL_S)
        assert not taken(servers)


def test_the_error_of_acquire_may_come_from_another_thread(servers: ScriptedServers) -> None:
    """As with `asyncio.to_thread(lock.acquire)`."""
    with Client(servers.addresses, key=KEY) as client, ThreadPoolExecutor(1) as holder:
        lock = client.lock("n", ttl=TTL_S, wait=False)
        holder.submit(lock.acquire).result()
        with ThreadPoolExecutor(1) as waiter, pytest.raises(LockHeld):  # noqa: PT012 (finally)
            try:
                waiter.submit(lock.acquire).result()
            finally:
                lock.release()
        assert taken(servers)
        lock.release()


def test_another_thread_can_release_during_an_error_of_its_own(servers: ScriptedServers) -> None:
    with Client(servers.addresses, key=KEY) as client, ThreadPoolExecutor(1) as pool:
        lock = client.lock("n", ttl=TTL_S)
        pool.submit(lock.acquire).result()

        try:
            int("no number")
        except ValueError:
            lock.release()

        assert not taken(servers)


def test_a_waiter_that_was_overtaken_does_not_release_the_winner() -> None:
    """The winner has asked after the waiter. Real threads can't be made to race in that order."""
    holders: list[mock.Mock] = []
    users: list[tuple[int, object]] = []
    guard = ReleaseGuard(lambda: next(iter(holders), None), lambda: next(iter(users), None))

    async def lose_to_a_later_caller() -> bool:
        winners_call, _ = contextvars.Context().run(guard.note_acquire)
        holders.append(mock.Mock())
        users.append((0, winners_call))
        raise TimeoutError

    def acquire() -> bool:
        return run_blocking(guard.run_acquire, *guard.note_acquire(), lose_to_a_later_caller)

    with ThreadPoolExecutor(1) as pool:
        try:
            pool.submit(acquire).result()
        except TimeoutError:
            may_release_during_error = guard.may_release()
        next_job = pool.submit(guard.may_release)

    assert not may_release_during_error
    assert isinstance(next_job.exception(), RuntimeError)


def test_a_retry_in_the_except_block_is_released(servers: ScriptedServers) -> None:
    with Client(servers.addresses, key=KEY) as client, ThreadPoolExecutor(1) as pool:
        lock = client.lock("n", ttl=TTL_S, wait=False)
        lock.acquire()
        try:
            pool.submit(lock.acquire).result()
        except LockHeld:
            lock.release()
            assert pool.submit(lock.acquire).result()
            lock.release()
        assert not taken(servers)


def test_a_failed_caller_does_not_release_a_later_holder(servers: ScriptedServers) -> None:
    with Client(servers.addresses, key=KEY) as client, ThreadPoolExecutor(1) as pool:
        lock = client.lock("n", ttl=TTL_S, wait=False)
        try:
            with client.lock("n", ttl=TTL_S):
                lock.acquire()
        except LockHeld:
            assert pool.submit(lock.acquire).result()
            lock.release()
        assert taken(servers)
        pool.submit(lock.release).result()


@pytest.mark.parametrize("is_shared", [True, False])
def test_a_thread_that_was_turned_away_frees_no_later_holder(
    servers: ScriptedServers, is_shared: bool
) -> None:
    """Before its `finally`, the holder changes, and the thread uses another lock."""
    with Client(servers.addresses, key=KEY) as client, ThreadPoolExecutor(1) as pool:
        lock = client.lock("n", ttl=TTL_S)
        other = client.lock("other", ttl=TTL_S)
        first = lock if is_shared else client.lock("n", ttl=TTL_S)
        pool.submit(first.acquire).result()
        assert not lock.acquire(blocking=False)
        pool.submit(first.release).result()
        pool.submit(lock.acquire).result()
        other.acquire()
        other.release()
        with pytest.raises(RuntimeError, match="own `acquire` has failed"):
            lock.release()
        if threading.current_thread() is threading.main_thread():
            with pytest.raises(RuntimeError, match="own `acquire` has failed"):
                asyncio.run(asyncio.to_thread(lambda: Lock.release(lock)))
        assert lock.locked() and taken(servers)
        pool.submit(lock.release).result()


def test_a_pool_thread_can_poll_and_release_for_different_callers(servers: ScriptedServers) -> None:
    with Client(servers.addresses, key=KEY) as client, ThreadPoolExecutor(1) as pool:
        lock = client.lock("n", ttl=TTL_S)
        for release in (lock.release, lambda: Lock.release(lock)):
            assert lock.acquire() and not pool.submit(lock.acquire, False).result()
            pool.submit(release).result()
            assert not taken(servers)


def test_a_failed_job_is_freed_without_the_collector(servers: ScriptedServers) -> None:
    def job(_argument: object) -> None:
        lock.acquire(False)
        raise ValueError

    with Client(servers.addresses, key=KEY) as client:
        lock = client.lock("n", ttl=TTL_S)
        with lock:
            argument = threading.Event()
            dropped = weakref.ref(argument)
            with ThreadPoolExecutor(1) as pool:
                pool.submit(job, argument)
            del argument
            assert dropped() is None


UNDER_SENTRY = """
import asyncio, sys, sentry_sdk
from concurrent.futures import ThreadPoolExecutor
from raftudp import Client

async def work(loop):
    while not await loop.run_in_executor(None, lock.acquire, False):
        await asyncio.sleep(0.001)
    await loop.run_in_executor(None, lock.release)
    print("done")

async def main():
    loop = asyncio.get_running_loop()
    loop.set_default_executor(ThreadPoolExecutor(2))
    await asyncio.gather(*(work(loop) for _ in range(12)))

sentry_sdk.init(dsn="", auto_enabling_integrations=False)  # without a DSN, it sends nothing
with Client(sys.argv[2:], key=bytes.fromhex(sys.argv[1])) as client:
    lock = client.lock("n", ttl=600)
    asyncio.run(main())
"""


def test_tasks_can_poll_under_sentry(servers: ScriptedServers) -> None:
    """It wraps the jobs of all pools for good, so this needs another process."""
    command = [sys.executable, "-c", UNDER_SENTRY, KEY.hex(), *servers.addresses]
    assert subprocess.check_output(command, text=True) == "done\n" * 12


@pytest.mark.parametrize("blocking", [False, True])
def test_a_lambda_around_a_job_changes_nothing(servers: ScriptedServers, blocking: bool) -> None:
    with Client(servers.addresses, key=KEY) as client, ThreadPoolExecutor(1) as pool:
        lock = client.lock("n", ttl=TTL_S, wait=False)
        with lock, suppress(LockHeld):
            assert not pool.submit(lambda: lock.acquire(blocking)).result()
            assert not pool.submit(hasattr, lock, "held").result()
        assert lock.acquire()
        pool.submit(lambda: Lock.release(lock)).result()
        assert not taken(servers)


def test_a_refused_job_frees_no_later_holder(servers: ScriptedServers) -> None:
    with ThreadPoolExecutor(1) as pool:
        pool.submit(
            test_a_thread_that_was_turned_away_frees_no_later_holder, servers, True
        ).result()


def test_an_event_loop_can_run_in_a_job(servers: ScriptedServers) -> None:
    with ThreadPoolExecutor(1) as pool:
        pool.submit(test_a_task_can_poll_in_threads, servers).result()


def test_a_pool_thread_keeps_no_client_alive(servers: ScriptedServers) -> None:
    with ThreadPoolExecutor(1) as pool:
        with Client(servers.addresses, key=KEY) as client:
            lock = client.lock("n", ttl=TTL_S)
            with lock:
                assert not pool.submit(lock.acquire, False).result()
        dropped = weakref.ref(client)
        del client, lock
        pool.submit(gc.collect).result()
        assert dropped() is None


def test_the_tasks_of_one_thread_are_different_callers(servers: ScriptedServers) -> None:
    async def second(lock: Lock) -> None:
        fail_and_release(lock, False)

    async def first(lock: Lock) -> None:
        with lock:
            with pytest.raises(RuntimeError):
                await asyncio.create_task(second(lock))
            assert taken(servers)

    with Client(servers.addresses, key=KEY) as client:
        asyncio.run(first(client.lock("n", ttl=TTL_S)))


def test_a_task_can_poll_in_threads(servers: ScriptedServers) -> None:
    async def run(lock: Lock, other: Lock) -> None:
        asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(1))
        with other:
            assert not lock.acquire(blocking=False)
            assert not await asyncio.to_thread(lock.acquire, blocking=False)
        assert await asyncio.to_thread(lock.acquire, blocking=False)
        assert not await asyncio.create_task(asyncio.to_thread(lock.acquire, blocking=False))
        lock.release()

    with Client(servers.addresses, key=KEY) as client:
        asyncio.run(run(client.lock("n", ttl=TTL_S), client.lock("n", ttl=TTL_S)))
        assert not taken(servers)


async def test_a_caller_that_was_turned_away_frees_no_task(servers: ScriptedServers) -> None:
    async def in_task(lock: AsyncLock) -> None:
        assert not await lock.acquire(blocking=False)
        await lock.release()

    def in_thread(lock: AsyncLock, loop: asyncio.AbstractEventLoop) -> None:
        assert not asyncio.run_coroutine_threadsafe(lock.acquire(blocking=False), loop).result()
        asyncio.run_coroutine_threadsafe(lock.release(), loop).result()

    async with AsyncClient(servers.addresses, key=KEY) as client:
        lock = client.lock("n", ttl=TTL_S)
        loop = asyncio.get_running_loop()
        async with lock:
            with pytest.raises(RuntimeError):
                await asyncio.create_task(in_task(lock))
            with pytest.raises(RuntimeError):
                await asyncio.to_thread(in_thread, lock, loop)
            assert taken(servers)


async def take(lock: AsyncLock) -> None:
    await lock.acquire(timeout=-1)


WAITS: dict[str, Callable[[AsyncLock], object]] = {
    "directly": lambda lock: lock.acquire(),
    "in another task": lambda lock: asyncio.create_task(lock.acquire()),
    "cancelled": lambda lock: asyncio.wait_for(lock.acquire(timeout=-1), 0.01),
    "in a function": lambda lock: asyncio.wait_for(asyncio.create_task(take(lock)), 0.01),
    "never begun": lambda lock: asyncio.wait_for(lock.acquire(timeout=-1), 0),
}


@pytest.mark.parametrize("wait", WAITS)
async def test_a_task_without_the_lock_releases_nothing(
    servers: ScriptedServers, wait: str
) -> None:
    async def waiter(lock: AsyncLock) -> None:
        try:
            await WAITS[wait](lock)
        finally:
            await lock.release()

    async with AsyncClient(servers.addresses, key=KEY) as client:
        lock = client.lock("n", ttl=TTL_S, wait=False)
        await asyncio.create_task(lock.acquire())
        with pytest.raises((LockHeld, TimeoutError)):
            await asyncio.create_task(waiter(lock))
        assert lock.locked() and taken(servers)
        await asyncio.create_task(lock.release())
        assert not lock.locked() and not taken(servers)


async def test_the_holder_can_start_a_waiting_task(servers: ScriptedServers) -> None:
    async with AsyncClient(servers.addresses, key=KEY) as client:
        lock = client.lock("n", ttl=TTL_S)
        await lock.acquire()
        waiting = asyncio.create_task(lock.acquire())
        await lock.release()
        assert await waiting
        await lock.release()
        assert not taken(servers)


async def test_release_works_without_await(servers: ScriptedServers) -> None:
    """As that of `asyncio.Lock`."""
    async with AsyncClient(servers.addresses, key=KEY) as client:
        lock = client.lock("n", ttl=TTL_S)
        await lock.acquire()
        lock.release()
        assert not lock.locked()
        await asyncio.to_thread(wait_until_free, servers)
        await lock.acquire()
        releasing = asyncio.create_task(lock.release())
        releasing.cancel()
        with suppress(asyncio.CancelledError):
            await releasing
        await asyncio.to_thread(wait_until_free, servers)


def test_mocks_of_acquire_and_release_can_be_awaited() -> None:
    async def run() -> None:
        await lock.acquire()
        await lock.release()

    lock = mock.create_autospec(AsyncLock, instance=True)
    asyncio.run(run())
    lock.release.assert_awaited_once()
