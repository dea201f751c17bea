"""`increment` as a command and as a loop, and `update` under contention, with a real replica."""

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor
from itertools import count
from typing import Any

import pytest

from raftudp import AsyncClient, Client, InvalidRequest, InvalidValue, LeaseNotFound, NotDone
from raftudp.client.client_base import state_of
from tests.suites.integration.replicas import TIMEOUT_S, RealCluster, wait_until

pytestmark = pytest.mark.every_python


@pytest.fixture(params=["command", "loop"])
def counter(request: Any, client: Any) -> Any:
    """Either client. With its own `get`, it can't use the command."""
    if request.param == "loop":
        client.get = client.get
    return client


@pytest.fixture
def new_client(real: RealCluster, other: Client) -> AsyncClient:
    return AsyncClient(real.servers, key_file=real.key_file, timeout=10 * TIMEOUT_S)


def test_a_counter_takes_any_integer(counter: Any, other: Client, done: Any) -> None:
    assert [done(counter.increment("n", by)) for by in (1, 5, -7)] == [1, 6, -1]
    most = 10**18 - 1
    for value in (b"007", b"-0", b" 5\n", b"%d" % most, b"%d" % -most, b"8" * 4_000):
        for by in (1, -1, most, -(2**64)):
            other.put("n", value)
            assert done(counter.increment("n", by)) == int(value) + by == int(other.get("n").value)
    for value in (b"many", b"", b"+1", b"1_0", b"1.0", b"-", "٣".encode(), b"1" * 4_001):
        revision = other.put("n", value).revision
        with pytest.raises(InvalidValue, match="'n'"):
            done(counter.increment("n"))
        assert other.get("n").revision == revision
    for key, options in (("m", {"by": 0.5}), ("m", {"ttl": 0}), ("", {}), ("raftudp/m", {})):
        with pytest.raises(InvalidRequest):
            done(counter.increment(key, **options))


def test_ttl_applies_to_a_key_without_expiry(counter: Any, other: Client, done: Any) -> None:
    other.put("timed", "1", ttl=600)
    lease = other.grant_lease(600).id
    other.put("leased", "1", lease=lease)
    for key in ("timed", "leased"):
        assert done(counter.increment(key, ttl=1)) == 2
    assert done(counter.increment("leased")) == 3
    assert other.lifetime("timed") > 300 and other.get("leased").lease == lease

    other.put("reset", "0")
    other.put("huge", "9" * 30)
    assert done(counter.increment("refunded", -1)) == -1 and other.lifetime("refunded") is None
    for key in ("new", "reset", "huge", "refunded"):
        done(counter.increment(key, ttl=600))
        assert 300 < other.lifetime(key) < 610


def test_a_key_with_its_own_time_needs_ttl(counter: Any, other: Client, done: Any) -> None:
    other.compare_and_set("put", None, "0", ttl=600)
    other.put("huge", "9" * 30, ttl=600)
    other.increment("window", ttl=600)
    before = other.list()

    for key in ("put", "huge", "window"):
        with pytest.raises(InvalidRequest, match=f"'{key}' has a time to live.*Add `ttl="):
            done(counter.increment(key))
    assert other.list() == before

    other.put("put", "0")
    assert done(counter.increment("put")) == 1 and other.lifetime("put") is None


def test_a_window_does_not_become_a_lease(counter: Any, other: Client, done: Any) -> None:
    other.increment("n", ttl=600)
    assert done(counter.increment("n", 10**20, ttl=9_000)) == 10**20 + 1
    assert other.lifetime("n") < 610 and not other.leases()


def test_the_lease_of_a_counter_leads_to_lifetime(other: Client) -> None:
    other.increment("n", ttl=600)
    with pytest.raises(LeaseNotFound, match="lifetime"):
        other.lease_info(other.get("n").lease)


def test_a_busy_counter_expires(counter: Any, other: Client, done: Any) -> None:
    other.put("timed", "1", ttl=1)
    other.compare_and_set("plain", None, "1", ttl=1)
    done(counter.increment("new", ttl=1))
    busy = {"timed": 60, "plain": 60, "new": 60}

    def have_expired() -> bool:
        for key, ttl in list(busy.items()):
            if done(counter.increment(key, ttl=ttl)) == 1:
                del busy[key]
        return not busy

    wait_until(have_expired)


