"""`run_as_leader` and `present` in programs that are stopped, restarted, or block their loop."""

import asyncio
import signal
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from raftudp import AsyncClient, AsyncHeld, Client, LockLost
from raftudp.client.locks import leader_loop
from raftudp.client.locks.held_lock import progress_of
from tests.marks import thorough
from tests.suites.integration.replicas import TIMEOUT_S
from tests.suites.integration.scripted_servers import KEY, ScriptedServers

PROGRAM = """
import asyncio, contextlib, os, signal, threading
from raftudp import AsyncClient, Client, LockLost
from raftudp.client.locks import async_leader, termination

def kill(*_):  # as the handlers of coverage and ddtrace do
    print("handler", flush=True)
    signal.signal(signal.SIGTERM, signal.SIG_DFL)
    os.kill(os.getpid(), signal.SIGTERM)

def tell(*_):
    print("handler", flush=True)
    told.append(True)

def work(held):
    print("leads", flush=True)
    while not held.lost.wait(0.01):
        pass
    try:
        held.check()
    except LockLost:
        print("stopped", flush=True)

def wait_for_handler(held):
    termination.EARLIER_HANDLER_S = 0.05
    print("leads", flush=True)
    while not told:
        threading.Event().wait(0.01)
    print("stopped", flush=True)

async def work_async(held):
    print("leads", flush=True)
    try:
        while True:
            await asyncio.sleep(0.01)
    finally:
        print("stopped", flush=True)

async def wait_for_handler_async(held):
    async_leader.EARLIER_HANDLER_S = 0.05
    print("leads", flush=True)
    while not told:
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.sleep(0.01)
    print("stopped", flush=True)

async def main():
    # This leaves the count of `cancelling()` at 1.
    asyncio.current_task().cancel()
    with contextlib.suppress(asyncio.CancelledError):
        await asyncio.sleep(0)

    async with AsyncClient({servers!r}, key={key!r}) as client:
        return await client.run_as_leader("n", {function}, ttl=600)

told = []
signal.signal(signal.SIGTERM, {handler})
if {function} in (work_async, wait_for_handler_async):
    print(asyncio.run(main()))
else:
    with Client({servers!r}, key={key!r}) as client:
        print(client.run_as_leader("n", {function}, ttl=600))
"""


@pytest.mark.parametrize(
    ("handler", "function", "status", "lines"),
    [
        ("kill", "work", -signal.SIGTERM, "stopped handler"),
        ("tell", "work_async", 0, "stopped handler None"),
        *thorough(
            ("kill", "work_async", -signal.SIGTERM, "stopped handler"),
            ("tell", "work", 0, "stopped handler None"),
            ("tell", "wait_for_handler", 0, "handler stopped None"),
            ("tell", "wait_for_handler_async", 0, "handler stopped None"),
            ("signal.SIG_DFL", "work", 0, "stopped"),
            ("signal.SIG_DFL", "work_async", 0, "stopped"),
        ),
    ],
)
def test_an_earlier_handler_of_sigterm_is_called_after_the_release(
    servers: ScriptedServers, handler: str, function: str, status: int, lines: str
) -> None:
    """It is called once. A function that waits for the handler does not wait for ever."""
    code = PROGRAM.format(servers=servers.addresses, key=KEY, handler=handler, function=function)
    with subprocess.Popen([sys.executable, "-c", code], stdout=subprocess.PIPE, text=True) as run:
        try:
            assert run.stdout is not None and run.stdout.readline() == "leads\n"
            run.terminate()
            assert (run.stdout.read().split(), run.wait()) == (lines.split(), status)
        finally:
            run.kill()  # otherwise a program that hangs would outlast the test's timeout
    with Client(servers.addresses, key=KEY) as client:
        assert client.holder("n") is None


REPLACED = """
import logging, sys
from raftudp import Client

def work(held):
    client.transact(delete=list(held.condition))
    rival.lock("n", ttl=600).acquire()
    held.lost.wait()

logging.basicConfig(stream=sys.stdout)
with Client({servers!r}, key={key!r}) as client, Client({servers!r}, key={key!r}) as rival:
    client.run_as_leader("n", work, ttl=3)
    print("goes on")
"""


@pytest.mark.thorough
def test_sigterm_ends_a_worker_that_waits_for_its_lock_again(servers: ScriptedServers) -> None:
    code = REPLACED.format(servers=servers.addresses, key=KEY)

    with subprocess.Popen([sys.executable, "-c", code], stdout=subprocess.PIPE, text=True) as run:
        try:
            assert any("waiting for it again" in line for line in run.stdout)
            run.terminate()
            assert run.wait(TIMEOUT_S) == 0
        finally:
            run.kill()

        assert "goes on" not in run.stdout.read()


@pytest.mark.parametrize(
    ("error", "is_lost"), [(ValueError, True), (asyncio.CancelledError, False)]
)
async def test_the_error_of_an_async_function_reaches_the_caller(
    servers: ScriptedServers, error: type[BaseException], is_lost: bool
) -> None:
    """Only the cancellation that a loss of the lock has caused is no error."""
    runs = []

    async def work(held: AsyncHeld) -> None:
        runs.append(held.token)
        if len(runs) > 1:
            return

        if is_lost:
            held.lost.set()
        raise error

    async with AsyncClient(servers.addresses, key=KEY) as client:
        with pytest.raises(error):
            await client.run_as_leader("n", work, ttl=600)


