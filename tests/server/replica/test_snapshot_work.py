"""The production of a snapshot does not delay other work, and always ends."""

from collections.abc import Callable, Iterator
from random import Random
from unittest import mock

import pytest

from raftudp.core.consensus.inputs import Input, SnapshotArrived, SnapshotProduced
from raftudp.core.consensus.messages import AddressedMessage, TimeoutNow
from raftudp.core.consensus.outputs import Outputs, PieceReceived, PieceToSend
from raftudp.core.consensus.replication_messages import InstallSnapshot
from raftudp.core.consensus.server import Server, ServerConfiguration
from raftudp.core.consensus.state import NEVER
from raftudp.core.consensus.vocabulary import Member, Membership, ServerId, SnapshotHead
from raftudp.core.store import state_machine
from raftudp.core.store.commands import Put
from raftudp.core.store.state_machine import FrozenState, ReplicatedState
from raftudp.core.store.work import STEP_WORK
from raftudp.formats.wire.admin_messages import DigestRequest
from raftudp.formats.wire.client_messages import Backup
from raftudp.limits import KEY_BYTES_MAXIMUM, SNAPSHOT_BACKLOG_BYTES, VALUE_BYTES_MAXIMUM
from raftudp.server.replica.scheduling.alarms import NOW
from raftudp.server.replica.snapshots.compaction import Compaction
from raftudp.server.replica.snapshots.snapshot_steps import OutgoingSnapshots
from raftudp.server.replica.snapshots.snapshot_work import DISK_WAIT_US, RETRY_US, SnapshotWork
from tests.core.store.applying import empty_machine, execute, machine_with_session
from tests.in_memory_cluster import InMemoryCluster

IDENTITY = ServerId("ss-0", b"i" * 16)
MEMBERSHIP = Membership((Member("ss-0", "host:1", IDENTITY.instance_id),))
BODY_BYTES = 944
NOW_US = 7_000_000


