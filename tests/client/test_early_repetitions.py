"""Early repetitions cost little without loss, and change no result."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from random import Random
from typing import Any
from unittest import mock

import pytest

from raftudp import OutcomeUnknown, StoreFull
from raftudp.core.congestion.repetitions import CREDITS_MAXIMUM, RepetitionBudget
from tests.client.delays import follow, slow
from tests.in_memory_cluster import InMemoryCluster
from tests.timed_network import DELAY_S, TimedNetwork


def delay_next(network: TimedNetwork, kind: str, delay_s: float | None) -> None:
    """Later datagrams overtake it. None loses it."""
    network.keeps_order = delay_s is None
    place = network.sent.count(kind) + 1
    network.delay_s = lambda _: (
        delay_s if network.sent[-1] == kind and network.sent.count(kind) == place else DELAY_S
    )


async def calls(network: TimedNetwork, count: int) -> None:
    client = network.client()
    for _ in range(count):
        await client.put("a", "1")
        await client.get("a")


async def slow_disk(network: TimedNetwork) -> None:
    network.delay_s = slow("AppendEntriesResponse", 0.04)
    await calls(network, 60)


async def pauses(network: TimedNetwork) -> None:
    random = Random(1)
    network.delay_s = lambda _: random.uniform(0.005, 0.04) if random.random() < 0.05 else DELAY_S
    await calls(network, 1_500)


async def follower_down(network: TimedNetwork) -> None:
    network.cluster.cut_off.add(network.cluster.follower().name)
    client = network.client()
    for _ in range(30):
        await client.put("a", "1")
        await asyncio.sleep(0.03)


async def slow_consumer(network: TimedNetwork) -> None:
    following = asyncio.create_task(follow(network.client(), "a", 0.03))
    client = network.client()
    for value in ["1"] * 50 + ["last"]:
        await client.put("a", value)
        await asyncio.sleep(0.04)
    await following


async def contended_lock(network: TimedNetwork) -> None:
    async def work(client: Any) -> None:
        for _ in range(60):
            async with client.lock("n"):
                await asyncio.sleep(0.04)

    await asyncio.gather(work(network.client()), work(network.client()))


async def many_watches(network: TimedNetwork) -> None:
    client = network.client()
    writer = network.client()
    keys = [f"{n:04}" for n in range(10_000)]
    following = asyncio.gather(*(follow(client, key) for key in keys))
    await asyncio.sleep(2)
    await asyncio.gather(following, *(writer.put(key, "last") for key in keys))


@pytest.mark.parametrize(
    "load",
    [
        *(slow_disk, follower_down, slow_consumer),
        *(pytest.param(one, marks=pytest.mark.thorough) for one in (pauses, contended_lock)),
        pytest.param(many_watches, marks=[pytest.mark.release, pytest.mark.timeout(600)]),
    ],
)
def test_a_network_without_loss_pays_little(
    load: Callable[[TimedNetwork], Awaitable[None]],
) -> None:
    def datagrams() -> int:
        network = TimedNetwork()
        network.run(load(network))
        return len(network.sent)

    with mock.patch.object(RepetitionBudget, "take", return_value=False):
        without = datagrams()
    assert datagrams() / without < 1.035


@pytest.mark.parametrize("lost", ["Watch", "WatchPage"])
def test_an_idle_watch_is_repaired_only_after_a_change(lost: str) -> None:
    async def run() -> None:
        writer = network.client()
        await writer.put("a", "1")
        following = asyncio.create_task(follow(network.client(), "a"))
        await asyncio.sleep(2)
        delay_next(network, lost, None)
        with mock.patch.object(RepetitionBudget, "take") as take:
            await asyncio.sleep(1)
        assert not take.called
        await writer.put("a", "last")
        await asyncio.wait_for(following, 0.01)

    network = TimedNetwork()
    network.run(run())


@pytest.mark.parametrize("late", ["Write", "AppendEntriesResponse", "WriteAnswer"])
@pytest.mark.parametrize("is_expired", [False, True])
def test_a_late_write_is_in_the_log_once(late: str, is_expired: bool) -> None:
    """An expired session costs two more entries, and the caller notices nothing."""

    async def run() -> None:
        client = network.client()
        await client.put("a", "1")
        await asyncio.sleep(0.1)
        if is_expired:
            for node in network.cluster.nodes.values():
                node.state._sessions.by_client.clear()
        replica = network.cluster.leader().replica
        network.delay_s = slow(late, 0.02)
        before = replica.log_entries
        network.sent = []
        if late != "AppendEntriesResponse":
            delay_next(network, late, 0.02)
        await client.put("a", "2")
        await asyncio.sleep(0.1)
        expected_entries = 3 if is_expired else 1
        assert network.sent.count("Write") > replica.log_entries - before == expected_entries
        assert "Hello" not in network.sent

    network = TimedNetwork()
    network.run(run())


@pytest.mark.parametrize("late", ["Write", "WriteRefused"])
def test_a_late_refusal_is_still_certain(late: str) -> None:
    async def run() -> None:
        client = network.client()
        with suppress(StoreFull):
            await client.put("a", "1")
        network.sent = []
        delay_next(network, late, 0.04)
        with pytest.raises(StoreFull):
            await client.put("b", "1")
        assert network.sent.count("Write") == 2 and not network.cluster.leader().watcher.reports

    network = TimedNetwork(InMemoryCluster(3, data_bytes_maximum=1).create_cluster())
    network.cluster.leader().watcher.reports.clear()
    network.run(run())


@pytest.mark.parametrize(("delay_s", "error"), [(0.04, StoreFull), (None, OutcomeUnknown)])
def test_a_refused_second_copy_waits_for_the_first(delay_s: float | None, error: type) -> None:
    """Each write would fit alone, so the leader asks for both again."""

    async def run() -> None:
        client = network.client()
        await client.put("a", "1" * 200)
        delay_next(network, "Write", delay_s)
        with pytest.raises(error):
            await asyncio.wait_for(asyncio.gather(*(client.put(k, "1" * 300) for k in "bc")), 1)
        await asyncio.sleep(1)
        assert await client.get("b")

    network = TimedNetwork(InMemoryCluster(3, data_bytes_maximum=1_000).create_cluster())
    network.run(run())


def test_a_repetition_that_crosses_its_turn_takes_no_place() -> None:
    async def run() -> None:
        first = network.client().lock("n")
        second = network.client().lock("n")
        await first.acquire()
        network.delay_s = slow("LockTurn", 0.02)
        waiting = asyncio.create_task(second.acquire())
        await asyncio.sleep(0.02)
        await first.release()
        await waiting
        (queue,) = network.cluster.leader().replica.service.lock_queues.by_key.values()
        assert network.sent.count("LockWait") == 2 and not queue.waiting
        await second.release()

    network = TimedNetwork()
    network.run(run())


def test_a_replica_repeats_answers_only_within_its_budget() -> None:
    async def run() -> None:
        client = network.client()
        writer = network.client()
        keys = [f"{n:02}" for n in range(60)]
        following = asyncio.gather(*(follow(client, key) for key in keys))
        await asyncio.sleep(0.1)
        network.sent = []
        await asyncio.gather(following, *(writer.put(key, "last") for key in keys))
        await asyncio.sleep(0.5)
        assert 0 < network.sent.count("WatchPage") - len(keys) <= 3 * CREDITS_MAXIMUM

    network = TimedNetwork()
    network.run(run())


def test_the_search_shows_a_new_client_that_the_link_is_long() -> None:
    network = TimedNetwork()
    network.delay_s = lambda _: 0.015
    network.run(calls(network, 1))
    assert (network.sent.count("Write"), network.sent.count("Read")) == (2, 1)


def test_the_attempt_confirms_a_turn() -> None:
    async def run() -> None:
        first = network.client().lock("n")
        second = network.client().lock("n")
        async with first:
            waiting = asyncio.create_task(second.acquire())
            await asyncio.sleep(0.1)
        await waiting
        await asyncio.sleep(0.1)
        assert network.sent.count("LockTurn") == 1
        await second.release()

    network = TimedNetwork()
    network.run(run())


def test_an_administrative_request_is_not_repeated_early() -> None:
    network = TimedNetwork()
    network.delay_s = slow("Admin", 0.05)

    async def run() -> None:
        await network.client().transfer()

    network.run(run())
    assert network.sent.count("Admin") == 1


def test_the_budget_limits_an_overload_and_recovers_in_a_quiet_hour() -> None:
    budget = RepetitionBudget()
    new_wait_us = RepetitionBudget().wait_us(None, 0)
    taken = 0
    for _ in range(1_000):
        if budget.take(10**6):
            taken += 1
        budget.note_answer(None, 0, 10**6)
    assert taken == CREDITS_MAXIMUM + 10 and budget.wait_us(None, 10**6) > 10**7
    assert budget.wait_us(None, 3_600 * 10**6) == new_wait_us
    assert sum(budget.take(3_600 * 10**6) for _ in range(100)) == CREDITS_MAXIMUM


def test_lists_that_are_always_slow_stop_being_repeated() -> None:
    """Their timeout follows their own round trips, although writes and gets are fast."""

    async def run() -> None:
        client = network.client()
        await client.put("a", "1")
        await client.list("")
        network.keeps_order = False
        network.delay_s = slow("RangePages", 0.3)
        for count in (10, 5):
            network.sent = []
            for _ in range(count):
                await client.list("")
        assert network.sent.count("RangePages") == 5

    network = TimedNetwork()
    network.run(run())


def test_a_watch_whose_answers_are_always_late_stops_doubting_its_replica() -> None:
    async def run() -> None:
        following = asyncio.create_task(follow(network.client(), "a"))
        network.keeps_order = False
        network.delay_s = slow("WatchPage", 0.5)
        await asyncio.sleep(10)
        assert "Status" in network.sent
        network.sent = []
        await asyncio.sleep(10)
        assert "Watch" in network.sent and "Status" not in network.sent
        following.cancel()

    network = TimedNetwork()
    network.run(run())


def test_lost_answers_do_not_lengthen_the_timeout_of_a_busy_watch() -> None:
    """Each fourth answer is lost, and no early repetition repairs that."""

    async def run() -> None:
        writer = network.client()
        async with network.client().watch("a") as watch:
            for number in range(40):
                waiting = asyncio.ensure_future(anext(aiter(watch)))
                await asyncio.sleep(0.01)
                if number % 4 == 3:
                    delay_next(network, "WatchPage", None)
                await writer.put("a", "1")
                await asyncio.wait_for(waiting, 0.4)

    with mock.patch.object(RepetitionBudget, "take", return_value=False):
        network = TimedNetwork()
        network.run(run())


def test_repetitions_that_help_do_not_use_up_the_budget() -> None:
    budget = RepetitionBudget()
    for sent_us in range(0, 2_000_000, 10_000):
        budget.note_answer(None, sent_us, sent_us + 1_000)
        assert budget.take(sent_us + 8_000)
        budget.note_answer(None, sent_us + 2_000, sent_us + 9_000)
