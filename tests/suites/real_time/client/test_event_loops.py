"""`AsyncClient` relies only on documented features of event loops."""

from __future__ import annotations

import asyncio
import os
import signal
from collections.abc import Callable

import pytest

from raftudp import AsyncClient, ClientError, NoAnswer, NotDone
from raftudp.client.connection import link
from raftudp.common.clock import monotonic_us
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
