"""Mirrors of both clients, with scripted servers.

These servers never answer a quiet watch. So the tests make their changes in `on_change`, before the
mirror asks again.
"""

import asyncio
import subprocess
import sys
import threading
from collections.abc import Iterator
from queue import SimpleQueue

import pytest

from raftudp import AsyncClient, Client, InvalidRequest
from raftudp.client.watches import mirror as mirror_module
from raftudp.formats.wire.client_messages import RefusalReason, Watch
from tests.client.world import RECOVERED, once, refuses
from tests.suites.integration.scripted_servers import KEY, ScriptedServers

Contents = dict[bytes, bytes]
BEFORE = {b"a": b"1", b"b": b"2"}
AFTER = {b"b": b"3", b"c": b"4"}


@pytest.fixture
def client(servers: ScriptedServers) -> Iterator[Client]:
    with Client(servers.addresses, key=KEY, timeout=600) as running:
        running.transact(put=BEFORE)
        yield running


def test_a_mirror_is_a_mapping(client: Client) -> None:
    """Keys are text or bytes. The contents stay after its end."""
    with client.mirror() as mirror:
        pass
    assert "a" in mirror and b"b" in mirror and "c" not in mirror and 1 not in mirror
    assert (list(mirror.keys()), list(mirror.values())) == ([b"a", b"b"], [b"1", b"2"])
    assert (mirror["a"], mirror.get("c", b"default")) == (b"1", b"default")


@pytest.mark.parametrize("is_async", [False, True])
@pytest.mark.parametrize(
    ("trouble", "logged"),
    [
        ("callback", "`on_change` of a mirror failed"),
        ("refusal", "a mirror can't be updated"),
        ("lost changes", ""),
        ("recovery", ""),
    ],
)
def test_a_mirror_continues_after_trouble(
    servers: ScriptedServers,
    client: Client,
    monkeypatch: pytest.MonkeyPatch,
    caplog: pytest.LogCaptureFixture,
    trouble: str,
    logged: str,
    is_async: bool,
) -> None:
    """It also drops a key whose deletion it has missed."""
    monkeypatch.setattr(mirror_module, "RETRY_S", 0)
    seen: SimpleQueue[Contents] = SimpleQueue()

    def on_change(contents: Contents) -> None:
        seen.put(contents)
        if contents != BEFORE:
            return
        revision = client.transact(put=AFTER, delete=["a"]).revision
        refuse = once(refuses(RefusalReason.FORBIDDEN, Watch))
        for replica in servers.replicas.values():
            if trouble == "refusal":
                replica.script = refuse
            elif trouble == "lost changes":
                replica.knows_after = revision
            elif trouble == "recovery":
                replica.cluster = RECOVERED
        if trouble == "callback":
            raise ZeroDivisionError

    async def follow() -> None:
        own = AsyncClient(servers.addresses, key=KEY, timeout=600)
        async with own, own.mirror(on_change=on_change) as mirror:
            assert [await asyncio.to_thread(seen.get, timeout=50) for _ in "12"] == [BEFORE, AFTER]
            assert mirror == AFTER

    if is_async:
        asyncio.run(follow())
    else:
        with client.mirror(on_change=on_change) as mirror:
            assert [seen.get(), seen.get()] == [BEFORE, AFTER]
            assert mirror == AFTER
    assert logged in caplog.text


def test_a_mirror_ends_with_its_client(client: Client, caplog: pytest.LogCaptureFixture) -> None:
    """Its thread ends without a warning, and the contents stay."""
    before = set(threading.enumerate())
    mirror = client.mirror()
    (thread,) = (one for one in set(threading.enumerate()) - before if one.name == "raftudp mirror")
    client.close()
    thread.join()
    assert mirror == BEFORE and "mirror" not in caplog.text


@pytest.mark.usefixtures("client")
async def test_so_does_a_mirror_for_asyncio(servers: ScriptedServers) -> None:
    """Its task ends without an error."""
    async with AsyncClient(servers.addresses, key=KEY, timeout=600) as client:
        mirror = await client.mirror()
        tasks = asyncio.all_tasks() - {asyncio.current_task()}
    assert await asyncio.gather(*tasks) == [None]
    assert mirror == BEFORE


@pytest.mark.parametrize(
    ("on_change", "text"),
    [("print", "on_change is a function, not 'print'"), (asyncio.sleep, "needs `AsyncClient")],
)
def test_a_function_that_would_never_run_is_refused(
    client: Client, on_change: object, text: str
) -> None:
    """Otherwise the program would miss all changes without a sign."""
    with pytest.raises(InvalidRequest, match=text):
        client.mirror(on_change=on_change)


@pytest.mark.usefixtures("client")
async def test_a_mirror_for_asyncio_can_be_used_twice(servers: ScriptedServers) -> None:
    """The second block begins with the present contents, and ends too."""
    async with AsyncClient(servers.addresses, key=KEY, timeout=600) as client:
        async with client.mirror() as mirror:
            assert mirror == BEFORE
        await client.transact(put=AFTER, delete=["a"])
        async with mirror:
            assert mirror == AFTER
            await asyncio.sleep(0)


def test_a_blocking_program_watches_without_asyncio(silent_server: str) -> None:
    """Its import would take longer than that of the client."""
    program = """
import sys
from raftudp import Client, Mirror, Watch
with Client(sys.argv[1], timeout=0.1) as client, client.watch(), client.mirror(wait=False):
    assert "asyncio" not in sys.modules
"""
    subprocess.run([sys.executable, "-c", program, silent_server], check=True)
