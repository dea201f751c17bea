"""What `lock`, `present` and the leases return: as decorators, with Ctrl-C, without a variable."""

import asyncio
import gc
import sys
import threading
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import contextmanager, suppress
from functools import wraps
from itertools import count
from typing import Any

import pytest

from raftudp import AsyncClient, Client, ClientError, InvalidRequest, LockHeld
from tests.suites.integration.replicas import LONG_S, TIMEOUT_S, RealCluster, wait_until
from tests.suites.real_time.client.interruptions import FIRST_STEP_OF_EXIT, interrupt_at

BLOCKS: dict[str, Callable[[Any], Any]] = {
    "lock": lambda client: client.lock("n", ttl=LONG_S),
    "present": lambda client: client.present("k", "", ttl=LONG_S),
    "lease": lambda client: client.lease(LONG_S),
}


def is_kept(client: Client) -> bool:
    return bool(client.holder("n") or client.get("k") or client.leases())


@contextmanager
def dropping_client() -> Iterator[None]:
    """Wait until it is freed. Its keeper may have the last reference."""
    with pytest.warns(ResourceWarning, match="never closed") as warned:  # noqa: PT031 (block)
        yield
        wait_until(lambda: warned.list)


@pytest.fixture
def without_collector() -> Iterator[None]:
    gc.disable()
    yield
    gc.enable()


@pytest.mark.parametrize("name", ["present", "lease"])
def test_each_call_of_a_decorated_function_has_a_block(client: Client, name: str) -> None:
    """It ends with the call."""
    work = BLOCKS[name](client)(is_kept)
    for _ in range(3):
        assert work(client) and not is_kept(client)


def test_decorated_calls_can_overlap(client: Client) -> None:
    """Each has a lease of its own, or renews the existing one."""
    existing = client.grant_lease(LONG_S)

    @client.keep_lease_alive(existing)
    @client.lease(LONG_S)
    def leases(depth: int) -> int:
        return leases(depth - 1) if depth else len(client.leases())

    assert (leases(0), leases(2)) == (2, 4)
    client.revoke_lease(existing)


def test_decorators_work_with_asyncio(real: RealCluster, client: Client) -> None:
    """Wrong arguments are refused where the function is defined."""

    async def main() -> None:
        async with AsyncClient(real.servers, key_file=real.key_file) as own:

            @own.keep_lease_alive(existing)
            @own.lease(LONG_S)
            @own.present("k", "", ttl=LONG_S)
            async def work() -> tuple[int, int]:
                return len(await own.leases()), len(await own.list())

            assert [await work() for _ in range(3)] == [(3, 1)] * 3
            for one in (own, client):
                with pytest.raises(InvalidRequest):
                    one.lease(0)

    existing = client.grant_lease(LONG_S)
    asyncio.run(main())
    client.revoke_lease(existing)


def test_an_object_is_for_one_block(client: Client) -> None:
    """A second one is refused, and does not end the first."""
    block = client.lease(LONG_S)
    with block as lease:
        with pytest.raises(ClientError, match="for each block"), block:
            pass
        assert client.leases() == [lease.id]


@pytest.mark.parametrize("name", BLOCKS)
def test_a_dropped_client_ends_with_its_block(
    real: RealCluster, client: Client, name: str, without_collector: None
) -> None:
    """Not before, and not only at the next collection of cycles."""
    threads = set(threading.enumerate())
    with dropping_client(), BLOCKS[name](real.client(timeout=TIMEOUT_S)):
        assert is_kept(client)
    assert not is_kept(client)
    wait_until(lambda: set(threading.enumerate()) <= threads)


def test_a_dropped_client_ends_after_a_refused_lock(
    real: RealCluster, client: Client, without_collector: None
) -> None:
    """The error and its traceback must not form a cycle with it."""
    with (
        client.lock("n", ttl=LONG_S),
        dropping_client(),
        suppress(LockHeld),
        real.client(timeout=TIMEOUT_S).lock("n", wait=False),
    ):
        pytest.fail("the lock is taken")


