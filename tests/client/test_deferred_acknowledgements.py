"""The answer to a write of a few datagrams is also the acknowledgement of its parts."""

import asyncio
from collections.abc import Callable

import pytest

from raftudp.core.consensus.replication_messages import AppendEntries, EntryPiece
from raftudp.formats.wire.client_messages import Part, WriteAnswer
from raftudp.formats.wire.part_sender import PartSender
from raftudp.formats.wire.parts import DEFERRAL_US, FIRST_DEFERRABLE, FIRST_TRANSFER, PartReceiver
from tests.in_memory_async_client import InMemoryAsyncClient
from tests.in_memory_cluster import InMemoryCluster
from tests.in_memory_network import DELAY_S

VALUE = bytes(4_000)
PARTS = 4
CLIENT_MESSAGES = {"Part", "PartsArrived", "Write", "WriteAnswer", "WriteRefused"}

type Delay = Callable[[object], float | None]


def usual(_: object) -> float:
    return DELAY_S


def measure(
    before: Delay = usual, during: Delay = usual, value: bytes = VALUE
) -> tuple[list[str], float]:
    """Return the client's datagrams for one put after some others, and the put's seconds."""
    cluster = InMemoryCluster(3).create_cluster()

    async def work() -> tuple[list[str], float]:
        cluster.network.delay_s = before
        client = InMemoryAsyncClient(cluster)
        for _ in range(30):
            await client.put("a", value)
        await asyncio.sleep(0.05)

        cluster.network.sent.clear()
        cluster.network.delay_s = during
        began_s = cluster.network.loop.time()
        await client.put("a", value)
        duration_s = cluster.network.loop.time() - began_s

        await asyncio.sleep(0.1)
        return [name for name in cluster.network.sent if name in CLIENT_MESSAGES], duration_s

    return cluster.run_async(work())


def test_a_put_of_a_few_datagrams_gets_one_datagram_back() -> None:
    sent, _ = measure()

    assert sent == ["Part"] * PARTS + ["WriteAnswer"]


@pytest.mark.parametrize("commit_s", [0.004, 0.0055, 0.008, 0.05])
def test_a_slow_commit_repeats_no_part(commit_s: float) -> None:
    def slow(message: object) -> float:
        return commit_s if isinstance(message, AppendEntries | EntryPiece) else DELAY_S

    sent, _ = measure(slow, slow)

    assert sent.count("Part") == PARTS


@pytest.mark.parametrize(("delay_s", "size"), [(0.015, 4_000), (DELAY_S, 17_000)])
def test_long_paths_and_large_writes_are_acknowledged_at_once(delay_s: float, size: int) -> None:
    transfers = set()

    def record(message: object) -> float:
        if isinstance(message, Part):
            transfers.add(message.transfer)
        return delay_s

    sent, _ = measure(lambda _: delay_s, record, bytes(size))

    assert "PartsArrived" in sent
    assert max(transfers) < FIRST_DEFERRABLE


@pytest.mark.parametrize("lost", [{0}, {PARTS - 1}, set(range(PARTS)), {PARTS}])
def test_a_loss_costs_milliseconds(lost: set[int]) -> None:
    """The datagram after the parts is the answer."""
    seen = []

    def lossy(message: object) -> float | None:
        if not isinstance(message, Part | WriteAnswer):
            return DELAY_S
        seen.append(message)
        return None if len(seen) - 1 in lost else DELAY_S

    _, duration_s = measure(during=lossy)

    assert duration_s < 0.02


def test_a_deferred_acknowledgement_measures_no_round_trip() -> None:
    sender = PartSender(1_000)
    receiver = PartReceiver()

    def transfer(number: int, sent_us: int, rtt_us: int) -> None:
        sender.add(number, VALUE, sent_us)
        for parts in sender.take_parts(sent_us):
            receiver.receive(b"p", parts, sent_us)
        acknowledgement = receiver.acknowledgements(b"p", [number])[0]
        sender.acknowledge(acknowledgement, sent_us + rtt_us)

    assert not sender.allows_deferral(len(VALUE))
    transfer(FIRST_TRANSFER, 1_000, 200)
    transfer(FIRST_DEFERRABLE, 10_000, 200 + DEFERRAL_US)

    assert sender.path.rtt_us == 200
    assert sender.allows_deferral(len(VALUE))


def test_a_timeout_makes_the_next_message_measure_the_path() -> None:
    sender = PartSender(1_000)
    receiver = PartReceiver()
    sender.add(FIRST_TRANSFER, VALUE, 1_000)
    for parts in sender.take_parts(1_000):
        receiver.receive(b"p", parts, 1_000)
    sender.acknowledge(receiver.acknowledgements(b"p", [FIRST_TRANSFER])[0], 1_200)

    message = sender.add(FIRST_DEFERRABLE, VALUE, 10_000)
    sender.take_parts(10_000)
    assert sender.take_parts(sender.next_deadline_us())
    sender.cancel(message)

    assert not sender.allows_deferral(len(VALUE))
