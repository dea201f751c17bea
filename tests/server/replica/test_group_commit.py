"""Which writes wait for others, and for how long."""

from collections.abc import Callable, Iterable, Sequence

import pytest

from raftudp.core.consensus.state import NEVER
from raftudp.core.store.commands import Command, Operation, Put, PutWithTtl, Transaction
from raftudp.core.store.keys.commands import DeleteRange, PutKey, RevokeLease, Txn
from raftudp.formats.encoding.records import encode_command
from raftudp.formats.wire.client_messages import (
    Part,
    Request,
    Write,
    WriteAnswer,
    WriteRefused,
)
from raftudp.formats.wire.codec import encode_message
from raftudp.formats.wire.parts import FIRST_TRANSFER
from raftudp.server.replica.received import Origin, ReceivedRequest
from raftudp.server.replica.requests.group_commit import (
    BUSY_US,
    FULL_WRITES,
    WAIT_US_MAXIMUM,
    WAITING_BYTES_MAXIMUM,
    GroupCommit,
)
from tests.in_memory_cluster import InMemoryClient, InMemoryCluster, Node, only

PUT = Put(b"k", b"v")


def write_of(client: int, operation: Operation = PUT, cut: int | None = None) -> ReceivedRequest:
    process = client.to_bytes(16)
    command = encode_command(Command(process, 1, 1, 1, operation))[:cut]
    return ReceivedRequest(Origin(("10.0.0.9", client), process), Write(b"", 1, (command,)))


class Leader:
    """Has begun a round with each of these lists of clients."""

    def __init__(self, *rounds: Iterable[int]) -> None:
        self.group = GroupCommit()
        self.now_us = 0
        for clients in rounds:
            assert self.arrive(*map(write_of, clients))

    def arrive(self, *requests: ReceivedRequest, after_us: int = 100) -> Sequence[ReceivedRequest]:
        self.now_us += after_us
        return self.group.admit(requests, self.now_us)


def test_a_round_waits_for_all_but_two_busy_clients_and_keeps_their_order() -> None:
    leader = Leader(range(8), range(8))
    writes = [write_of(n) for n in (99, 5, 4, 3, 2, 1, 0)]
    assert [list(leader.arrive(write)) for write in writes] == [[]] * 6 + [writes]
    assert leader.group.due_us == NEVER
    assert leader.arrive(*writes) == writes  # the earlier group does not come again


def test_clients_that_take_turns_are_busy_too() -> None:
    others = [[10 + number] for number in range(20)]
    assert not Leader(range(4), *others, range(4)).arrive(write_of(4))


@pytest.mark.parametrize("pause_us", [BUSY_US, BUSY_US + 1])
def test_nobody_waits_for_clients_that_write_now_and_then(pause_us: int) -> None:
    leader = Leader(range(8))
    assert leader.arrive(*map(write_of, range(8)), after_us=pause_us)
    assert bool(leader.arrive(write_of(0))) == (pause_us > BUSY_US)


@pytest.mark.parametrize(
    "operation",
    [
        PutWithTtl(b"lock", b"me", 10_000, 0, 1),
        Transaction(((b"lock", b"me"),), (), (b"lock",)),
        Txn((), (DeleteRange(b"lock/1"),)),
        RevokeLease(1),
    ],
)
def test_the_handover_of_a_lock_begins_the_round(operation: Operation) -> None:
    plain = write_of(1, Txn((), (PutKey(b"k", b"v"),)))
    leader = Leader(range(8), range(8))
    writes = [plain, write_of(2, operation)]
    assert [list(leader.arrive(write)) for write in writes] == [[], writes]


@pytest.mark.parametrize("cut", [0, 20, -1])
def test_a_malformed_write_is_passed_on(cut: int) -> None:
    leader = Leader(range(8), range(8))
    write = write_of(1, Txn((), (DeleteRange(b"k"),)), cut)
    assert (leader.arrive(write) or leader.arrive(after_us=WAIT_US_MAXIMUM)) == [write]


def test_a_program_with_many_callers_does_not_wait() -> None:
    assert Leader([0] * 20, [0] * 20).arrive(write_of(0))


def test_later_writes_do_not_extend_the_wait() -> None:
    leader = Leader(range(8), range(8))
    assert not leader.arrive(write_of(0))
    assert not leader.arrive(write_of(1), after_us=WAIT_US_MAXIMUM - 1)
    assert leader.arrive(after_us=1) == [write_of(0), write_of(1)]


def test_the_last_client_of_a_crowd_waits_only_once() -> None:
    leader = Leader(range(8), range(8))
    assert not leader.arrive(write_of(0)) and leader.arrive(after_us=WAIT_US_MAXIMUM)
    assert leader.arrive(write_of(0))


def test_a_full_group_begins_the_round() -> None:
    leader = Leader(range(100), range(100))
    assert not leader.arrive(*map(write_of, range(1, FULL_WRITES)))
    assert len(leader.arrive(write_of(0))) == FULL_WRITES


def test_a_very_large_write_begins_the_round() -> None:
    leader = Leader(range(8), range(8))
    writes = [write_of(1), write_of(2, Put(b"k", bytes(WAITING_BYTES_MAXIMUM)))]
    assert [list(leader.arrive(write)) for write in writes] == [[], writes]


def in_one_part(write: Write) -> Part:
    body = encode_message(write)
    return Part(FIRST_TRANSFER + write.attempt, 0, 1, len(body), body)


def with_waiting_writes(
    as_request: Callable[[Write], Request] = lambda write: write,
) -> tuple[InMemoryCluster, Node, list[InMemoryClient]]:
    cluster = InMemoryCluster(3).create_cluster()
    crowd = [cluster.connect() for _ in range(6)]
    leader = cluster.leader()

    def put(client: InMemoryClient, value: bytes) -> Request:
        return as_request(client.write(leader, {next(client.sequences): Put(b"k", value)}))

    for _ in range(2):
        received = [ReceivedRequest(one.origin, put(one, b"v"), one.cluster) for one in crowd]
        leader.iterate([], received, cluster.now_us)
        cluster.deliver()
        assert all(WriteAnswer in map(type, one.take(leader)) for one in crowd)
    for client in crowd[:2]:
        assert WriteAnswer not in map(type, client.send(leader, put(client, b"new")))
    return cluster, leader, crowd[:2]


def test_other_requests_neither_wait_nor_begin_the_round() -> None:
    _, leader, clients = with_waiting_writes()
    assert clients[0].get(leader, b"k") == b"v"
    assert not clients[1].take(leader)


def test_writes_in_parts_wait_for_each_other_too() -> None:
    cluster, leader, clients = with_waiting_writes(in_one_part)
    cluster.run(WAIT_US_MAXIMUM)
    assert all(only(one.take(leader), WriteAnswer) for one in clients)


def test_a_replica_wakes_up_for_the_round() -> None:
    cluster, leader, clients = with_waiting_writes()
    assert leader.replica.next_deadline() <= cluster.now_us + WAIT_US_MAXIMUM
    cluster.run(WAIT_US_MAXIMUM)
    first, second = (only(one.take(leader), WriteAnswer).results[0] for one in clients)
    assert first.revision < second.revision


def test_writes_that_wait_at_a_former_leader_are_refused() -> None:
    cluster, leader, clients = with_waiting_writes()
    leader.replica.transfer_leadership(cluster.now_us)
    cluster.run(WAIT_US_MAXIMUM)
    for client in clients:
        only(client.take(leader), WriteRefused)
        assert client.get(cluster.leader(), b"k") == b"v"