@pytest.mark.parametrize("name", BLOCKS)
def test_ctrl_c_at_any_step_of_the_end(client: Client, name: str, without_collector: None) -> None:
    """Also while the traceback is kept, as at Python's prompt."""
    for step in count(FIRST_STEP_OF_EXIT):
        try:
            with BLOCKS[name](client):
                interrupt_at(step)
            sys.setprofile(None)
            break
        except KeyboardInterrupt:
            wait_until(lambda: not is_kept(client))
    assert step > 5


@pytest.mark.parametrize("name", BLOCKS)
def test_only_exit_ends_a_block(client: Client, name: str) -> None:
    """A dropped reference to `__exit__` does not."""
    blocks = BLOCKS[name](client), client.lock("other", ttl=LONG_S)
    for block in blocks:
        leave = getattr(block, "__exit__", None)
        block.__enter__()
    leave(None, None, None)
    assert is_kept(client)
    blocks[0].__exit__(None, None, None)


def test_a_dropped_block_goes_on(real: RealCluster) -> None:
    with real.client(timeout=TIMEOUT_S) as own:
        lease = own.lease(LONG_S).__enter__()
        gc.collect()
        assert own.leases() == [lease.id]


@pytest.mark.parametrize("name", ["present", "lease"])
def test_a_decorator_covers_a_generator(client: Client, name: str) -> None:
    @BLOCKS[name](client)
    def work() -> Iterator[bool]:
        yield is_kept(client)
        yield is_kept(client)

    assert list(work()) == [True, True] and not is_kept(client)


@pytest.mark.parametrize("kind", [Client, AsyncClient])
def test_a_decorator_covers_an_async_def(real: RealCluster, client: Client, kind: type) -> None:
    own = kind(real.servers, key_file=real.key_file, timeout=TIMEOUT_S)
    seen = []

    @own.present("k", "", ttl=LONG_S)
    async def work() -> bool:
        return is_kept(client)

    @own.present("k", "", ttl=LONG_S)
    async def generate() -> AsyncIterator[object]:
        try:
            yield (yield is_kept(client))
        except KeyError:
            yield "caught"
        finally:
            seen.append(is_kept(client))

    async def main() -> None:
        assert await work() and [one async for one in generate()] == [True, None]
        steps = generate()
        assert await anext(steps) and await steps.asend(7) == 7
        assert await steps.athrow(KeyError()) == "caught"
        await steps.aclose()
        assert seen == [True, True] and not is_kept(client)
        if closing := own.close():
            await closing

    asyncio.run(main())


def test_a_decorator_refuses_what_it_cannot_cover(client: Client) -> None:
    def generate() -> Iterator[None]:
        yield

    def hidden(function: Callable[..., object]) -> Callable[..., object]:
        @wraps(function)
        def call() -> object:
            return function()

        return call

    present = client.present("k", "", ttl=LONG_S)
    for function in (hidden(asyncio.Event().wait), hidden(generate), contextmanager(generate)):
        with pytest.raises(InvalidRequest, match="whole run"):
            present(function)()


@pytest.mark.parametrize("name", ["present", "lease"])
def test_a_plain_function_may_return_a_generator(client: Client, name: str) -> None:
    """Or a coroutine. The block covers the call."""

    def generate(*values: object) -> Iterator[object]:
        yield from values

    block = BLOCKS[name](client)
    assert list(block(lambda: generate(is_kept(client)))()) == [True]
    assert asyncio.run(block(lambda: asyncio.sleep(0, is_kept(client)))())
    assert not is_kept(client)


def test_a_collected_generator_has_its_lock_to_the_end(
    client: Client, without_collector: None
) -> None:
    """The collector clears weak references before it closes the generator."""

    def work(_cycle: object) -> Iterator[None]:
        with client.lock("n", ttl=LONG_S):
            try:
                yield
            finally:
                seen.append(is_kept(client))

    seen: list[bool] = []
    cycle: list[Iterator[None]] = []
    cycle.append(work(cycle))
    next(cycle[0])
    del cycle
    gc.collect()
    assert seen == [True] and not is_kept(client)
