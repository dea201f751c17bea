"""Early repetitions cost little without loss, and change no result.

An early repetition is a message that is sent again before its timeout, because its answer is late.
Each one takes a credit from a `RepetitionBudget`. raftudp/core/congestion/README.md has the rules.

The tests run on the simulated clock of `InMemoryCluster.run_async`. `network.sent` lists the name
of the message in each datagram. `follow` reads a watch until a key gets the value "last".
"""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import AbstractContextManager, suppress
from random import Random
from typing import Any
from unittest import mock

import pytest

from raftudp import OutcomeUnknown, StoreFull
from raftudp.core.congestion.repetitions import CREDITS_MAXIMUM, RepetitionBudget
from tests.client.delays import follow, slow
from tests.in_memory_async_client import InMemoryAsyncClient
from tests.in_memory_cluster import InMemoryCluster, timed
from tests.in_memory_network import DELAY_S

SECOND_US = 10**6
HOUR_US = 3_600 * SECOND_US


def no_early_repetitions() -> AbstractContextManager[object]:
    return mock.patch.object(RepetitionBudget, "take", return_value=False)


def delay_next_datagram(cluster: InMemoryCluster, message_name: str, delay_s: float | None) -> None:
    """Later datagrams overtake it. None loses it."""
    network = cluster.network
    network.keeps_order = delay_s is None
    ordinal = network.sent.count(message_name) + 1

    def delay_of(_message: object) -> float | None:
        if network.sent[-1] == message_name and network.sent.count(message_name) == ordinal:
            return delay_s
        return DELAY_S

    network.delay_s = delay_of


async def put_and_get(cluster: InMemoryCluster, rounds: int) -> None:
    client = InMemoryAsyncClient(cluster)
    for _ in range(rounds):
        await client.put("a", "1")
        await client.get("a")


async def calls_with_slow_disks(cluster: InMemoryCluster) -> None:
    cluster.network.delay_s = slow("AppendEntriesResponse", 0.04)
    await put_and_get(cluster, 80)


async def long_writes_on_a_long_link(cluster: InMemoryCluster) -> None:
    distant = ("Part", "PartsArrived", "Write", "WriteAnswer", "AppendEntriesResponse")
    cluster.network.delay_s = lambda one: 0.01 if type(one).__name__ in distant else DELAY_S
    client = InMemoryAsyncClient(cluster)
    for _ in range(20):
        await client.put("a", bytes(30_000))


async def calls_with_random_pauses(cluster: InMemoryCluster) -> None:
    random = Random(1)
    cluster.network.delay_s = lambda _: (
        random.uniform(0.005, 0.04) if random.random() < 0.05 else DELAY_S
    )
    await put_and_get(cluster, 1_500)


async def writes_with_a_follower_down(cluster: InMemoryCluster) -> None:
    cluster.paused.add(cluster.follower().name)
    client = InMemoryAsyncClient(cluster)
    for _ in range(30):
        await client.put("a", "1")
        await asyncio.sleep(0.03)


async def watch_with_a_slow_consumer(cluster: InMemoryCluster) -> None:
    watching = asyncio.create_task(follow(InMemoryAsyncClient(cluster), "a", 0.03))
    client = InMemoryAsyncClient(cluster)
    for value in ["1"] * 50 + ["last"]:
        await client.put("a", value)
        await asyncio.sleep(0.04)
    await watching


async def two_clients_share_a_lock(cluster: InMemoryCluster) -> None:
    async def hold_repeatedly(client: Any) -> None:
        for _ in range(60):
            async with client.lock("n"):
                await asyncio.sleep(0.04)

    await asyncio.gather(
        hold_repeatedly(InMemoryAsyncClient(cluster)), hold_repeatedly(InMemoryAsyncClient(cluster))
    )


async def many_watches_of_one_client(cluster: InMemoryCluster) -> None:
    client = InMemoryAsyncClient(cluster)
    writer = InMemoryAsyncClient(cluster)
    keys = [f"{n:04}" for n in range(10_000)]
    watching = asyncio.gather(*(follow(client, key) for key in keys))
    await asyncio.sleep(2)
    await asyncio.gather(watching, *(writer.put(key, "last") for key in keys))


@pytest.mark.parametrize(
    "workload",
    [
        calls_with_slow_disks,
        long_writes_on_a_long_link,
        writes_with_a_follower_down,
        watch_with_a_slow_consumer,
        pytest.param(calls_with_random_pauses, marks=pytest.mark.thorough),
        pytest.param(two_clients_share_a_lock, marks=pytest.mark.thorough),
        pytest.param(
            many_watches_of_one_client, marks=[pytest.mark.release, pytest.mark.timeout(600)]
        ),
    ],
)
def test_a_network_without_loss_pays_little(
    workload: Callable[[InMemoryCluster], Awaitable[None]],
) -> None:
    def count_datagrams() -> int:
        cluster = InMemoryCluster(3).create_cluster()
        cluster.run_async(workload(cluster))
        return len(cluster.network.sent)

    with no_early_repetitions():
        without_repetitions = count_datagrams()
    with_repetitions = count_datagrams()
    assert with_repetitions / without_repetitions < 1.035


