"""Locks of both clients, whose attempts and blocks end in unusual ways. No lock may stay taken."""

import asyncio
import gc
import os
import signal
import subprocess
import sys
import threading
import weakref
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from itertools import count
from pkgutil import resolve_name
from types import FrameType
from unittest.mock import Mock

import pytest

from raftudp import AsyncClient, Client, ClientError, Held, LockHeld, LockLost, NotDone
from raftudp.client.client_base import state_of
from raftudp.client.connection import session_thread
from raftudp.client.locks.held_lock import Lock
from raftudp.client.locks.lock_progress import key_of
from tests.suites.integration.scripted_servers import KEY, ScriptedServers
from tests.suites.real_time.client.taken_locks import TTL_S, taken, wait_until_free

pytestmark = pytest.mark.every_python
TRIES = 40
TERMINATED = """
import signal, sys, threading, time
from raftudp import Client
from raftudp.client.connection import program_exit

program_exit.BLOCKS_END_US *= 30  # a busy machine can need more than the usual 2 s

def work():
    with client.lock("n", ttl=600) as held:
        has_it.set()
        held.lost.wait()

def wait():
    has_it.wait()
    print("has it", flush=True)
    while True:
        time.sleep(0.01)  # `signal.pause` would miss a signal that comes just before it

signal.signal(signal.SIGTERM, lambda *_: sys.exit(3))
client, has_it = Client({servers!r}, key={key!r}), threading.Event()
thread = threading.Thread(target=work, daemon={is_daemon})
thread.start()
if {is_closed}:
    with client:
        wait()
wait()
"""


@pytest.fixture(autouse=True)
def long_waits_for_releases(monkeypatch: pytest.MonkeyPatch) -> None:
    """A client waits only briefly for a release: a cancelled task for a quarter of a second.
    A busy machine or a garbage collection can delay the servers' thread for longer. The real values
    are multiplied, so that the tests still fail without a wait.
    """
    for name in (
        "async_state.SETTLE_S",
        "async_state.CLOSE_S",
        "locks.async_lock.GIVEN_UP_S",
        "locks.held_lock.RELEASE_TIMEOUT_S",
        "connection.session_thread.LOCKS_END_US",
    ):
        constant = f"raftudp.client.{name}"
        monkeypatch.setattr(constant, 40 * resolve_name(constant))


async def use(client: AsyncClient, name: str) -> None:
    async with client.lock(name, ttl=TTL_S):
        await asyncio.sleep(0)


@pytest.mark.parametrize("ends_at_once", [True, False])
def test_a_task_can_be_cancelled_at_any_moment(
    servers: ScriptedServers, *, ends_at_once: bool
) -> None:
    """Also if the event loop ends right after that."""

    async def run(steps: int) -> None:
        async with AsyncClient(servers.addresses, key=KEY) as client:
            await client.put("a", "1", ttl=5)
            task = asyncio.create_task(use(client, f"n{steps}"))
            for _ in range(steps):
                await asyncio.sleep(0)
            task.cancel()
            if not ends_at_once:
                with suppress(asyncio.CancelledError):
                    await task

    for steps in range(TRIES):
        asyncio.run(run(steps))
    assert taken(servers) == []


def test_a_task_can_be_cancelled_again_and_again(servers: ScriptedServers) -> None:
    """As anyio does until the task ends."""

    async def run() -> None:
        async with AsyncClient(servers.addresses, key=KEY) as client:
            await client.put("a", "1", ttl=5)
            for steps in range(TRIES):
                task = asyncio.create_task(use(client, f"n{steps}"))
                for _ in range(steps):
                    await asyncio.sleep(0)
                while not task.done():
                    task.cancel()
                    await asyncio.sleep(0)

    asyncio.run(run())
    assert taken(servers) == []


def test_a_client_that_is_not_closed_releases_its_locks_too(servers: ScriptedServers) -> None:
    """`asyncio.run` cancels the task at the end."""

    async def run(steps: int) -> None:
        client = AsyncClient(servers.addresses, key=KEY)
        await client.put("a", "1", ttl=5)
        tasks.append(asyncio.create_task(use(client, f"n{steps}")))
        clients.append(client)
        for _ in range(steps):
            await asyncio.sleep(0)

    tasks: list[asyncio.Task[None]] = []
    clients: list[AsyncClient] = []
    for steps in range(TRIES):
        asyncio.run(run(steps))
    for client in clients:
        state_of(client).link.close()
    assert taken(servers) == []


