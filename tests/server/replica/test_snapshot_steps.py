"""Sending and receiving snapshots.

The loaded state is the frozen one, even if pieces are lost, repeated or damaged.
"""

from collections.abc import Iterator
from typing import Any
from unittest import mock

import pytest
from hypothesis import given
from hypothesis import strategies as st

from raftudp.core.congestion.runs import cut
from raftudp.core.consensus.inputs import SnapshotArrived, SnapshotDamaged, SnapshotProduced
from raftudp.core.consensus.outputs import PieceReceived, PieceToSend
from raftudp.core.consensus.replication_messages import InstallSnapshot
from raftudp.core.consensus.vocabulary import Cluster, Member, Membership, ServerId, SnapshotHead
from raftudp.core.store import state_machine
from raftudp.core.store.commands import Delete, Operation, Put
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.limits import (
    SNAPSHOT_PIECES_AHEAD_MAXIMUM,
)
from raftudp.server.replica.snapshots import snapshot_steps as module
from raftudp.server.replica.snapshots.snapshot_steps import IncomingSnapshots, OutgoingSnapshots
from tests.core.store.applying import empty_machine, execute, machine_with_session

INSTANCE_ID = b"i" * 16
LEADER = ServerId("ss-0", INSTANCE_ID)
OTHER = ServerId("ss-1", INSTANCE_ID)
MEMBERSHIP = Membership((Member("ss-0", "host:1", INSTANCE_ID), Member("ss-1", "host:2", None)))
CLUSTER = Cluster(INSTANCE_ID, 1, INSTANCE_ID)
PIECE_BYTES = 40


@pytest.fixture(scope="module", autouse=True)
def small_limits() -> Iterator[None]:
    """Small steps, so that a small store takes several."""
    with (
        mock.patch.object(module, "SNAPSHOT_PIECE_BYTES_MAXIMUM", PIECE_BYTES),
        mock.patch.object(state_machine, "SNAPSHOT_SLICE_BYTES", 100),
    ):
        yield