@pytest.mark.parametrize("lost_message", ["Watch", "WatchPage"])
@timed
async def test_an_idle_watch_is_repaired_only_after_a_change(
    cluster: InMemoryCluster, lost_message: str
) -> None:
    writer = InMemoryAsyncClient(cluster)
    await writer.put("a", "1")
    watching = asyncio.create_task(follow(InMemoryAsyncClient(cluster), "a"))
    await asyncio.sleep(2)
    delay_next_datagram(cluster, lost_message, None)
    with mock.patch.object(RepetitionBudget, "take") as take_credit:
        await asyncio.sleep(1)
    assert not take_credit.called
    await writer.put("a", "last")
    await asyncio.wait_for(watching, 0.01)


@pytest.mark.parametrize("late_message", ["Write", "AppendEntriesResponse", "WriteAnswer"])
@pytest.mark.parametrize("is_session_expired", [False, True])
@timed
async def test_a_late_write_is_in_the_log_once(
    cluster: InMemoryCluster, late_message: str, is_session_expired: bool
) -> None:
    """An expired session costs two more entries, and the caller notices nothing."""
    client = InMemoryAsyncClient(cluster)
    await client.put("a", "1")
    await asyncio.sleep(0.1)
    if is_session_expired:
        for node in cluster.nodes.values():
            node.state._sessions.by_client.clear()
    replica = cluster.leader().replica
    cluster.network.delay_s = slow(late_message, 0.02)
    entries_before = replica.log_entries
    cluster.network.sent = []
    if late_message != "AppendEntriesResponse":
        delay_next_datagram(cluster, late_message, 0.02)
    await client.put("a", "2")
    await asyncio.sleep(0.1)
    expected_entries = 3 if is_session_expired else 1
    assert replica.log_entries - entries_before == expected_entries
    assert cluster.network.sent.count("Write") > expected_entries
    assert "Hello" not in cluster.network.sent


@pytest.mark.parametrize("late_message", ["Write", "WriteRefused"])
def test_a_late_refusal_of_a_write_is_still_certain(late_message: str) -> None:
    async def run() -> None:
        client = InMemoryAsyncClient(cluster)
        with suppress(StoreFull):
            await client.put("a", "1")
        cluster.network.sent = []
        delay_next_datagram(cluster, late_message, 0.04)
        with pytest.raises(StoreFull):
            await client.put("b", "1")
        assert cluster.network.sent.count("Write") == 2 and not cluster.leader().watcher.reports

    cluster = InMemoryCluster(3, data_bytes_maximum=1).create_cluster()
    cluster.leader().watcher.reports.clear()
    cluster.run_async(run())


@pytest.mark.parametrize(("delay_s", "error"), [(0.04, StoreFull), (None, OutcomeUnknown)])
def test_a_refused_second_copy_of_a_write_waits_for_the_first(
    delay_s: float | None, error: type
) -> None:
    """Each write would fit alone, so the leader asks for both again."""

    async def run() -> None:
        client = InMemoryAsyncClient(cluster)
        await client.put("a", "1" * 200)
        delay_next_datagram(cluster, "Write", delay_s)
        with pytest.raises(error):
            await asyncio.wait_for(asyncio.gather(*(client.put(k, "1" * 300) for k in "bc")), 1)
        await asyncio.sleep(1)
        assert await client.get("b")

    cluster = InMemoryCluster(3, data_bytes_maximum=1_000).create_cluster()
    cluster.run_async(run())


@timed
async def test_a_repeated_lock_wait_that_crosses_its_turn_takes_no_place_in_the_queue(
    cluster: InMemoryCluster,
) -> None:
    holder = InMemoryAsyncClient(cluster).lock("n")
    waiter = InMemoryAsyncClient(cluster).lock("n")
    await holder.acquire()
    cluster.network.delay_s = slow("LockTurn", 0.02)
    acquiring = asyncio.create_task(waiter.acquire())
    await asyncio.sleep(0.02)
    await holder.release()
    await acquiring
    (queue,) = cluster.leader().replica.service.lock_queues.by_key.values()
    assert cluster.network.sent.count("LockWait") == 2 and not queue.waiting
    await waiter.release()