def test_a_short_timeout_leaves_no_lock(servers: ScriptedServers) -> None:
    """The attempt ends while the servers work on it."""
    with Client(servers.addresses, key=KEY) as client:
        client.put("a", "1", ttl=5)
        for number in range(TRIES):
            with (
                suppress(NotDone),
                client.lock(f"n{number}", ttl=TTL_S, timeout=number / 40_000 + 1e-6),
            ):
                pass
    assert taken(servers) == []


def is_interrupted(lock: Lock, step: int) -> bool:
    """Use the lock with Ctrl-C at this step. Returns False if there are fewer steps.

    Python handles a signal when a function begins, and when a built-in one returns. The beginning
    of `__exit__` is left out, because no code of a context manager has run there.
    """
    steps = count()

    def interrupt(frame: FrameType, event: str, _: object) -> None:
        begins = event == "call" and frame.f_code is not Lock.__exit__.__code__
        if (begins or event == "c_return") and next(steps) == step:
            signal.raise_signal(signal.SIGINT)

    gc.disable()  # Python ignores exceptions in finalizers
    try:
        sys.setprofile(interrupt)
        with lock:
            pass
    except KeyboardInterrupt:
        return True
    finally:
        sys.setprofile(None)
        gc.enable()
    return False


def test_ctrl_c_leaves_no_lock(servers: ScriptedServers) -> None:
    """It comes at each step in turn, and the client is closed at once."""
    for step in count():
        with Client(servers.addresses, key=KEY) as client:
            if not is_interrupted(client.lock("n", ttl=TTL_S), step):
                break
        assert taken(servers) == [], step
    assert step > 10


def test_a_lock_object_can_be_used_after_ctrl_c(servers: ScriptedServers) -> None:
    """The lock is also released if the client stays open."""
    with Client(servers.addresses, key=KEY) as client:
        for step in count():
            lock = client.lock(f"n{step}", ttl=TTL_S, timeout=0)
            if not is_interrupted(lock, step):
                break
            while state_of(client).thread.has_locks:
                client.get("a")
            with lock as held:
                held.check()
    assert taken(servers) == []


def test_ctrl_c_before_the_answer_leaves_no_lock(servers: ScriptedServers) -> None:
    """The servers execute the write after its caller has gone."""
    main = threading.get_ident()
    has_gone = threading.Event()

    def interrupt(*_: object) -> None:
        if not has_gone.is_set():
            has_gone.set()
            raise KeyboardInterrupt

    def script(request: object) -> None:
        while "raftudp/lock/n" in repr(request) and not has_gone.wait(0.01):
            signal.pthread_kill(main, signal.SIGINT)

    before = signal.signal(signal.SIGINT, interrupt)
    try:
        with Client(servers.addresses, key=KEY) as client:
            revision = client.put("a", "1", ttl=5).revision
            servers.replicas["ss-0"].script = script
            with pytest.raises(KeyboardInterrupt), client.lock("n", ttl=TTL_S):
                pass
    finally:
        signal.signal(signal.SIGINT, before)
    assert servers.state.machine.last_applied > revision
    assert taken(servers) == []


