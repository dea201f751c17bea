"""One keeper runs the locks, leases and present keys of a client."""

import asyncio
import logging
import subprocess
import sys
import threading
from collections.abc import Callable
from contextlib import AsyncExitStack, ExitStack, suppress
from functools import partial
from queue import SimpleQueue

import pytest

from raftudp import Client, LockLost, NotDone
from raftudp.client.client_base import state_of
from raftudp.client.keys.presence import PresenceJob
from raftudp.client.locks import held_lock
from raftudp.client.locks.held_lock import progress_of
from raftudp.client.locks.thread_keeper import LostEvent
from raftudp.client.requests import ReadChanges, Release
from raftudp.core.store.commands import PutWithTtl, RenewTtl
from tests.in_memory_async_client import Pause
from tests.suites.integration.replicas import wait_until
from tests.suites.integration.scripted_servers import KEY, ScriptedServers
from tests.suites.real_time.client.interruptions import (
    FIRST_STEP_OF_EXIT,
    interrupt_at,
    thread_paused,
)
from tests.suites.real_time.client.lease_holder import TTL_S, Holder, with_holder

PATIENCE_S = 10
"""The time after which a thread that was not woken counts as hanging."""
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
        assert len(sys._current_frames()) <= threads


def record_requests(client: Holder) -> list[type]:
    async def record(operation: object) -> None:
        kinds.append(type(operation))

    kinds: list[type] = []
    client.before = record
    return kinds


@with_holder
async def test_a_free_lock_takes_two_requests(client: Holder) -> None:
    """Also if the client has just released it."""
    requests = record_requests(client)
    for name in "aab":
        async with client.lock(name, ttl=TTL_S):
            pass
    assert requests == [PutWithTtl, Release] * 3


@with_holder
async def test_a_refused_try_waits_for_no_release(client: Holder) -> None:
    """Its job has ended already, so only a timer could end such a wait."""
    async with Holder(client.replicas) as other, other.lock("n", ttl=TTL_S):
        attempt = asyncio.create_task(client.lock("n", ttl=TTL_S).acquire(timeout=0))
        await client.pass_time(0)

        assert attempt.done()
        assert not attempt.result()


@with_holder
async def test_a_transaction_that_deletes_a_lock_has_the_usual_result(client: Holder) -> None:
    result = await client.transact(delete=["raftudp/lock/n"])
    assert repr(result).startswith("Transacted(done=True,")


@with_holder
async def test_a_contended_lock_takes_three_requests(client: Holder) -> None:
    """The clients take turns. The clock of the leader stands still, so none waits for a timer."""

    async def loop(one: Holder) -> None:
        for _ in range(3):
            async with one.lock("n", ttl=TTL_S) as held:
                holders[held.token] = one
                await one.pass_time(0)

    holders: dict[int, Holder] = {}
    async with Holder(client.replicas) as other:
        requests = record_requests(client)
        _ = record_requests(other)
        await asyncio.gather(loop(client), loop(other))
    assert [holders[token] for token in sorted(holders)] == [client, other] * 3
    assert requests == [PutWithTtl, Release, *[ReadChanges, PutWithTtl, Release] * 2]


@with_holder
async def test_a_hanging_renewal_delays_no_other(client: Holder) -> None:
    """Its own lock is lost by the clock."""
    async with AsyncExitStack() as blocks:
        lock = client.lock("stuck", ttl=TTL_S)
        stuck = await lock.__aenter__()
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