def test_a_subclass_sees_the_values_of_a_counter(real: RealCluster, other: Client) -> None:
    class Prefixed(Client):
        def get(self, key: Any, **options: Any) -> Any:
            return super().get(f"own/{key}", **options)

        def compare_and_set(self, key: Any, *values: Any, **options: Any) -> Any:
            return super().compare_and_set(f"own/{key}", *values, **options)

    with Prefixed(real.servers, key_file=real.key_file, timeout=TIMEOUT_S) as client:
        assert [client.increment("n", ttl=600) for _ in range(2)] == [1, 2]
    assert [item[:2] for item in other.list()] == [(b"own/n", b"2")]


def test_many_increments_at_once_need_no_lease(new_client: AsyncClient, other: Client) -> None:
    async def main() -> list[int]:
        async with new_client as client:
            return await asyncio.gather(*(client.increment("n", ttl=600) for _ in range(3_000)))

    assert sorted(asyncio.run(main())) == list(range(1, 3_001))
    assert other.get("n").value == b"3000" and not other.leases()


def test_updates_of_one_client_take_turns(new_client: AsyncClient) -> None:
    called = []

    async def append(number: int) -> None:
        await new_client.update("n", lambda _: called.append(number) or str(number))

    async def main() -> None:
        async with new_client:
            await asyncio.gather(*map(append, range(100)))

    asyncio.run(main())
    # A machine that stalls for seconds lets the waiting calls try at once.
    assert len(called) < 300 and called[0] == 0


def test_an_update_may_wait_for_others_of_its_key(other: Client) -> None:
    """Only the first of them waits for its turn."""
    waits = []
    wait = state_of(other).waits.wait
    state_of(other).waits.wait = lambda *arguments: waits.append(arguments) or wait(*arguments)

    def outer(value: bytes | None) -> bytes:
        if value is None:
            threads.submit(other.update, "n", lambda _: b"first").result()
            waits.clear()
            threads.submit(other.update, "n", lambda _: b"a").result()
        return (value or b"") + b"b"

    with ThreadPoolExecutor(1) as threads:
        assert other.update("n", outer).value == b"ab" and not waits


def test_updates_that_change_nothing_need_no_turns(other: Client) -> None:
    waiting = threading.Semaphore(0)
    wait = state_of(other).waits.wait
    state_of(other).waits.wait = lambda *arguments: waiting.release() or wait(*arguments)
    state_of(other).waits.now_s = lambda: 0.0  # so no call loses its patience
    together = threading.Barrier(2, timeout=TIMEOUT_S)

    def first(_: bytes | None) -> None:
        later.extend(threads.submit(other.update, "n", meet) for _ in range(2))
        assert waiting.acquire(timeout=TIMEOUT_S) and waiting.acquire(timeout=TIMEOUT_S)

    def meet(_: bytes | None) -> None:
        together.wait()

    later: list[Any] = []
    with ThreadPoolExecutor() as threads:
        other.update("n", first)
    assert [call.result() for call in later] == [None, None]


def test_an_update_that_always_loses_says_so(client: Any, other: Client, done: Any) -> None:
    """The clock is that of the test. No request begins with less than half a second left."""
    now_s = [0.0]
    timeouts = []
    get = client.get
    state_of(client).waits.now_s = lambda: now_s[0]
    client.get = lambda key, timeout: timeouts.append(timeout) or get(key)
    numbers = count()

    def lose(_: bytes | None) -> str:
        other.put("n", str(next(numbers)))
        now_s[0] += 1.999
        return "mine"

    with pytest.raises(NotDone, match="contention for 'n'"):
        done(client.update("n", lose, timeout=20))
    assert len(timeouts) > 1 and min(timeouts) > 0.5


def test_a_counter_can_share_a_lease(counter: Any, other: Client, done: Any) -> None:
    """The recipe of the upgrade guide."""
    for expected in (1, 2):
        done(counter.compare_and_set("n", None, "0", lease=done(counter.grant_lease(60))))
        assert done(counter.increment("n", ttl=60)) == expected
    lease = other.get("n").lease
    other.put("blocked", "1", lease=lease)
    other.revoke_lease(lease)
    assert not other.list()