def test_threads_can_share_a_lock_object(servers: ScriptedServers) -> None:
    """One waits for the other, and neither takes the other's lock away."""
    inside: list[int] = []
    most: list[int] = []

    def work() -> None:
        for _ in range(5):
            with lock as held:
                inside.append(held.token)
                most.append(len(inside))
                held.check()
                inside.remove(held.token)

    with Client(servers.addresses, key=KEY) as client:
        lock = client.lock("n", ttl=TTL_S, timeout=TTL_S)
        threads = [threading.Thread(target=work) for _ in range(3)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        assert most == [1] * 15
        with lock, pytest.raises(ClientError, match="already held"), lock:
            pass
    assert taken(servers) == []


def test_a_lock_can_be_left_in_another_thread(servers: ScriptedServers) -> None:
    """For example with an ExitStack."""
    with Client(servers.addresses, key=KEY) as client:
        lock = client.lock("n", ttl=TTL_S)
        lock.__enter__()
        thread = threading.Thread(target=lock.__exit__, args=(None, None, None))
        thread.start()
        thread.join()
        assert taken(servers) == []
        with pytest.raises(ClientError, match="did not enter"):
            lock.__exit__(None, None, None)


def test_a_lock_object_has_one_block_even_if_its_lock_is_lost(servers: ScriptedServers) -> None:
    """Otherwise the first block, if it ends in the pool's thread, would release the second."""
    with Client(servers.addresses, key=KEY) as client, ThreadPoolExecutor(1) as pool:
        lock = client.lock("n", ttl=TTL_S)
        first = lock.__enter__()
        client.delete(key_of("n"))
        with pytest.raises(NotDone, match="has not ended"):
            pool.submit(lock.__enter__).result()
        wait_until_free(servers)
        pool.submit(lock.__exit__, None, None, None).result()
        assert first.lost.wait()
        with lock as second:
            second.check()


async def test_an_asyncio_lock_object_has_one_block(servers: ScriptedServers) -> None:
    """In the same way."""
    async with AsyncClient(servers.addresses, key=KEY) as client:
        lock = client.lock("n", ttl=TTL_S)
        async with lock:
            await client.delete(key_of("n"))
            with pytest.raises(NotDone, match="has not ended"):
                await asyncio.create_task(lock.__aenter__())
        await asyncio.to_thread(wait_until_free, servers)


def hold(client: Client, begun: threading.Event, leave: threading.Event) -> None:
    with client.lock("n", ttl=TTL_S) as held:
        begun.set()
        held.lost.wait()
        with pytest.raises(LockLost, match="the client was closed"):
            held.check()
        leave.wait()


def test_a_closed_client_releases_a_lock_when_its_block_ends(servers: ScriptedServers) -> None:
    """The block is told, and another client can't get the lock before it has ended."""
    client = Client(servers.addresses, key=KEY)
    begun = threading.Event()
    leave = threading.Event()
    thread = threading.Thread(target=hold, args=(client, begun, leave))
    thread.start()
    begun.wait()
    client.close()
    assert taken(servers)
    with pytest.raises(ClientError, match="closed"):
        client.get("a")
    leave.set()
    thread.join()
    assert taken(servers) == []


def test_a_late_release_of_a_closed_client_is_repeated(
    servers: ScriptedServers, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The block ends long after the client was closed, and the first request is lost."""
    clock = session_thread.monotonic_us
    readings = threading.Semaphore(0)
    requests = count()

    def later_us() -> int:
        readings.release()
        return clock() + session_thread.LOCKS_END_US

    with Client(servers.addresses, key=KEY) as client, client.lock("n", ttl=TTL_S):
        client.close()
        monkeypatch.setattr(session_thread, "monotonic_us", later_us)
        for _ in range(3):
            readings.acquire()
        servers.replicas["ss-0"].script = lambda _: None if next(requests) else []
    assert taken(servers) == []


def test_asyncio_releases_the_locks_of_a_closed_client(servers: ScriptedServers) -> None:
    """In the same way."""

    async def run() -> None:
        async def work() -> None:
            async with client.lock("n", ttl=TTL_S) as held:
                begun.set()
                await held.lost.wait()
                assert taken(servers)

        begun = asyncio.Event()
        client = AsyncClient(servers.addresses, key=KEY)
        task = asyncio.create_task(work())
        await begun.wait()
        await client.close()
        await task

    asyncio.run(run())
    assert taken(servers) == []


@pytest.mark.parametrize(("is_daemon", "is_closed"), [(True, False), (True, True), (False, True)])
def test_a_program_that_is_terminated_releases_its_locks(
    servers: ScriptedServers, *, is_daemon: bool, is_closed: bool
) -> None:
    """Kubernetes and systemd send SIGTERM, and start the next instance soon."""
    program = TERMINATED.format(
        servers=servers.addresses, key=KEY, is_daemon=is_daemon, is_closed=is_closed
    )
    with subprocess.Popen([sys.executable, "-c", program], stdout=subprocess.PIPE) as running:
        assert running.stdout is not None and running.stdout.readline() == b"has it\n"
        running.terminate()
        assert running.wait() == 3
    assert taken(servers) == []


def test_a_forked_process_has_no_lock(servers: ScriptedServers) -> None:
    """Two processes would rely on it otherwise. Leaving the block there does not release it."""

    def refuses(held: Held) -> bool:
        try:
            held.check()
        except LockLost as error:
            return "parent process" in str(error) and held.lost.wait()
        return False

    with Client(servers.addresses, key=KEY) as client, client.lock("n", ttl=TTL_S) as held:
        child = os.fork()
        if child == 0:
            os._exit(0 if refuses(held) else 1)
        assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 0
        held.check()
        assert taken(servers)


async def test_a_refused_block_has_released_its_lock_when_it_gets_the_error(
    servers: ScriptedServers, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A block is refused while another one of its lock object has lost the lock, and still runs."""
    async with AsyncClient(servers.addresses, key=KEY) as client:
        lock = client.lock("n", ttl=TTL_S)
        monkeypatch.setattr(lock, "_begin", Mock(side_effect=LockHeld("still inside")))
        with pytest.raises(LockHeld, match="still inside"):
            await lock.acquire()
        assert not taken(servers)


def test_a_lock_object_is_freed_without_a_collection(servers: ScriptedServers) -> None:
    """It keeps its client alive."""
    with Client(servers.addresses, key=KEY) as client:
        lock = weakref.ref(client.lock("n"))
        assert lock() is None
