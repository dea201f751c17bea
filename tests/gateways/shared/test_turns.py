"""The budget of an event-loop iteration, and the order in which callers get it."""

import asyncio
from collections import Counter

import pytest

from raftudp.gateways.shared.turns import (
    ITERATION_WORK,
    PIECE_WORK,
    SLICE_WORK,
    Share,
    SlicedTurns,
    Turns,
    pieces,
)
from tests.gateways.http.world import GatewayWorld, Served
from tests.gateways.shared.loop_iterations import Iterations
from tests.in_memory_async_client import Pause


async def test_an_iteration_does_a_bounded_amount_of_work() -> None:
    """Whether it is one long work or many short ones. A small caller does not wait for them."""
    turns = Turns()
    iterations = Iterations()
    done = Counter[int]()

    async def work(share: Share, count: int) -> None:
        for _ in range(count):
            await share.take(PIECE_WORK)
            done[iterations.count] += PIECE_WORK

    burst = Share(turns)
    works = [work(Share(turns), 50) for _ in range(20)] + [work(burst, 1) for _ in range(500)]
    running = asyncio.gather(*works)
    for _ in range(10):
        await asyncio.sleep(0)
    asked = iterations.count
    await Share(turns).take(100)
    assert iterations.count - asked <= 3 and len(turns) > 400
    await running
    assert max(done.values()) <= 2 * ITERATION_WORK


@pytest.mark.parametrize(("other_work", "slice_work"), [(0, SLICE_WORK), (2_000, 1_000)])
async def test_a_slice_grows_with_the_other_work(other_work: int, slice_work: int) -> None:
    others = Turns()
    others.take_now(10**6)  # long ago, which must not count
    turns = SlicedTurns(others)
    iterations = Iterations()
    done = Counter[int]()

    async def work() -> None:
        await Share(turns).take(8)
        done[iterations.count] += 8

    running = asyncio.gather(*(work() for _ in range(1_000)))
    while not running.done():
        await asyncio.sleep(0)
        others.take_now(other_work)

    assert max(done.values()) == pytest.approx(slice_work, abs=SLICE_WORK // 4)


async def test_a_caller_that_has_gone_uses_no_budget() -> None:
    """Those behind it go on in the next iteration."""
    share = Share(Turns())
    iterations = Iterations()
    await share.take(ITERATION_WORK)
    gone = [asyncio.create_task(share.take(ITERATION_WORK)) for _ in range(100)]
    await asyncio.sleep(0)
    for task in gone:
        task.cancel()
    asked = iterations.count
    await share.take(1)
    assert iterations.count - asked <= 2


async def test_the_work_of_earlier_iterations_makes_nobody_wait() -> None:
    """Callers that fit into the budget together need no place in the queue, round after round."""
    turns = Turns()
    for _ in range(5):
        assert all(turns.take_now(ITERATION_WORK // 32) for _ in range(32))
        await asyncio.sleep(0)


def test_pieces_have_all_items_in_order() -> None:
    """A large item ends its piece."""
    items = [1, PIECE_WORK, 2, 3]
    assert list(pieces(items, int)) == [([1, PIECE_WORK], PIECE_WORK + 1), ([2, 3], 5)]


def test_a_renewal_does_not_wait_for_new_work(http: Served, world: GatewayWorld) -> None:
    """Nor does a probe. A request whose caller leaves meanwhile never starts."""
    token = http("POST /v1/locks/a")["token"]
    turns = http.gateway.turns

    async def keep_busy() -> None:
        while True:
            turns.take_now(ITERATION_WORK)
            await turns.wait(-1, ITERATION_WORK)

    busy = [world.loop.create_task(keep_busy()) for _ in range(3)]
    waiting = http.begin("GET /v1/keys?prefix=")
    assert http(f"PUT /v1/locks/a?ttl=9&token={token}").status == http("GET /livez").status == 200
    assert len(http.connections.tasks) == 1
    count = len(http.connections.open)
    waiting.socket.close()
    world.until(lambda: len(http.connections.open) < count)
    for task in busy:
        task.cancel()
    world.until(lambda: not http.connections.tasks)
    assert not http.client.listed


def test_a_read_ends_with_its_connection(http: Served, world: GatewayWorld) -> None:
    """It is not repeated at the cluster until its time is over."""
    pause = http.client.before = Pause(lambda _: True)
    waiting = http.begin("GET /v1/keys/a")
    world.until(lambda: pause.is_reached and http.connections.tasks)
    waiting.socket.close()
    world.until(lambda: not http.connections.tasks)