class Source:
    """A state machine with a session, its snapshots, and their expected content."""

    def __init__(self) -> None:
        self.machine = machine_with_session()
        self.outgoing = OutgoingSnapshots(self.machine, 0, PIECE_BYTES)
        self.produced: SnapshotProduced | None = None

    def begin(self) -> SnapshotHead:
        head = SnapshotHead(self.machine.last_applied, 1, MEMBERSHIP, 1, 1, CLUSTER)
        self.outgoing.begin(head)
        return head

    def produce(self) -> SnapshotProduced:
        """Produce the whole snapshot. Returns the last report."""
        while self.outgoing.is_producing:
            self.produced = self.outgoing.produce()
        assert self.produced is not None
        return self.produced

    def piece(self, number: int, snapshot: int = 1, pieces: int = 1) -> Any:
        """A piece or a run."""
        index = self.outgoing.index or 0
        count = 0 if self.outgoing.is_producing else self.count
        message = InstallSnapshot(3, 4, index, snapshot, number, count, b"")
        return self.outgoing.fill(PieceToSend(OTHER, message, snapshot, PIECE_BYTES, pieces))

    @property
    def count(self) -> int:
        return -(-self.outgoing.size_bytes // PIECE_BYTES)

    def pieces(self) -> list[InstallSnapshot]:
        """All pieces of the current snapshot."""
        begun = self.produce().snapshot
        return [self.piece(number, begun) for number in range(self.count)]


def source_with(keys: int) -> Source:
    source = Source()
    for number in range(keys):
        execute(source.machine, Put(b"key %03d" % number, b"v" * (number % 50)))
    return source


def pieces_of(keys: int) -> list[InstallSnapshot]:
    source = source_with(keys)
    source.begin()
    return source.pieces()


def receiver() -> IncomingSnapshots:
    return IncomingSnapshots(empty_machine)


def receive(
    incoming: IncomingSnapshots, pieces: list[InstallSnapshot], leader: ServerId = LEADER
) -> list[SnapshotArrived | SnapshotDamaged]:
    """All answers to these pieces, and to the work that follows."""
    answers = []
    for piece in pieces:
        answers.append(incoming.receive(PieceReceived(leader, piece)))
        answers += incoming.load(1_000_000)[0]
    return [answer for answer in answers if answer is not None]


def test_a_snapshot_is_sent_in_pieces():
    """All pieces except the last have the same size.

    A run has the same bytes as its pieces.
    """
    source = source_with(40)
    head = source.begin()
    assert source.outgoing.index == head.index
    reports = []
    while source.outgoing.is_producing:
        reports.append(source.outgoing.produce())
    sizes = [report.size_bytes for report in reports]
    assert sizes == sorted(sizes)
    assert len(set(sizes)) > 3
    last = SnapshotProduced(1, head.index, sizes[-1], PIECE_BYTES, True)
    assert reports[-1] == last == source.outgoing.produce(), "told again on demand"
    assert [report.is_complete for report in reports[:-1]] == [False] * (len(reports) - 1)
    sent = [source.piece(number) for number in range(source.count)]
    assert list(cut(source.piece(1, pieces=source.count - 1))) == sent[1:]
    assert {len(piece.data) for piece in sent[:-1]} == {PIECE_BYTES}
    assert 0 < len(sent[-1].data) <= PIECE_BYTES
    assert sum(len(piece.data) for piece in sent) == source.outgoing.size_bytes
    assert sent[0][:4] == (3, 4, head.index, 1)


def test_unknown_pieces_are_not_sent():
    """A piece after the last one, of an older snapshot, or of one that was released."""
    source = source_with(5)
    source.begin()
    assert source.piece(0) is None
    last = len(source.pieces())
    assert source.piece(last - 1) is not None
    assert source.piece(last) is None
    assert source.piece(10**9) is None
    source.begin()
    source.produce()
    assert source.piece(0, 1) is None
    assert source.piece(0, 2) is not None
    source.outgoing.release()
    assert source.piece(0, 2) is None
    assert (source.outgoing.index, source.outgoing.size_bytes) == (None, 0)
    assert source.outgoing.produce() is None


def test_releasing_ends_the_freeze():
    """A dropped snapshot uses no resources, and another one can start."""
    source = source_with(5)
    source.begin()
    source.outgoing.produce()
    source.outgoing.release()
    assert not source.outgoing.is_producing
    source.machine.freeze().release()
    source.begin()
    source.begin()
    assert source.produce().snapshot == 3
    source.machine.freeze().release()


def test_a_snapshot_of_another_index_is_an_error():
    """Its head must describe the frozen state."""
    source = source_with(1)
    with pytest.raises(AssertionError):
        source.outgoing.begin(SnapshotHead(1, 1, MEMBERSHIP, 1, 1, None))
    assert not source.outgoing.is_producing


@given(st.data())
def test_runs_can_overlap(data: st.DataObject):
    """Each byte is loaded once."""
    source = source_with(20)
    head = source.begin()
    count = len(source.pieces())
    spans = data.draw(st.lists(st.tuples(st.integers(0, count - 1), st.integers(1, 9))))
    runs = [source.piece(first, pieces=pieces) for first, pieces in [*spans, (0, count)]]
    incoming = receiver()
    assert receive(incoming, runs) == [SnapshotArrived(LEADER, 1, head)]
    assert incoming.take_state_machine().digest() == source.machine.digest()


def test_a_long_run_is_loaded_in_steps():
    """It may have more keys than one iteration may load."""
    source = source_with(60)
    source.begin()
    run = source.piece(0, pieces=len(source.pieces()))
    incoming = receiver()
    assert incoming.receive(PieceReceived(LEADER, run)) is None
    assert 3 <= incoming.load(3)[1] < 23
    assert incoming.has_work


operations = st.one_of(
    st.builds(Put, st.binary(max_size=3), st.binary(max_size=30)),
    st.builds(Delete, st.binary(max_size=3)),
)


@given(
    st.lists(operations, max_size=20),
    st.lists(st.lists(operations, max_size=3), max_size=20),
    st.data(),
)
def test_pieces_can_arrive_in_any_order(
    before: list[Operation], during: list[list[Operation]], data: st.DataObject
):
    """They are reordered, repeated, lost and sent again.

    The snapshot arrives once, with the frozen state.
    """
    source = Source()
    execute(source.machine, *before)
    head = source.begin()
    digest = source.machine.digest()
    for some in during:
        source.produced = source.outgoing.produce() or source.produced
        execute(source.machine, *some)
    pieces = source.pieces()
    early = data.draw(st.sets(st.integers(0, len(pieces) - 1)))
    pieces = [p._replace(count=0) if at in early else p for at, p in enumerate(pieces)]
    order = data.draw(st.permutations(pieces))
    doubled = data.draw(st.lists(st.sampled_from(pieces), max_size=5))
    lost = data.draw(st.sets(st.integers(0, len(order) - 1), max_size=5))
    incoming = receiver()
    answers = receive(incoming, [p for at, p in enumerate(order) if at not in lost] + doubled)
    answers += receive(incoming, [order[at] for at in sorted(lost)])
    assert answers == [SnapshotArrived(LEADER, 1, head)]
    machine = incoming.take_state_machine()
    assert machine.last_applied == head.index
    assert machine.digest() == digest
    assert not incoming.has_work


@given(st.lists(operations, max_size=10), st.data())
def test_damaged_pieces_are_detected(before: list[Operation], data: st.DataObject):
    """For any changed byte, the snapshot is rejected. When it is sent again, it arrives."""
    source = Source()
    execute(source.machine, *before)
    head = source.begin()
    pieces = source.pieces()
    place = data.draw(st.integers(0, len(pieces) - 1))
    wrong = bytearray(pieces[place].data)
    wrong[data.draw(st.integers(0, len(wrong) - 1))] ^= data.draw(st.integers(1, 255))
    damaged = list(pieces)
    damaged[place] = pieces[place]._replace(data=bytes(wrong))
    incoming = receiver()
    answers = []
    for piece in damaged:
        answers = receive(incoming, [piece])
        if answers:
            break
    assert answers == [SnapshotDamaged(LEADER, 1)]
    with pytest.raises(AssertionError):
        incoming.take_state_machine()
    assert receive(incoming, pieces) == [SnapshotArrived(LEADER, 1, head)]
    assert incoming.take_state_machine().digest() == source.machine.digest()


@given(st.data())
def test_contradictory_pieces_are_rejected(data: st.DataObject):
    """Another total or another index under the same number."""
    pieces = pieces_of(3)
    place = data.draw(st.integers(0, len(pieces) - 1))
    wrong = data.draw(
        st.sampled_from(
            [
                {"count": len(pieces) + 1},
                {"count": max(len(pieces) - 1, place + 1)},
                {"index": pieces[0].index + 1},
            ]
        )
    )
    changed = pieces[place]._replace(**wrong)
    if changed == pieces[place]:
        return
    rest = [piece for piece in pieces if piece is not pieces[place]]
    order = [*rest[:-1], changed] if data.draw(st.booleans()) else [changed, *rest]
    incoming = receiver()
    answers = receive(incoming, order)
    assert SnapshotDamaged(LEADER, 1) in answers
    assert not any(isinstance(answer, SnapshotArrived) for answer in answers)


def test_a_wrong_index_is_rejected():
    """All pieces may have the same wrong index, which differs from that in the head."""
    pieces = [piece._replace(index=99) for piece in pieces_of(3)]
    assert receive(receiver(), pieces)[0] == SnapshotDamaged(LEADER, 1)


def test_a_snapshot_without_its_end_is_rejected():
    """All pieces have arrived, but the total was too small."""
    *pieces, _ = pieces_of(3)
    short = [piece._replace(count=len(pieces)) for piece in pieces]
    assert receive(receiver(), short) == [SnapshotDamaged(LEADER, 1)]


def test_another_leader_or_snapshot_starts_again():
    """The pieces of the old snapshot are not mixed with it, and are freed over later iterations."""
    source = source_with(30)
    source.begin()
    first = source.pieces()
    execute(source.machine, Put(b"one more", b"v"))
    head = source.begin()
    second = source.pieces()
    incoming = receiver()
    assert receive(incoming, first[:-1]) == []
    assert receive(incoming, second[:3]) == []
    assert receive(incoming, second[:-1], OTHER) == []
    assert receive(incoming, second[-1:], OTHER) == [SnapshotArrived(OTHER, 2, head)]
    assert receive(incoming, second, OTHER) == [], "it has arrived; pieces of it say nothing new"
    assert incoming.take_state_machine().digest() == source.machine.digest()


def test_loading_takes_several_iterations():
    """When the only missing piece arrives, each iteration loads only what the budget allows."""
    pieces = pieces_of(60)
    incoming = receiver()
    for piece in pieces[:0:-1]:
        assert incoming.receive(PieceReceived(LEADER, piece)) is None
        assert not incoming.has_work
    loaded = []
    with mock.patch.object(module.SnapshotDecoder, "feed", autospec=True) as feed:
        feed.side_effect = lambda _, data: loaded.append(len(data)) or []
        assert incoming.receive(PieceReceived(LEADER, pieces[0])) is None
        assert incoming.load(3)[1] == 3
        assert sum(loaded) == 3 * PIECE_BYTES
        assert incoming.has_work
        assert incoming.load(0)[1] == 0
        assert incoming.load(3)[1] == 3
        assert sum(loaded) == 6 * PIECE_BYTES


def test_pieces_that_arrive_faster_than_they_are_loaded_are_dropped():
    """Otherwise they would fill the memory, or be too far ahead."""
    incoming = receiver()
    for number in range(SNAPSHOT_PIECES_AHEAD_MAXIMUM):
        if incoming.is_congested:
            break
        assert (
            incoming.receive(PieceReceived(LEADER, InstallSnapshot(1, 1, 5, 1, number, 0, b"x")))
            is None
        )
    assert incoming.is_congested and number > SNAPSHOT_PIECES_AHEAD_MAXIMUM // 2


@pytest.mark.parametrize("beyond", [0, 1])
def test_pieces_too_far_ahead_are_refused(beyond: int):
    """At most two windows are kept. The result reports the others."""
    piece = InstallSnapshot(1, 1, 5, 1, 2 * SNAPSHOT_PIECES_AHEAD_MAXIMUM - 1 + beyond, 0, b"x")
    answer = receiver().receive(PieceReceived(LEADER, piece))
    assert answer == ([None, SnapshotDamaged(LEADER, 1)][beyond])


def test_pieces_after_the_end_are_rejected():
    """More pieces than the total, received or only announced."""
    pieces = [piece._replace(count=0) for piece in pieces_of(3)]
    behind = pieces[-1]._replace(number=len(pieces))
    announced = pieces[0]._replace(count=len(pieces) + 1)
    for order in ([behind, *pieces], [announced, *pieces[1:]]):
        assert receive(receiver(), order) == [SnapshotDamaged(LEADER, 1)]


def test_old_state_machines_are_freed_in_steps():
    """Each call of `free_some` frees a part, until nothing is left."""
    incoming = receiver()
    source = source_with(200)
    source.begin()
    assert receive(incoming, source.pieces()[:-1]) == []
    incoming.abandon()
    incoming.retire(source.machine)
    turns = 0
    with mock.patch.object(
        ReplicatedState, "free_some", side_effect=[True, True, False, True, False]
    ):
        while incoming.has_retired:
            assert incoming.free_some()
            turns += 1
    assert turns == 5