@pytest.mark.thorough
def test_a_function_that_blocks_its_event_loop_is_not_repeated_for_ever(
    servers: ScriptedServers, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """Each warning names the cause, and so does the error at the end."""
    monkeypatch.setattr(leader_loop, "BLOCKED_RUNS_MAXIMUM", 2)

    async def block(held: AsyncHeld) -> None:
        while held.left_s:
            threading.Event().wait(0.05)

    async def run() -> None:
        async with AsyncClient(servers.addresses, key=KEY) as client:
            await client.run_as_leader("n", block, ttl=1)

    with pytest.raises(LockLost, match=r"2 times in a row.*event loop was blocked.*to_thread"):
        asyncio.run(run())
    assert "the event loop was blocked" in caplog.text


@pytest.mark.thorough
def test_a_pause_after_a_long_run_does_not_end_the_worker(
    servers: ScriptedServers, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A suspended machine looks like a blocked loop, but the function is healthy."""
    monkeypatch.setattr(leader_loop, "BLOCKED_RUNS_MAXIMUM", 1)
    monkeypatch.setattr(leader_loop, "STEADY_RUN_US", 1)
    has_paused = False

    async def work(held: AsyncHeld) -> str:
        nonlocal has_paused
        first_end_us = progress_of(held).until_us
        while not has_paused and progress_of(held).until_us == first_end_us:
            await asyncio.sleep(0.05)
        while not has_paused and held.left_s:
            threading.Event().wait(0.05)
        has_paused = True
        return "done"

    async def run() -> str | None:
        async with AsyncClient(servers.addresses, key=KEY) as client:
            return await client.run_as_leader("n", work, ttl=3)

    assert asyncio.run(run()) == "done"


def test_a_process_that_ends_keeps_the_key_of_its_successor(servers: ScriptedServers) -> None:
    """Both are present with the same key and value, as in a restart with overlap."""
    with Client(servers.addresses, key=KEY) as old, Client(servers.addresses, key=KEY) as new:
        ending = old.present("workers/7", "10.0.0.7", ttl=600)
        ending.__enter__()
        with new.present("workers/7", "10.0.0.7", ttl=600):
            ending.__exit__(None, None, None)
            assert new.get("workers/7")
        assert new.get("workers/7") is None


def test_a_cancelled_worker_keeps_its_lock_until_it_has_stopped(servers: ScriptedServers) -> None:
    """Also if it is cancelled again meanwhile. Otherwise two workers could run at once."""
    leads = asyncio.Event()
    stops = asyncio.Event()
    may_end = asyncio.Event()

    async def work(_held: AsyncHeld) -> None:
        leads.set()
        try:
            await asyncio.Future()
        finally:
            stops.set()
            await may_end.wait()

    async def run() -> None:
        async with AsyncClient(servers.addresses, key=KEY) as client:
            task = asyncio.create_task(client.run_as_leader("n", work, ttl=600, owner="me"))
            for event in (leads, stops):
                await event.wait()
                task.cancel()
            for _ in range(3):
                assert (await client.holder("n")).owner == "me"
            may_end.set()
            with pytest.raises(asyncio.CancelledError):
                await task
            assert await client.holder("n") is None

    asyncio.run(run())


def test_a_worker_for_asyncio_can_run_in_another_thread(servers: ScriptedServers) -> None:
    """Only the main thread may handle signals, so it does without."""

    async def work(_held: AsyncHeld) -> object:
        return signal.getsignal(signal.SIGTERM)

    async def run() -> object:
        async with AsyncClient(servers.addresses, key=KEY) as client:
            return await client.run_as_leader("n", work, ttl=600)

    with ThreadPoolExecutor() as pool:
        assert pool.submit(asyncio.run, run()).result() is signal.getsignal(signal.SIGTERM)


FORKING = """
import os, signal
from raftudp import Client

def work(held):
    if not (child := os.fork()):
        signal.raise_signal(signal.SIGTERM)
        os._exit(0)
    print(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]), held.lost.is_set())

with Client({servers!r}, key={key!r}) as client:
    client.run_as_leader("n", work, ttl=600)
"""


def test_sigterm_ends_a_child_of_a_worker_as_usual(servers: ScriptedServers) -> None:
    """`multiprocessing` stops its processes in this way. The worker keeps its lock."""
    code = FORKING.format(servers=servers.addresses, key=KEY)
    printed = subprocess.check_output([sys.executable, "-c", code], text=True)
    assert printed == f"{-signal.SIGTERM} False\n"


RETURNING_CHILD = """
import os, signal
from raftudp import Client, LockLost

def work(held):
    if child := os.fork():
        print(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]))
    else:
        signal.alarm(20)

with Client({servers!r}, key={key!r}) as client:
    try:
        client.run_as_leader("n", work, ttl=600)
    except LockLost:
        os._exit(3)
"""


@pytest.mark.thorough
def test_a_child_that_returns_from_the_function_does_not_wait_for_the_lock(
    servers: ScriptedServers,
) -> None:
    """Its parent holds the lock, and may be waiting for the child."""
    code = RETURNING_CHILD.format(servers=servers.addresses, key=KEY)

    printed = subprocess.check_output([sys.executable, "-c", code], text=True)

    assert printed == "3\n"
