"""The production of a snapshot does not delay other work, and always ends."""

from __future__ import annotations

from collections.abc import Iterator
from random import Random
from unittest import mock

import pytest

from raftudp.consensus.inputs import Input, SnapshotProduced
from raftudp.consensus.messages import AddressedMessage, InstallSnapshot, TimeoutNow
from raftudp.consensus.outputs import Outputs, PieceReceived
from raftudp.consensus.server import Server, ServerConfiguration
from raftudp.consensus.vocabulary import Member, Membership, ServerId, SnapshotHead
from raftudp.limits import SNAPSHOT_BACKLOG_BYTES, SNAPSHOT_PAUSE_US
from raftudp.replica.compaction import Compaction
from raftudp.replica.snapshot_work import SnapshotWork
from raftudp.store import state_machine
from raftudp.store.commands import Put
from raftudp.store.state_machine import FrozenState, ReplicatedState
from raftudp.wire.client_messages import Backup
from tests.store.applying import empty_machine, execute, machine_with_session

IDENTITY = ServerId("ss-0", b"i" * 16)
MEMBERSHIP = Membership((Member("ss-0", "host:1", IDENTITY.instance_id),))
BODY_BYTES = 944
NOW_US = 7_000_000


def work_for(machine: ReplicatedState, files: SlowDisk | None = None) -> SnapshotWork:
    configuration = ServerConfiguration(IDENTITY, (("ss-0", "host:1"),), BODY_BYTES)
    return SnapshotWork(
        Server(configuration, Random(1), 0),
        machine,
        make_state_machine=empty_machine,
        body_bytes=BODY_BYTES,
        compaction=Compaction(),
        files=files,
    )


@pytest.fixture
def work() -> Iterator[SnapshotWork]:
    """The production of a snapshot with many slices, which was just started."""
    machine = machine_with_session()
    execute(machine, *(Put(b"key %03d" % number, b"v" * 90) for number in range(1, 60)))
    work = work_for(machine)
    work._outgoing.begin(SnapshotHead(machine.last_applied, 1, MEMBERSHIP, 1, 1, None))
    with mock.patch.object(state_machine, "SNAPSHOT_SLICE_BYTES", 100):
        yield work


def is_complete(news: list[Input]) -> bool:
    return any(isinstance(one, SnapshotProduced) and one.is_complete for one in news)


def test_an_iteration_produces_one_slice(work: SnapshotWork) -> None:
    """Even with little data, so that new messages wait only for one slice."""
    with mock.patch.object(
        FrozenState, "read", autospec=True, side_effect=FrozenState.read
    ) as read:
        for turn in range(1, 20):
            work.continue_work(NOW_US, is_idle=True)
            assert read.call_count == turn


def test_slices_are_produced_under_constant_load(work: SnapshotWork) -> None:
    """One after each pause, so the snapshot is finished."""
    now_us = NOW_US
    work.continue_work(now_us, is_idle=True)
    with mock.patch.object(
        FrozenState, "read", autospec=True, side_effect=FrozenState.read
    ) as read:
        assert work.continue_work(now_us, is_idle=False) == []
        assert work.continue_work(now_us + SNAPSHOT_PAUSE_US - 1, is_idle=False) == []
        assert read.call_count == 0
        assert work.continue_work(now_us + SNAPSHOT_PAUSE_US, is_idle=False) != []
        assert read.call_count == 1
    news: list[Input] = []
    while not is_complete(news):
        assert work.is_pending
        now_us += SNAPSHOT_PAUSE_US
        news = work.continue_work(now_us, is_idle=False)
    assert not work.is_pending


def test_a_follower_that_lacks_the_state_comes_before_a_backup(work: SnapshotWork) -> None:
    """Only one of them can freeze the store. The backup waits."""
    token = b"t" * 16
    assert work.backups.begin(token, NOW_US)
    work.compact(NOW_US)
    assert work.backups.is_wanted and not work.backups.is_producing
    while work.is_pending:
        work.continue_work(NOW_US, is_idle=True)
    head = SnapshotHead(60, 1, MEMBERSHIP, 1, 1, None)
    with mock.patch.object(Server, "snapshot_head", return_value=head):
        work.compact(NOW_US)
        assert work.backups.is_producing and work.is_pending
        work._outgoing.release()
        news = work.handle_outputs(Outputs(wants_snapshot=True))
    assert any(isinstance(one, SnapshotProduced) for one in news)
    assert not work.backups.is_known(Backup(1, token, 0)) and not work.backups.is_producing
    while work.is_pending:
        news = work.continue_work(NOW_US, is_idle=True)
    assert is_complete(news)


class SlowDisk:
    """Snapshot files with one stream, which writes only when the test says so."""

    is_due = False

    def __init__(self) -> None:
        self.backlog_bytes = 0

    def begin_own(self) -> SlowDisk:
        raise AssertionError("nothing is due")

    def finish_own(self, index: int) -> None:
        raise AssertionError("nothing is due")

    def begin_received(self) -> SlowDisk:
        return self

    def write(self, data: bytes) -> None:
        self.backlog_bytes += len(data)

    def abandon(self) -> None:
        self.backlog_bytes = 0


def test_pieces_that_wait_for_the_disk_are_limited() -> None:
    """While the disk is too slow for an arriving snapshot, its pieces are dropped, but no other
    messages.
    """
    disk, leader = SlowDisk(), ServerId("ss-1", b"l" * 16)
    work = work_for(empty_machine(), disk)
    data = (2**20).to_bytes(4) + bytes(800)
    piece = InstallSnapshot(1, 1, 9, 1, 0, 0, data)
    addressed_messages = [
        AddressedMessage(leader, IDENTITY, None, piece),
        AddressedMessage(leader, IDENTITY, None, TimeoutNow(1)),
    ]
    assert work.without_excess_pieces(addressed_messages) == addressed_messages
    work.handle_outputs(Outputs(pieces_received=[PieceReceived(leader, piece)]))
    assert disk.backlog_bytes == len(data)
    disk.backlog_bytes = SNAPSHOT_BACKLOG_BYTES - 1
    assert work.without_excess_pieces(addressed_messages) == addressed_messages
    disk.backlog_bytes = SNAPSHOT_BACKLOG_BYTES
    assert work.without_excess_pieces(addressed_messages) == addressed_messages[1:]
    disk.backlog_bytes = 0
    assert work.without_excess_pieces(addressed_messages) == addressed_messages
