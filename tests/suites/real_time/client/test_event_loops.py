"""`AsyncClient` relies only on documented features of event loops."""

import asyncio
import os
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from subprocess import PIPE

import pytest

from raftudp import AsyncClient, ClientError, LocalCluster, NoAnswer, NotDone
from raftudp.client.connection import link
from raftudp.common.clock import monotonic_us
from tests.marks import thorough
from tests.suites.integration.replicas import TIMEOUT_S
from tests.suites.integration.scripted_servers import KEY, ScriptedServers

pytestmark = pytest.mark.every_python

NewLoop = Callable[[], asyncio.AbstractEventLoop]


@pytest.fixture(params=["asyncio", "uvloop"])
def new_loop(request: pytest.FixtureRequest) -> NewLoop:
    """Creates an event loop of each kind."""
    loops = pytest.importorskip(request.param)
    create: NewLoop = loops.new_event_loop
    return create


def test_a_client_writes_and_reads_on_each_loop(new_loop: NewLoop) -> None:
    """One call at a time, and many at once."""

    async def work(addresses: list[str]) -> None:
        async with AsyncClient(addresses, key=KEY, timeout=60) as client:
            await client.put("a", "1")
            await asyncio.gather(*[client.put(f"k{n}", str(n)) for n in range(50)])
            assert len(await client.list("k")) == 50
            assert await client.get("a") is not None

    with ScriptedServers() as servers, asyncio.Runner(loop_factory=new_loop) as runner:
        runner.run(work(servers.addresses))


def test_timeouts_hold_on_each_loop(new_loop: NewLoop, silent_server: str) -> None:
    """Every call ends in time, also if earlier calls had other timeouts."""

    async def work() -> None:
        async with AsyncClient(silent_server, key=KEY, timeout=0.2) as client:
            for _ in range(3):
                with pytest.raises(NotDone):
                    await client.put("a", "1")
            reads = [client.get("a", timeout=timeout) for timeout in (0.3, 0.05, 0.1)]
            for outcome in await asyncio.gather(*reads, return_exceptions=True):
                assert isinstance(outcome, NoAnswer)

    with asyncio.Runner(loop_factory=new_loop) as runner:
        runner.run(work())


def test_a_write_is_not_sent_after_its_timeout(
    new_loop: NewLoop, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The event loop was blocked between the call and the end of its iteration."""

    async def work(addresses: list[str]) -> None:
        async with AsyncClient(addresses, key=KEY, timeout=60) as client:
            await client.put("a", "1")
            monkeypatch.setattr(link, "monotonic_us", lambda: monotonic_us() + 200_000)
            with pytest.raises(NotDone):
                await client.put("late", "1", timeout=0.1)
            assert await client.get("late") is None

    with ScriptedServers() as servers, asyncio.Runner(loop_factory=new_loop) as runner:
        runner.run(work(servers.addresses))


def test_a_call_that_a_fork_copied_ends_in_the_child(new_loop: NewLoop) -> None:
    """With an error. The parent's call continues."""
    with ScriptedServers() as servers, asyncio.Runner(loop_factory=new_loop) as runner:

        async def begin() -> tuple[AsyncClient, asyncio.Task[object]]:
            client = AsyncClient(servers.addresses, key=KEY, timeout=60)
            call = asyncio.ensure_future(client.put("a", "1"))
            for _ in range(3):
                await asyncio.sleep(0)  # until it is sent
            return client, call

        for replica in servers.replicas.values():
            replica.is_up = False
        client, call = runner.run(begin())
        child = os.fork()
        if not child:
            signal.alarm(100)  # it does not outlive the test, whatever it does
            try:
                runner.get_loop().run_until_complete(call)
            except ClientError as error:
                os._exit(0 if "forked" in str(error) else 2)
            except BaseException:
                os._exit(3)
            os._exit(1)
        assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 0
        for replica in servers.replicas.values():
            replica.is_up = True
        runner.get_loop().run_until_complete(call)
        runner.run(client.close())


def test_a_forked_process_can_use_its_parents_client_and_loop(new_loop: NewLoop) -> None:
    """The parent's client still works, also after the child has closed its copy."""

    async def write_in_child(client: AsyncClient) -> None:
        await client.put("a", "child")
        client.begin_anew()
        await client.close()

    with ScriptedServers() as servers, asyncio.Runner(loop_factory=new_loop) as runner:

        async def connect() -> AsyncClient:
            return AsyncClient(servers.addresses, key=KEY, timeout=60)

        client = runner.run(connect())
        runner.run(client.put("a", "1"))
        child = os.fork()
        if not child:
            signal.alarm(100)  # it does not outlive the test, whatever it does
            try:
                runner.run(write_in_child(client))
            except BaseException:  # pytest must not go on in the child
                os._exit(1)
            os._exit(0)
        assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 0
        runner.run(client.put("a", "parent"))
        item = runner.run(client.get("a"))
        assert item is not None
        assert item.value == b"parent"
        runner.run(client.close())


@pytest.fixture
def local() -> Iterator[LocalCluster]:
    with LocalCluster(1) as cluster:
        yield cluster


EXITING = """
import asyncio, contextlib, signal, sys, {loops}
from raftudp import AsyncClient

async def job(_):
    await asyncio.to_thread(print, "runs", flush=True)

async def lead(held):
    await job(held)
    await asyncio.Event().wait()

async def lead_and_return(held):
    with contextlib.suppress(asyncio.CancelledError):
        await lead(held)

async def work(client):
    await client.queue("q/", str).put("1")
    await client.queue("q/", str).work(job)

async def main():
    async with AsyncClient({servers!r}, key_file={key_file!r}) as client:
        await {call}
    print("goes on")

signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
{loops}.run(main())
"""


@pytest.mark.parametrize(
    "call",
    [
        "work(client)",
        "client.run_as_leader('n', lead, ttl=600)",
        "client.run_as_leader('n', lead_and_return, ttl=600)",
    ],
)
@pytest.mark.parametrize("loops", ["uvloop", *thorough("asyncio")])
def test_the_programs_own_handler_of_sigterm_can_exit(
    local: LocalCluster, loops: str, call: str
) -> None:
    """The loop must then still be able to shut down its threads."""
    pytest.importorskip(loops)
    servers = list(local.addresses.values())
    code = EXITING.format(loops=loops, call=call, servers=servers, key_file=str(local.key_file))
    command = [sys.executable, "-c", code]

    with subprocess.Popen(command, stdout=PIPE, stderr=PIPE, text=True) as run:
        try:
            assert run.stdout is not None and run.stdout.readline() == "runs\n"
            run.terminate()
            assert (*run.communicate(timeout=TIMEOUT_S), run.returncode) == ("", "", 0)
        finally:
            run.kill()