@timed
async def test_a_replica_repeats_answers_only_within_its_budget(cluster: InMemoryCluster) -> None:
    client = InMemoryAsyncClient(cluster)
    writer = InMemoryAsyncClient(cluster)
    keys = [f"{n:02}" for n in range(60)]
    watching = asyncio.gather(*(follow(client, key) for key in keys))
    await asyncio.sleep(0.1)
    cluster.network.sent = []
    await asyncio.gather(watching, *(writer.put(key, "last") for key in keys))
    await asyncio.sleep(0.5)
    assert 0 < cluster.network.sent.count("WatchPage") - len(keys) <= 3 * CREDITS_MAXIMUM


def test_the_search_for_the_leader_shows_a_new_client_that_the_link_is_long(
    cluster: InMemoryCluster,
) -> None:
    cluster.network.delay_s = lambda _: 0.015
    cluster.run_async(put_and_get(cluster, 1))
    assert (cluster.network.sent.count("Write"), cluster.network.sent.count("Read")) == (2, 1)


@timed
async def test_the_attempt_to_take_a_lock_confirms_that_the_turn_has_arrived(
    cluster: InMemoryCluster,
) -> None:
    holder = InMemoryAsyncClient(cluster).lock("n")
    waiter = InMemoryAsyncClient(cluster).lock("n")
    async with holder:
        acquiring = asyncio.create_task(waiter.acquire())
        await asyncio.sleep(0.1)
    await acquiring
    await asyncio.sleep(0.1)
    assert cluster.network.sent.count("LockTurn") == 1
    await waiter.release()


def test_an_administrative_request_is_not_repeated_early(cluster: InMemoryCluster) -> None:
    cluster.network.delay_s = slow("Admin", 0.05)

    async def run() -> None:
        await InMemoryAsyncClient(cluster).transfer()

    cluster.run_async(run())
    assert cluster.network.sent.count("Admin") == 1


def test_the_budget_limits_an_overload_and_recovers_in_a_quiet_hour() -> None:
    budget = RepetitionBudget()
    initial_wait_us = RepetitionBudget().wait_us(None, 0)
    credits_taken = 0
    for _ in range(1_000):
        if budget.take(SECOND_US):
            credits_taken += 1
        budget.note_answer(None, 0, SECOND_US)
    assert credits_taken == CREDITS_MAXIMUM + 10
    assert budget.wait_us(None, SECOND_US) > 10 * SECOND_US

    assert budget.wait_us(None, HOUR_US) == initial_wait_us
    assert sum(budget.take(HOUR_US) for _ in range(100)) == CREDITS_MAXIMUM


@timed
async def test_lists_that_are_always_slow_stop_being_repeated(cluster: InMemoryCluster) -> None:
    """Their timeout follows their own round trips, although writes and gets are fast."""
    client = InMemoryAsyncClient(cluster)
    await client.put("a", "1")
    await client.list("")
    cluster.network.keeps_order = False
    cluster.network.delay_s = slow("RangePage", 0.3)
    for list_calls in (10, 5):
        cluster.network.sent = []
        for _ in range(list_calls):
            await client.list("")
    assert cluster.network.sent.count("RangePage") == 5


@timed
async def test_a_watch_whose_answers_are_always_late_stops_doubting_its_replica(
    cluster: InMemoryCluster,
) -> None:
    watching = asyncio.create_task(follow(InMemoryAsyncClient(cluster), "a"))
    cluster.network.keeps_order = False
    cluster.network.delay_s = slow("WatchPage", 0.5)
    await asyncio.sleep(10)
    assert "Status" in cluster.network.sent
    cluster.network.sent = []
    await asyncio.sleep(10)
    assert "Watch" in cluster.network.sent and "Status" not in cluster.network.sent
    watching.cancel()


def test_lost_answers_do_not_lengthen_the_timeout_of_a_busy_watch() -> None:
    """Each fourth answer is lost, and no early repetition repairs that."""

    async def run() -> None:
        writer = InMemoryAsyncClient(cluster)
        async with InMemoryAsyncClient(cluster).watch("a") as watch:
            for number in range(40):
                next_change = asyncio.ensure_future(anext(aiter(watch)))
                await asyncio.sleep(0.01)
                if number % 4 == 3:
                    delay_next_datagram(cluster, "WatchPage", None)
                await writer.put("a", "1")
                await asyncio.wait_for(next_change, 0.4)

    with no_early_repetitions():
        cluster = InMemoryCluster(3).create_cluster()
        cluster.run_async(run())


def test_repetitions_that_help_do_not_use_up_the_budget() -> None:
    budget = RepetitionBudget()
    for sent_us in range(0, 2_000_000, 10_000):
        budget.note_answer(None, sent_us, sent_us + 1_000)
        assert budget.take(sent_us + 8_000)
        budget.note_answer(None, sent_us + 2_000, sent_us + 9_000)
