"""One keeper runs the locks, leases and present keys of a client."""

from __future__ import annotations

import asyncio
import subprocess
import sys
from contextlib import AsyncExitStack, ExitStack

import pytest

from raftudp import Client, LockLost, NotDone
from raftudp.store.commands import RenewTtl
from tests.client.test_hanging_calls import thread_paused
from tests.client.test_kept_leases import TTL_S, Holder, with_holder
from tests.gateway.memory_store import Pause
from tests.integration.scripted_servers import KEY, ScriptedServers

pytestmark = pytest.mark.timeout(120)
BLOCKING = """
import sys
from raftudp import Client, Held, Lease, Lock
with Client({servers!r}, key={key!r}, timeout=60) as client:
    client.lease()
    with client.lock("n", ttl=600), client.present("k", "v"):
        client.run_as_leader("m", lambda held: None)
assert "asyncio" not in sys.modules
"""


def test_a_blocking_program_loads_no_asyncio(servers: ScriptedServers) -> None:
    """It would slow down the start."""
    code = BLOCKING.format(servers=servers.addresses, key=KEY)
    subprocess.run([sys.executable, "-c", code], check=True)


def test_many_blocks_share_a_thread(servers: ScriptedServers) -> None:
    """Locks and present keys too."""
    with Client(servers.addresses, key=KEY, timeout=60) as client, ExitStack() as blocks:
        threads = len(sys._current_frames())
        for number in range(10):
            blocks.enter_context(client.lock(f"n{number}", ttl=TTL_S))
            blocks.enter_context(client.present(f"k{number}", "", ttl=TTL_S))
        assert len(sys._current_frames()) <= threads + 1


@with_holder
async def test_a_hanging_renewal_delays_no_other(client: Holder) -> None:
    """Its own lock is lost by the clock."""
    async with AsyncExitStack() as blocks:
        stuck = await (lock := client.lock("stuck", ttl=TTL_S)).__aenter__()
        held = await blocks.enter_async_context(client.lock("other", ttl=TTL_S))
        lease = await blocks.enter_async_context(client.lease(TTL_S))
        client.before = Pause(lambda one: isinstance(one, RenewTtl) and b"stuck" in one.key)
        for _ in range(3):
            assert not stuck.lost.is_set()
            await client.pass_time(TTL_S // 3)
            assert held.left_s == lease.left_s == TTL_S
        assert stuck.lost.is_set()
        with pytest.raises(LockLost):
            await lock.__aexit__(None, None)


@with_holder
async def test_the_keeper_starts_again_after_all_tasks_were_cancelled(client: Holder) -> None:
    """Some programs cancel them, and then take a lock to clean up."""
    async with client.lease(TTL_S):
        for task in asyncio.all_tasks() - {asyncio.current_task()}:
            task.cancel()
        async with client.lock("n", ttl=TTL_S) as held:
            await client.pass_time(TTL_S // 3)
            assert held.left_s == TTL_S


def test_an_attempt_ends_while_the_thread_of_the_session_stands_still(
    servers: ScriptedServers, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The keeper gets no answer then."""
    with (
        Client(servers.addresses, key=KEY) as client,
        thread_paused(monkeypatch),
        pytest.raises(NotDone, match="did not answer"),
    ):
        client.lock("n", timeout=0.05).__enter__()


def test_a_leader_raises_the_error_of_its_function(servers: ScriptedServers) -> None:
    """Also StopIteration, which can't pass through a coroutine."""
    with Client(servers.addresses, key=KEY, timeout=60) as client:
        with pytest.raises(StopIteration):
            client.run_as_leader("n", lambda _: next(iter(())), ttl=TTL_S)
        assert client.holder("n") is None
