"""Which writes wait for others, and for how long."""

from __future__ import annotations

from collections.abc import Sequence

import pytest

from raftudp.core.consensus.state import NEVER
from raftudp.core.store.commands import Command, Operation, Put, PutWithTtl, Transaction
from raftudp.core.store.keys.commands import DeleteRange, PutKey, RevokeLease, Txn
from raftudp.formats.encoding.records import encode_command
from raftudp.formats.wire.client_messages import Hello, Write, WriteAnswer, WriteRefused
from raftudp.server.replica.received import Origin, ReceivedRequest
from raftudp.server.replica.requests.group_commit import (
    EQUAL_WAITS,
    FULL_BYTES,
    FULL_COMMANDS,
    INTERVAL_US_MAXIMUM,
    GroupCommit,
)
from tests.server.replica.in_memory_cluster import InMemoryClient, InMemoryCluster, Node, only

PUT = Put(b"k", b"v")
GAP_US = INTERVAL_US_MAXIMUM // 10


def write_of(client: int, operation: Operation = PUT, cut: int | None = None) -> ReceivedRequest:
    process = client.to_bytes(16)
    command = encode_command(Command(process, 1, 1, 1, operation))[:cut]
    return ReceivedRequest(Origin(("10.0.0.9", client), process), Write(b"", 1, (command,)))


class Leader:
    """Has just answered some callers, whose writes came at equal intervals."""

    def __init__(self, callers: int = 40, processes: int = 3) -> None:
        self.unanswered = [None] * (callers - 1)
        self.group, self.now_us = GroupCommit(self.unanswered), 0
        for number in range(50):
            self.arrive(write_of(number % processes, RevokeLease(1)))
        self.unanswered.clear()

    def arrive(
        self, *requests: ReceivedRequest, after_us: int = GAP_US
    ) -> Sequence[ReceivedRequest]:
        self.now_us += after_us
        return self.group.admit(requests, self.now_us)

    def wait(self) -> Sequence[ReceivedRequest]:
        return self.arrive(after_us=self.group.due_us - self.now_us)


@pytest.mark.parametrize("operation", [PUT, Txn((), (PutKey(b"k", b"v"),))])
def test_a_round_waits_for_most_callers_and_keeps_their_order(operation: Operation) -> None:
    leader, writes = Leader(callers=8), [write_of(number, operation) for number in range(6)]
    assert [leader.arrive(write) for write in writes] == [[]] * 5 + [writes]
    assert leader.group.due_us == NEVER


def test_writes_that_keep_arriving_have_a_time_limit() -> None:
    leader, count = Leader(), INTERVAL_US_MAXIMUM // GAP_US
    assert [len(leader.arrive(write_of(n))) for n in range(count)] == [0] * (count - 1) + [count]


def test_the_round_begins_earlier_if_no_more_writes_arrive() -> None:
    leader = Leader()
    assert not leader.arrive(write_of(1), write_of(2))
    assert leader.group.due_us < leader.now_us + 5 * GAP_US
    assert len(leader.wait()) == 2


def test_the_writes_of_an_iteration_join_its_round() -> None:
    """Those that came in parts are admitted one by one."""
    assert Leader().arrive(write_of(1), after_us=0)


def test_a_few_callers_do_not_wait() -> None:
    assert Leader(callers=4).arrive(write_of(1))


def test_a_quiet_cluster_does_not_wait() -> None:
    assert Leader().arrive(write_of(0), after_us=INTERVAL_US_MAXIMUM)


def test_a_single_program_waits_only_while_it_lacks_answers() -> None:
    leader = Leader(processes=1)
    assert leader.arrive(write_of(0))
    leader.unanswered.append(None)
    assert not leader.arrive(write_of(0))


def test_the_last_caller_of_a_crowd_waits_only_once() -> None:
    leader = Leader()
    assert not leader.arrive(write_of(0)) and leader.wait()
    assert leader.arrive(write_of(0))


@pytest.mark.parametrize("callers", [2, 4, 8])
def test_the_last_callers_of_a_crowd_soon_stop_waiting(callers: int) -> None:
    """Otherwise a short burst now and then would slow down serial writers all the time."""
    leader, writes = Leader(), [write_of(number) for number in range(callers)]
    for _ in range(EQUAL_WAITS):
        assert not leader.arrive(*writes) and leader.wait()
    assert leader.arrive(*writes)


def test_a_crowd_is_forgotten() -> None:
    leader = Leader()
    for count in [2, 3] * 20:
        assert leader.arrive(*map(write_of, range(count))) or leader.wait()
    assert leader.arrive(write_of(0))


@pytest.mark.parametrize(
    "operation",
    [
        PutWithTtl(b"lock", b"me", 10_000, 0, 1),
        Transaction(((b"lock", b"me"),), (), (b"lock",)),
        Txn((), (DeleteRange(b"lock/1"),)),
        RevokeLease(1),
        Put(b"k", bytes(FULL_BYTES)),
    ],
)
def test_a_handover_or_a_large_write_begins_the_round(operation: Operation) -> None:
    leader, writes = Leader(), [write_of(1), write_of(2, operation)]
    assert [leader.arrive(write) for write in writes] == [[], writes]


def test_a_full_group_begins_the_round() -> None:
    leader = Leader(callers=1_000)
    assert not leader.arrive(*map(write_of, range(FULL_COMMANDS - 1)))
    assert leader.arrive(write_of(0))


def test_other_requests_do_not_wait() -> None:
    hello = write_of(1)._replace(request=Hello(1))
    assert Leader().arrive(write_of(1), hello) == [hello]


@pytest.mark.parametrize("cut", [0, 20, -1])
def test_a_malformed_write_is_passed_on(cut: int) -> None:
    leader, write = Leader(), write_of(1, Txn((), (DeleteRange(b"k"),)), cut)
    assert (leader.arrive(write) or leader.wait()) == [write]


def with_waiting_writes() -> tuple[InMemoryCluster, Node, list[InMemoryClient]]:
    cluster = InMemoryCluster(3).create_cluster()
    crowd, *clients = (cluster.connect() for _ in range(3))
    crowd.execute(*[PUT] * 20)
    for client in clients:
        cluster.now_us += 100
        assert not client.execute(Put(b"k", b"new"))
    return cluster, cluster.leader(), clients


def test_a_replica_wakes_up_for_the_round() -> None:
    cluster, leader, clients = with_waiting_writes()
    assert leader.replica.next_deadline() <= cluster.now_us + INTERVAL_US_MAXIMUM
    cluster.run(INTERVAL_US_MAXIMUM)
    first, second = (only(one.take(leader), WriteAnswer).results[0] for one in clients)
    assert first.revision < second.revision


def test_writes_that_wait_at_a_former_leader_are_refused() -> None:
    cluster, leader, clients = with_waiting_writes()
    leader.replica.transfer_leadership(cluster.now_us)
    cluster.run(INTERVAL_US_MAXIMUM)
    for client in clients:
        only(client.take(leader), WriteRefused)
        assert client.get(cluster.leader(), b"k") == b"v"
