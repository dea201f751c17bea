"""Which writes the leader proposes, and whom it answers."""

from unittest.mock import Mock

import pytest

from raftudp.core.consensus.outputs import Refusal
from raftudp.core.store.commands import Delete, Put, RestoreMachine
from raftudp.core.store.keys.commands import PlainPut
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.core.store.user_machine.runner import MachineRunner
from raftudp.formats.encoding.records import decode_command
from raftudp.formats.wire.client_messages import (
    NO_PROCESS,
    RefusalReason,
    Write,
    WriteAnswer,
    WriteRefused,
)
from raftudp.server.replica.received import ReceivedRequest
from raftudp.server.replica.requests import write_admission
from raftudp.server.replica.requests.group_commit import WAIT_US_MAXIMUM
from raftudp.server.replica.requests.write_admission import WriteAdmission
from tests.client.world import Counter
from tests.in_memory_cluster import InMemoryClient, InMemoryCluster, Node, only
from tests.server.replica.client_requests import parts_of

RECENT = "STRA\N{LATIN CAPITAL LETTER SHARP S}E"


@pytest.mark.parametrize(
    ("running", "restored", "is_proposed"),
    [("Bank", RECENT, False), (RECENT, RECENT, True), ("Bank", "Zähler", True)],
)
def test_the_class_name_of_a_restore(running: str, restored: str, is_proposed: bool) -> None:
    """A recent letter is accepted only in the name of the class that the replicas have loaded."""
    store = ReplicatedState(decode_command, machine=MachineRunner(type(running, (Counter,), {})()))
    admission = WriteAdmission(
        store, Mock(), keyspace=Mock(), ttl_expiry=Mock(), log_work=Mock(), budget=Mock()
    )
    refusal = admission.refusal_of((b"c" * 16, 1, 1), RestoreMachine(restored, 0, 0, b"", b"x"), 0)
    assert refusal is (None if is_proposed else RefusalReason.INVALID)


@pytest.mark.parametrize("put", [Put(b"k", b"v"), PlainPut(b"k", b"v")])
def test_puts_keep_their_order_and_are_proposed_once(
    client: InMemoryClient, leader: Node, put: Put | PlainPut
) -> None:
    """Although the puts of an iteration are accepted before its other requests."""
    before = leader.replica.last_applied
    first, delete, last = (
        client.write(leader, {sequence: operation})
        for sequence, operation in enumerate([put, Delete(b"k"), put], 1)
    )
    answers = client.send(leader, first, first, delete, last)
    assert client.send(leader, first, delete, last) == answers
    assert (client.get(leader, b"k"), leader.replica.last_applied) == (b"v", before + 3)


def _arrive_together(cluster: InMemoryCluster, *writes: tuple[InMemoryClient, Write]) -> None:
    leader = cluster.leader()
    named = leader.replica.latest_status.cluster
    requests = [ReceivedRequest(client.origin, write, named) for client, write in writes]
    leader.iterate([], requests, cluster.now_us)


def test_later_puts_do_not_take_the_last_room(
    cluster: InMemoryCluster, leader: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Otherwise an overloaded leader would accept only puts."""
    first = cluster.connect()
    second = cluster.connect()
    monkeypatch.setattr(write_admission, "PENDING_WRITES_MAXIMUM", 1)
    _arrive_together(
        cluster,
        (first, first.write(leader, {1: Delete(b"k")})),
        (second, second.write(leader, {1: Put(b"k", b"v")})),
    )
    cluster.deliver()
    only(first.take(leader), WriteAnswer)
    only(second.take(leader), WriteRefused)


def test_the_bytes_of_puts_count_before_they_are_accepted(
    cluster: InMemoryCluster, client: InMemoryClient, leader: Node
) -> None:
    """A Write of a megabyte is taken in by steps, also if it has only puts."""
    write = client.write(leader, {n: Put(b"k", bytes(1_000)) for n in range(1, 1_001)})
    _arrive_together(cluster, (client, write))
    assert 0 < len(leader.replica.service.writes) < len(write.commands)


def test_a_probe_is_answered_only_if_no_write_waits_for_its_turn(
    cluster: InMemoryCluster, client: InMemoryClient, leader: Node
) -> None:
    """A small probe overtakes the write, which would seem to be lost."""
    probe = client.write(leader, {1_000: Delete(b"k")}, NO_PROCESS)
    assert client.ask(leader, probe, WriteRefused).reason is RefusalReason.PENDING_LOST
    write = client.write(leader, dict.fromkeys(range(1, 1_001), Delete(b"k")))
    _arrive_together(cluster, (client, write), (client, probe))
    cluster.run(0)
    assert {type(answer) for answer in client.take(leader)} == {WriteAnswer}


def test_a_repeated_write_is_answered_at_its_latest_address(
    cluster: InMemoryCluster, client: InMemoryClient, leader: Node
) -> None:
    write = client.write(leader, {1: Put(b"k", b"v")})
    _arrive_together(cluster, (client, write))

    client.origin = client.origin._replace(address=("10.0.0.10", 50_000))
    only(client.send(leader, write), WriteAnswer)


def test_a_refused_proposal_spares_a_repeated_write_that_is_in_the_log(
    cluster: InMemoryCluster, client: InMemoryClient, leader: Node
) -> None:
    put = Put(b"k", b"v")
    _arrive_together(cluster, (client, client.write(leader, {1: put})))
    writes = leader.replica.service.writes

    writes.receive(client.origin, client.write(leader, {1: put, 2: put}), cluster.now_us)
    assert writes.core_inputs()
    writes.handle_core_answer(Refusal.NOT_LEADER)
    cluster.deliver()

    answers = {type(answer): answer for answer in client.take(leader)}
    assert [result.sequence for result in answers[WriteAnswer].results] == [1]
    assert list(answers[WriteRefused].sequences) == [2]


def test_a_write_whose_last_part_had_to_wait_needs_no_further_request(
    cluster: InMemoryCluster, client: InMemoryClient, leader: Node
) -> None:
    write = client.write(leader, {1: Put(b"k", bytes(1_000_000))})
    answers = client.send(leader, *parts_of(write, 1_200))
    cluster.run(WAIT_US_MAXIMUM)
    assert WriteAnswer in map(type, answers + client.take(leader))


@pytest.mark.parametrize("process", [b"another process.", NO_PROCESS])
def test_a_result_is_repeated_whatever_process_the_write_names(
    cluster: InMemoryCluster, process: bytes
) -> None:
    client = cluster.connect()
    leader = cluster.leader()
    first = only(client.execute(Put(b"k", b"v")), WriteAnswer)
    assert client.send(leader, client.write(leader, {1: Put(b"k", b"v")}, process)) == [first]