def test_a_log_handler_can_take_a_lock(
    servers: ScriptedServers, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The warning of `present` is not logged in the keeper, which would wait for itself."""
    messages: SimpleQueue[str] = SimpleQueue()

    class Handler(logging.Handler):
        def handle(self, record: logging.LogRecord) -> bool:
            with client.lock("log", ttl=TTL_S):
                message = record.getMessage()
            messages.put(message)
            return True

    def fail(_job: PresenceJob) -> None:
        raise NotDone("no leader")

    monkeypatch.setattr(PresenceJob, "_renew", fail)
    monkeypatch.setattr(logging.getLogger(PresenceJob.__module__), "handlers", [Handler()])
    with Client(servers.addresses, key=KEY, timeout=60) as client, client.present("k", "", ttl=1):
        assert messages.get() == "the key b'k' can't be renewed: no leader"


def test_a_block_can_end_in_the_keeper(
    servers: ScriptedServers, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The garbage collector ends the block of a dropped generator in any thread."""
    monkeypatch.setattr(held_lock, "RELEASE_TIMEOUT_S", TTL_S)
    with Client(servers.addresses, key=KEY, timeout=60) as client:
        block = ExitStack()
        block.enter_context(client.lock("n", ttl=TTL_S))
        state_of(client).keeper._post(block.close)
        wait_until(lambda: client.holder("n") is None)


def test_an_interrupted_wait_for_a_loss_does_not_block_the_keeper() -> None:
    """Ctrl-C can leave a `threading.Event` locked, and the keeper sets it."""
    for step in range(40):
        lost = LostEvent(lambda: TTL_S)
        with suppress(KeyboardInterrupt):
            interrupt_at(step)
            lost.wait(0.001)
            sys.setprofile(None)
        waiter = threading.Thread(target=lost.wait, daemon=True)
        waiter.start()
        lost.set()
        waiter.join()


def test_the_end_of_a_block_wakes_a_thread_that_waits_for_the_loss(
    servers: ScriptedServers,
) -> None:
    """Otherwise the thread would sleep until the time to live is over."""
    with Client(servers.addresses, key=KEY, timeout=60) as client:
        with client.lock("n", ttl=TTL_S) as held:
            waiter = threading.Thread(target=held.lost.wait, daemon=True)
            waiter.start()
            wait_until(lambda: held.lost._waiters)

        waiter.join(PATIENCE_S)
        assert not waiter.is_alive()


@with_holder
async def test_the_end_of_a_block_wakes_a_task_that_waits_for_the_loss(client: Holder) -> None:
    for block in (client.lock("n", ttl=TTL_S), client.lease(TTL_S)):
        async with block as held:
            waiter = asyncio.create_task(held.lost.wait())
            await client.pass_time(0)
            assert not waiter.done()

        await client.pass_time(0)
        assert waiter.done(), block


def be_present(client: Client, work: Callable[[], None]) -> None:
    with client.present("k", "", ttl=TTL_S):
        work()


def lead(client: Client, work: Callable[[], None]) -> None:
    client.run_as_leader("n", lambda _: work(), ttl=TTL_S)


@pytest.mark.filterwarnings("ignore:coroutine .* was never awaited")
@pytest.mark.parametrize(("run", "first"), [(be_present, FIRST_STEP_OF_EXIT), (lead, 0)])
def test_ctrl_c_at_the_end_leaves_nothing(
    servers: ScriptedServers, run: Callable[[Client, Callable[[], None]], None], first: int
) -> None:
    """Otherwise it would be renewed for as long as the client lives."""
    with Client(servers.addresses, key=KEY, timeout=60) as client:
        for step in range(first, 20):
            with suppress(KeyboardInterrupt):
                run(client, partial(interrupt_at, step))
                sys.setprofile(None)
            wait_until(lambda: client.get("k") is None and client.holder("n") is None)


@with_holder
async def test_a_late_answer_does_not_bring_a_lost_lock_back(client: Holder) -> None:
    """`run_as_leader` would take a function that has stopped for one that has finished."""

    async def stand_still(operation: object) -> None:
        if isinstance(operation, RenewTtl) and not seen:
            client.now_us = progress_of(held).until_us
            seen.append(held.lost.is_set())

    seen: list[bool] = []
    with suppress(LockLost):
        async with client.lock("n", ttl=TTL_S) as held:
            client.before = stand_still
            await client.pass_time(TTL_S // 3)
            seen.append(held.lost.is_set())
    assert seen == [True, True]


@with_holder
async def test_renewals_go_on_after_all_other_tasks_were_cancelled(client: Holder) -> None:
    """A program that shuts down in this way still needs its lock to clean up."""
    async with client.lock("n", ttl=TTL_S) as held:
        for task in asyncio.all_tasks() - {asyncio.current_task()}:
            task.cancel()
        for _ in range(4):
            await client.pass_time(TTL_S // 3)
            assert held.left_s == TTL_S