def work_for(machine: ReplicatedState, files: SlowDisk | None = None) -> SnapshotWork:
    configuration = ServerConfiguration(IDENTITY, (("ss-0", "host:1"),), BODY_BYTES)
    return SnapshotWork(
        Server(configuration, Random(1), 0),
        machine,
        [],
        make_state_machine=empty_machine,
        compaction=Compaction(),
        files=files,
        report=mock.Mock(),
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


def take_news(work: SnapshotWork) -> list[Input]:
    news = work._core_inputs.copy()
    work._core_inputs.clear()
    return news


def step(work: SnapshotWork) -> list[Input]:
    """The news for the core after one step."""
    work.step(NOW_US)
    work.alarm.reset()
    return take_news(work)


def handle(work: SnapshotWork, outputs: Outputs) -> list[Input]:
    """The news for the core after these outputs."""
    work.handle_outputs(outputs, 0, NOW_US)
    work.load(4_096)
    return take_news(work)


def is_pending(work: SnapshotWork) -> bool:
    return work.alarm.due_us == NOW


def is_complete(news: list[Input]) -> bool:
    return any(isinstance(one, SnapshotProduced) and one.is_complete for one in news)


def test_a_step_produces_one_slice(work: SnapshotWork) -> None:
    """Even with little data, so that new messages wait only for one slice."""
    with mock.patch.object(
        FrozenState, "read", autospec=True, side_effect=FrozenState.read
    ) as read:
        for turn in range(1, 20):
            step(work)
            assert read.call_count == turn


def test_a_follower_that_lacks_the_state_comes_before_a_backup(work: SnapshotWork) -> None:
    """Only one of them can freeze the store. The backup waits."""
    token = b"t" * 16
    assert work.backups.begin(token, NOW_US)
    work.begin_due(NOW_US)
    assert work.backups.is_wanted and not work.backups.is_producing
    while is_pending(work):
        step(work)
    head = SnapshotHead(60, 1, MEMBERSHIP, 1, 1, None)
    with mock.patch.object(Server, "snapshot_head", return_value=head):
        work.begin_due(NOW_US)
        assert work.backups.is_producing and is_pending(work)
        work._outgoing.release()
        news = handle(work, Outputs(wants_snapshot=True))
    assert any(isinstance(one, SnapshotProduced) for one in news)
    assert not work.backups.is_known(Backup(1, token, 0)) and not work.backups.is_producing
    while is_pending(work):
        news = step(work)
    assert is_complete(news)


def test_an_overdrawn_iteration_produces_no_further_slice(work: SnapshotWork) -> None:
    """The core can ask for a new snapshot in each step. It gets it in the next iteration."""
    assert not work.handle_outputs(Outputs(wants_snapshot=True), -STEP_WORK, NOW_US)
    assert not take_news(work)
    assert is_pending(work) and isinstance(step(work)[0], SnapshotProduced)


class SlowDisk:
    """Snapshot files with one stream, which writes only when the test says so."""

    is_due = needs_rewrite = False

    def __init__(self) -> None:
        self.backlog_bytes = 0

    def note_work(self, work: int) -> None:
        raise AssertionError("nothing is applied")

    def begin_rewrite(self, index: int, entries: object) -> None:
        raise AssertionError("nothing is lost")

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
    disk = SlowDisk()
    leader = ServerId("ss-1", b"l" * 16)
    work = work_for(empty_machine(), disk)
    data = (2**20).to_bytes(4) + bytes(800)
    piece = InstallSnapshot(1, 1, 9, 1, 0, 0, data)
    addressed_messages = [
        AddressedMessage(leader, IDENTITY, None, piece),
        AddressedMessage(leader, IDENTITY, None, TimeoutNow(1)),
    ]
    assert work.without_excess_pieces(addressed_messages) == addressed_messages
    handle(work, Outputs(pieces_received=[PieceReceived(leader, piece)]))
    assert disk.backlog_bytes == len(data)
    disk.backlog_bytes = SNAPSHOT_BACKLOG_BYTES - 1
    assert work.without_excess_pieces(addressed_messages) == addressed_messages
    disk.backlog_bytes = SNAPSHOT_BACKLOG_BYTES
    assert work.without_excess_pieces(addressed_messages) == addressed_messages[1:]
    disk.backlog_bytes = 0
    assert work.without_excess_pieces(addressed_messages) == addressed_messages


def head_at(index: int) -> SnapshotHead:
    return SnapshotHead(index, 1, MEMBERSHIP, 1, 1, None)


class Scene:
    """A store with one key, and files that record their calls."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        monkeypatch.setattr(Server, "snapshot_head", lambda _, index: head_at(index))
        self.machine = machine_with_session()
        execute(self.machine, Put(b"k", b"old"))
        self.own = mock.Mock(backlog_bytes=0)
        self.received = mock.Mock(backlog_bytes=0)
        self.files = mock.Mock(is_due=False, needs_rewrite=False)
        self.files.begin_own.return_value = self.own
        self.files.begin_received.return_value = self.received
        self.work = work_for(self.machine, self.files)

    def begin_saving(self) -> None:
        self.files.is_due = True
        self.work.begin_due(NOW_US)
        self.files.is_due = False

    def finish(self) -> list[Input]:
        """Do all pending work."""
        news: list[Input] = []
        while is_pending(self.work):
            news += step(self.work)
        return news

    def serve_follower(self) -> None:
        news = handle(self.work, Outputs(wants_snapshot=True, serves_snapshot=True))
        assert is_complete(news + self.finish())

    def install(self) -> None:
        """A leader sends its snapshot, in one piece."""
        leaders = machine_with_session()
        execute(leaders, Put(b"k", b"old"), Put(b"k", b"new"))
        outgoing = OutgoingSnapshots(leaders)
        outgoing.begin(head_at(3))
        while outgoing.is_producing:
            outgoing.produce()
        piece = outgoing.fill(
            PieceToSend(IDENTITY, InstallSnapshot(1, 1, 3, 1, 0, 1, b""), 1, BODY_BYTES, 1)
        )
        assert piece is not None
        news = handle(self.work, Outputs(pieces_received=[PieceReceived(IDENTITY, piece)]))
        assert news == [SnapshotArrived(IDENTITY, 1, head_at(3))]
        handle(self.work, Outputs(installed=head_at(3)))
        assert self.machine.digest() == leaders.digest()

    def end_instance(self) -> None:
        self.work.abandon()


@pytest.fixture
def scene(monkeypatch: pytest.MonkeyPatch) -> Scene:
    return Scene(monkeypatch)


INTERRUPTIONS = [Scene.serve_follower, Scene.install, Scene.end_instance]


@pytest.mark.parametrize("interrupt", INTERRUPTIONS)
def test_an_interrupted_snapshot_never_replaces_the_log(
    scene: Scene, interrupt: Callable[[Scene], None]
) -> None:
    """Its file is dropped. The next snapshot is saved completely."""
    scene.begin_saving()
    step(scene.work)
    interrupt(scene)
    scene.finish()
    assert [call[0] for call in scene.own.method_calls] == ["write", "abandon"]
    scene.files.finish_own.assert_not_called()
    scene.begin_saving()
    scene.finish()
    scene.files.finish_own.assert_called_once_with(scene.machine.last_applied)


@pytest.mark.parametrize("interrupt", INTERRUPTIONS)
def test_an_interrupted_digest_is_not_reported(
    scene: Scene, interrupt: Callable[[Scene], None]
) -> None:
    """The client is told to name another index, and that digest is computed."""
    digests = scene.work.digests
    assert digests.answer(DigestRequest(1, 2), NOW_US).is_expected
    scene.work.begin_due(NOW_US)
    assert digests.is_computing
    interrupt(scene)
    execute(scene.machine, Put(b"other", b""))
    assert not digests.answer(DigestRequest(2, 2), NOW_US).is_expected
    again = DigestRequest(3, scene.machine.last_applied)
    digests.answer(again, NOW_US)
    scene.work.begin_due(NOW_US)
    scene.finish()
    assert digests.answer(again, NOW_US).keys_count == 2


def test_the_file_of_an_incomplete_snapshot_is_dropped(scene: Scene) -> None:
    """When another snapshot arrives in its place."""
    piece = InstallSnapshot(1, 1, 9, 7, 0, 0, (2**20).to_bytes(4))
    handle(scene.work, Outputs(pieces_received=[PieceReceived(IDENTITY, piece)]))
    second = scene.files.begin_received.return_value = mock.Mock(backlog_bytes=0)
    scene.install()
    assert (scene.received.abandon.call_count, second.abandon.call_count) == (1, 0)


def test_an_incomplete_snapshot_is_dropped_when_entries_overtake_it(scene: Scene) -> None:
    """A new leader has sent entries in its place. The loaded keys would stay in memory, and the
    file on the disk, until another snapshot arrives.
    """
    piece = InstallSnapshot(1, 1, 4, 7, 0, 0, (2**20).to_bytes(4))
    handle(scene.work, Outputs(pieces_received=[PieceReceived(IDENTITY, piece)]))
    for is_overtaken in (False, True):
        execute(scene.machine, Put(b"k", b"new"))
        scene.work.begin_due(NOW_US)
        assert scene.received.abandon.called == is_pending(scene.work) == is_overtaken
    scene.finish()
    scene.work.begin_due(NOW_US)
    assert not is_pending(scene.work)


def test_saving_waits_for_a_slow_disk(scene: Scene) -> None:
    """The loop sleeps meanwhile, and wakes up without any other event."""
    scene.begin_saving()
    scene.own.backlog_bytes = SNAPSHOT_BACKLOG_BYTES
    scene.finish()
    assert (scene.own.write.called, scene.work.alarm.due_us) == (False, NOW_US + DISK_WAIT_US)
    scene.own.backlog_bytes = 0
    step(scene.work)
    scene.finish()
    assert (scene.files.finish_own.called, scene.work.alarm.due_us) == (True, NEVER)


@pytest.mark.parametrize(
    "sizes",
    [(KEY_BYTES_MAXIMUM + 1, 1), (1, VALUE_BYTES_MAXIMUM + 1), (1, 3 * VALUE_BYTES_MAXIMUM)],
)
def test_an_invalid_snapshot_never_replaces_the_log(
    monkeypatch: pytest.MonkeyPatch, sizes: tuple[int, int]
) -> None:
    """A faulty command has written too much. Saving works again when the key is gone."""
    scene = Scene(monkeypatch)
    key, value = map(bytes, sizes)
    scene.machine.store.put(key, value, 2)
    for _ in range(2):  # the second attempt is too early
        scene.begin_saving()
        scene.finish()
    scene.files.finish_own.assert_not_called()
    scene.own.abandon.assert_called_once()
    assert "is too long" in str(scene.work._report.call_args)
    scene.machine.store.delete(key, 2)
    scene.files.is_due = True
    scene.work.begin_due(NOW_US + RETRY_US)
    scene.finish()
    scene.files.finish_own.assert_called_once()


def test_an_invalid_snapshot_is_not_sent(monkeypatch: pytest.MonkeyPatch) -> None:
    scene = Scene(monkeypatch)
    scene.machine.store.put(b"large", bytes(VALUE_BYTES_MAXIMUM + 1), 2)
    for _ in range(2):
        handle(scene.work, Outputs(wants_snapshot=True, serves_snapshot=True))
        scene.finish()
    assert scene.work._outgoing.index is None and not scene.machine.store.is_frozen
    scene.work._report.assert_called_once()


def test_a_follower_catches_up_when_the_invalid_key_is_gone(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The core knows the first slices of the dropped snapshot, so it asks for no other one."""
    monkeypatch.setattr("raftudp.server.replica.snapshots.snapshot_work.RETRY_US", 4_000_000)
    cluster = InMemoryCluster(3, compaction=Compaction(4, 2_000)).create_cluster()
    leader = cluster.leader()
    client = cluster.connect()
    client.open_session(leader)
    for number in range(30):
        client.execute(Put(b"%d" % number, b"v"))
    monkeypatch.setattr(leader.replica._observer, "handle_format_fault", mock.Mock())
    store = leader.state.store
    store.put(b"large", bytes(VALUE_BYTES_MAXIMUM + 1), store.changed_at)
    follower = cluster.restart(cluster.follower().name)
    cluster.run(3_000_000)
    assert follower.replica.last_applied == 0
    store.delete(b"large", store.changed_at)
    cluster.run(10_000_000)
    assert follower.replica.last_applied == leader.replica.last_applied


def test_a_snapshot_that_cannot_be_decoded_is_reported(work: SnapshotWork) -> None:
    piece = InstallSnapshot(1, 1, 9, 1, 0, 1, bytes(9))
    handle(work, Outputs(pieces_received=[PieceReceived(IDENTITY, piece)]))
    assert "The snapshot from ss-0 can't be decoded" in work._report.call_args.args[0].message
