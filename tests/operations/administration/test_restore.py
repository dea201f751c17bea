"""The command `restore` against a real store without a network: empty clusters and failures."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import patch

import pytest

from raftudp.client.results import Administered, Fetched, Reported, RestoreResult
from raftudp.common.compat.levels import ONE_REVISION
from raftudp.core.consensus.vocabulary import Cluster, Member, Membership, SnapshotHead
from raftudp.core.store.commands import Command, OpenSession, Operation, Outcome, Put
from raftudp.core.store.keys.items import Item
from raftudp.core.store.keys.leases import lease_name
from raftudp.core.store.keys.records import KeyValue, key_value_of, record_of
from raftudp.core.store.keys.revisions import STEP, Revisions
from raftudp.core.store.keys.slices import RecordsSlice, TtlsSlice
from raftudp.core.store.login_record import LoginRecord, encode_logins
from raftudp.core.store.restores import commands
from raftudp.core.store.restores.commands import (
    BeginRestore,
    CancelRestore,
    RestoreBlock,
    SwitchRestore,
)
from raftudp.core.store.slices import LeasesSlice, MachineSlice, PartsSlice, RevisionsSlice, Slice
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.errors import (
    BackupError,
    ClientError,
    LockHeld,
    LockLost,
    NoAnswer,
    NotDone,
    OutcomeUnknown,
    RestoreInProgress,
)
from raftudp.feature_level import FLOOR, LEVEL_SUPPORTED
from raftudp.formats.encoding.records import decode_command, encode_command
from raftudp.formats.encoding.snapshots import SnapshotDecoder, SnapshotEncoder
from raftudp.formats.wire.admin_messages import Figure
from raftudp.formats.wire.client_messages import BackupBlock
from raftudp.limits import (
    ACCESS_PREFIX,
    CODE_PREFIX,
    LOCK_PREFIX,
    LOGIN_RECORD_PREFIX,
    REQUEST_RECORD_PREFIX,
    RESTORE_BLOCK_RECORDS_MAXIMUM,
    RESTORE_BLOCK_SLICES_MAXIMUM,
    SYSTEM_RESERVE_BYTES,
    TOKEN_RECORD_PREFIX,
)
from raftudp.operations.administration.administrative_command import CommandSettings
from raftudp.operations.administration.backup_places import StandardOutput
from raftudp.operations.administration.cluster_creation import CreatedCluster
from raftudp.operations.administration.lease_modes import LeaseMode
from raftudp.operations.administration.replacement import Replacement
from raftudp.operations.administration.restore import Restored, restore
from raftudp.operations.administration.restore_blocks import blocks_of
from raftudp.operations.administration.restore_plan import RestoreOptions
from raftudp.system.marker.content import MarkerContent, MarkerState
from raftudp.system.marker.file_marker import FileMarker
from tests.operations.administration.fake_servers import Server
from tests.operations.administration.test_backup import (
    CLUSTER,
    ITEMS,
    Clock,
    Source,
    backed_up,
    stream,
)

HERE = Cluster(b"h" * 16, 1, b"e" * 16)
CREATED = MarkerContent(
    MarkerState.CREATED, HERE, Membership((Member("ss-0", "host:1", b"i" * 16),))
)


class Target:
    """A cluster that has keys. It can't be created or recovered, so an attempt would fail."""

    def __init__(
        self,
        held: Iterable[Item] = (),
        *,
        data: bytes = b"",
        cluster: Cluster | None = HERE,
        is_silent: bool = False,
    ) -> None:
        """`data`: the stream of its state, if it has more than `held`."""
        self.state = ReplicatedState(decode_command)
        decoder = SnapshotDecoder()
        for taken in decoder.feed(data or stream(HERE, sorted(held))):
            self.state.load(taken)
        self.state.finish_loading(9, decoder.head.level)
        self.state.apply_level(10, LEVEL_SUPPORTED)
        self.state.apply_command(11, 2, encode_command(Command(b"c" * 16, 0, 0, 0, OpenSession())))
        self.cluster = cluster
        self.is_silent = is_silent
        self.machine: MachineSlice | None = None
        """It is kept beside the store, which would need a class for it."""
        self._pieces: list[MachineSlice] = []
        self.before: dict[type, Callable[[], object] | BaseException | Outcome] = {}
        """What happens before, or in place of, the next command of a type."""
        self.on_wait: Callable[[], None] = lambda: None
        """Called when a restore waits for the lock."""
        self.is_locked = False
        self.figures = {"pause_us": 0, "level_supported": LEVEL_SUPPORTED}
        self.steps: list[object] = []
        """The requests that write, in order."""
        self.reported_backups = 0

    @property
    def held(self) -> dict[bytes, KeyValue]:
        keys, records, _ = self.state.store.records.page(None)
        return dict(zip(keys, map(key_value_of, keys, records), strict=True))

    def apply(self, operation: Operation) -> Outcome:
        index = self.state.last_applied + 1
        command = Command(b"c" * 16, 11, index - 11, index - 11, operation)
        return self.state.apply_command(index, 2, encode_command(command))[1].outcome

    def execute(self, command: commands.RestoreOperation, *, timeout: float) -> RestoreResult:
        event = self.before.pop(type(command), lambda: None)
        if isinstance(event, BaseException):
            raise event
        if isinstance(event, Outcome):
            return RestoreResult(event, 0)
        event()
        self.steps.append(type(command))
        if isinstance(command, BeginRestore):
            if command.expects_empty and command.machine and self.machine:
                return RestoreResult(Outcome.DIFFERENT, 0)
            command, self._pieces = command._replace(machine="", machine_version=0), []
        elif isinstance(command, RestoreBlock):
            self._pieces = [one for one in command.slices if isinstance(one, MachineSlice)]
            command = command._replace(slices=command.slices[len(self._pieces) :])
        elif isinstance(command, SwitchRestore) and self._pieces:
            self.machine = self._pieces[0]._replace(data=b"".join(one.data for one in self._pieces))
        return RestoreResult(self.apply(command), 0)

    def send_blocks(
        self, blocks: Iterable[RestoreBlock], *, timeout: float
    ) -> Iterator[tuple[RestoreBlock, RestoreResult]]:
        return ((block, self.execute(block, timeout=timeout)) for block in blocks)

    def ask_status(
        self, servers: Sequence[str], *, timeout: float
    ) -> Mapping[str, Reported | ClientError]:
        if self.is_silent:
            return {server: NoAnswer("silent", "silent") for server in servers}
        answer = Server("ss-0", "host:1").status()._replace(cluster=self.cluster, state="ready")
        return {server: Reported(answer) for server in servers}

    def open_cluster(self, cluster: Cluster, *, timeout: float) -> Administered:
        return Administered("host:1")

    @contextmanager
    def lock(self, name: str, *, wait: bool, **_: float) -> Iterator[object]:
        if wait:
            self.on_wait()
        if self.is_locked:
            raise LockHeld("held")
        self.is_locked, self.held_lock = True, SimpleNamespace(left_s=1)
        self.steps.append("lock")
        try:
            yield self.held_lock
        finally:
            self.is_locked = False
        if not self.held_lock.left_s:
            raise LockLost("lost")

    def report_backup(self, *_: object, timeout: float) -> None:
        self.reported_backups += 1

    def put(self, key: bytes, value: bytes, **_: float) -> None:
        self.latest_command = Item(key, value, 1)

    def get(self, key: bytes, *, timeout: float) -> Item:
        return self.latest_command

    def pending(self, *, timeout: float) -> None:
        """Like a leader that does not know the question."""

    def transact(self, *_: object, **__: object) -> None:
        if self.state.restore is not None:
            raise RestoreInProgress("a restore is running")

    def ask_diagnosis(self, servers: Iterable[str]) -> Mapping[str, object]:
        return {"host:1": SimpleNamespace(figures=[Figure(*one) for one in self.figures.items()])}

    def ask_for_block(self, *_: object, timeout: float) -> None:
        """Like a replica that gives one block at a time."""

    def fetch_backup(
        self, token: bytes, number: int, server: str | None, *, timeout: float
    ) -> Fetched:
        """All of the present data in one block."""
        if self.state.restore is not None and self.state.restore.is_closed:
            raise RestoreInProgress("a restore is running")
        index, encoder = self.state.last_applied, SnapshotEncoder()
        frozen = self.state.freeze(only_data=True)
        slices = [one for one in iter(frozen.read, None) if not hasattr(one, "sessions")]
        frozen.release()
        head = SnapshotHead(index, 2, CREATED.membership, 1, 1, self.cluster, ONE_REVISION)
        slices = [self.machine, *slices] if self.machine else slices
        data = b"".join([encoder.head(head), *map(encoder.slice, slices), encoder.end()])
        return Fetched("host:1", BackupBlock(1, index, 1, len(data), data))


@pytest.fixture
def place(tmp_path: Path) -> Path:
    """The path of a backup, and the marker file of a new cluster."""
    backed_up(Source(), tmp_path / "backup")
    assert FileMarker(tmp_path / "marker").create(CREATED)
    return tmp_path


class Asked:
    """An administrator who confirms or refuses."""

    def __init__(self, *, agrees: bool = True, meanwhile: Callable[[], object] = tuple) -> None:
        self._meanwhile = meanwhile
        self.agrees = agrees
        self.lines: list[str] = []

    def __call__(self, cluster_id: bytes, lines: Sequence[str]) -> None:
        self.cluster_id = cluster_id
        self.lines = list(lines)
        self._meanwhile()
        if not self.agrees:
            raise BackupError("not confirmed")


def run_restore(
    place: Path,
    target: Target,
    confirm: Asked | None = None,
    save_to: Path | StandardOutput | None = None,
    *,
    file: str = "backup",
    tell: Callable[[str], None] = print,
    keys_only: bool = False,
    leases: commands.LeaseRule | None = None,
    keep: tuple[bytes, ...] = (),
    resumes: bool = False,
    include: tuple[str, ...] = (),
    **others: object,
) -> Restored:
    """By default, the administrator refuses to replace data."""
    clock = Clock()
    settings = CommandSettings(0.1, tell, clock=clock, sleep=clock.sleep)
    cluster = [("ss-0", "host:1")], FileMarker(place / "marker"), target, settings
    mode = None if leases is None else LeaseMode[leases.name]
    replacement = Replacement(confirm or Asked(agrees=False), save_to or place / "saved")
    with patch.multiple(
        "raftudp.operations.administration.restore",
        RestoreRequests=lambda fake: fake,
        AdminSteps=lambda fake: fake,
    ):
        return restore(
            place / file,
            *cluster,
            replacement=replacement,
            options=RestoreOptions(keys_only, mode, keep, resumes, include),
            **others,
        )


def restored(place: Path, target: Target, *, keys_only: bool = False) -> None:
    done = run_restore(place, target, keys_only=keys_only)
    assert not done.created.is_new and done.facts.keys == len(ITEMS)
    assert [item[:2] for item in target.held.values()] == [item[:2] for item in ITEMS]


def test_an_empty_cluster_gets_everything(place: Path) -> None:
    """All keys and values of the backup."""
    restored(place, Target())


@pytest.mark.parametrize(
    ("command", "error", "state"),
    [
        (BeginRestore, OutcomeUnknown("no leader", None), "may refuse requests"),
        (RestoreBlock, NoAnswer("no leader", "no-leader"), "refuses reads and writes"),
        (RestoreBlock, KeyboardInterrupt(), "refuses reads and writes"),
        (RestoreBlock, BackupError("the file has changed"), "refuses reads and writes"),
        (SwitchRestore, NotDone("no leader"), "refuses reads and writes"),
        (SwitchRestore, OutcomeUnknown("no leader", None), "either all of the backup, or"),
    ],
)
def test_an_interrupted_restore_is_finished(
    place: Path, command: type, error: BaseException, state: str
) -> None:
    """The error has the state and both commands. An empty cluster is never opened by a failure."""
    target = Target()
    target.before[command] = error
    with pytest.raises(
        BackupError, match=rf"(?s){state}.*same command again.*\nraftudp .*--cancel"
    ):
        restored(place, target)
    assert not target.held and CancelRestore not in target.steps
    restored(place, target)


@pytest.mark.parametrize(
    "other",
    [
        Item(b"key-1", b"another value", 1),
        Item(b"key-11", b"", 1),
        Item(b"a", b"", 1),
        Item(b"z", b"", 1),
    ],
)
def test_a_cluster_with_other_data_needs_a_confirmation(place: Path, other: Item) -> None:
    """Any other key counts, at any position. Nothing is changed."""
    target = Target([ITEMS[0], other])
    with pytest.raises(BackupError, match="not confirmed"):
        restored(place, target)
    assert len(target.held) == 2
    assert target.steps == ["lock"], "neither the level nor the revisions were raised"


OTHER = Item(b"other", b"of another backup", 1)


def test_two_restores_do_not_mix_their_keys(place: Path) -> None:
    """The second one starts when the first one has begun. It changes nothing."""
    backed_up(Source(data=stream(CLUSTER, [OTHER])), place / "other")
    target = Target()
    refusals = []

    def start_another() -> None:
        with pytest.raises(BackupError) as refused:
            run_restore(place, target, file="other")
        refusals.append(str(refused.value))

    target.before[RestoreBlock] = start_another
    restored(place, target)
    assert len(refusals) == 1 and "another restore into this cluster is running" in refusals[0]


def test_a_restore_that_waited_looks_at_the_data_again(place: Path) -> None:
    """The other restore has filled the cluster, which was empty before."""
    target = Target()
    target.is_locked = True

    def end_other() -> None:
        target.apply(Put(*OTHER[:2]))
        target.is_locked = False

    target.on_wait = end_other
    with pytest.raises(BackupError, match="not confirmed"):
        restored(place, target)
    assert list(target.held) == [OTHER.key]


def test_a_lost_lock_is_taken_again(place: Path) -> None:
    """Otherwise the running restore would be reported as interrupted."""
    target = Target()
    target.before[RestoreBlock] = lambda: setattr(target.held_lock, "left_s", 0)
    restored(place, target)
    assert target.steps == ["lock", BeginRestore, RestoreBlock, "lock", SwitchRestore]


@pytest.mark.parametrize("command", [RestoreBlock, SwitchRestore])
def test_a_restore_that_was_cancelled_says_so(place: Path, command: type) -> None:
    """It does not begin again."""
    target = Target()
    target.before[command] = lambda: target.apply(CancelRestore())
    with pytest.raises(BackupError, match="another command has cancelled or replaced"):
        restored(place, target)
    assert not target.held


@pytest.mark.parametrize("held", [[], ITEMS[:2]], ids=["empty", "a part of the backup"])
def test_a_write_just_before_the_begin_needs_a_confirmation(place: Path, held: list[Item]) -> None:
    """The comparison did not see it. Writes go on during the question."""
    target = Target(held)
    target.before[BeginRestore] = lambda: target.apply(Put(b"key-2", b"theirs"))
    confirm = Asked(agrees=False, meanwhile=lambda: target.apply(Put(b"late", b"")))
    with pytest.raises(BackupError, match="not confirmed"):
        run_restore(place, target, confirm)
    assert "- change 1 key: key-2" in confirm.lines
    assert target.held[b"key-2"].value == b"theirs" and b"late" in target.held


def test_a_bad_file_changes_nothing(place: Path) -> None:
    """No marker file is created."""
    (place / "marker").unlink()
    (place / "backup").write_bytes((place / "backup").read_bytes()[:-1])
    with pytest.raises(BackupError, match="is incomplete"):
        restored(place, Target())
    assert not (place / "marker").exists()


def test_servers_of_another_cluster_than_the_marker_files_are_refused(place: Path) -> None:
    """The error names both clusters, and nothing is written."""
    other = Cluster(b"o" * 16, 2, b"e" * 16)
    target = Target(cluster=other)
    with pytest.raises(
        BackupError, match=r"ss-0 belongs to the cluster .*No key was written"
    ) as error:
        restored(place, target)
    assert other.cluster_id.hex() in str(error.value)
    assert CREATED.cluster.cluster_id.hex() in str(error.value)
    assert not target.held


def test_silent_servers_are_not_written_to(place: Path) -> None:
    """It is not known to which cluster they belong."""
    target = Target(is_silent=True)
    with pytest.raises(
        BackupError, match=r"no server answers that it belongs to .*Run the same command again"
    ):
        restored(place, target)
    assert not target.held


@pytest.mark.parametrize("epoch", [CLUSTER.epoch, CLUSTER.epoch + 1])
def test_a_backup_of_the_same_cluster_needs_a_confirmation(place: Path, epoch: int) -> None:
    """In every epoch: keys that were deleted since would come back."""
    (place / "marker").unlink()
    cluster = CLUSTER._replace(epoch=epoch)
    assert FileMarker(place / "marker").create(CREATED._replace(cluster=cluster))
    target = Target(ITEMS[1:], cluster=cluster)
    with pytest.raises(BackupError, match="not confirmed"):
        restored(place, target)
    assert target.steps == ["lock"]


BANK = MachineSlice("Bank", 1, b"balances")


@pytest.fixture
def with_machine(place: Path) -> Path:
    """The backup also has the state of a state machine, in two pieces."""
    (place / "backup").unlink()
    pieces = [BANK._replace(data=b"bala"), BANK._replace(data=b"nces")]
    backed_up(Source(data=stream(machine=pieces)), place / "backup")
    return place


def test_the_state_machine_is_restored(with_machine: Path) -> None:
    """The whole state at once."""
    target = Target()
    restored(with_machine, target)
    assert target.machine == BANK


def test_the_state_machine_can_be_left_out(with_machine: Path) -> None:
    """The administrator gives the option."""
    target = Target()
    restored(with_machine, target, keys_only=True)
    assert target.machine is None


def test_a_state_machine_in_use_is_not_overwritten(with_machine: Path) -> None:
    """Unless the administrator confirms it. The keys are left alone too."""
    target = Target()
    target.machine = BANK._replace(data=b"others")
    with pytest.raises(BackupError, match="not confirmed"):
        restored(with_machine, target)
    assert not target.held
    assert target.machine.data == b"others"


@pytest.mark.parametrize("command", [BeginRestore, SwitchRestore])
def test_no_key_is_replaced_if_the_state_machine_is_not(with_machine: Path, command: type) -> None:
    """The replicas refuse its version or its state. The cluster accepts writes again."""
    target = Target([OTHER])
    target.before[command] = Outcome.WRONG_MACHINE
    with pytest.raises(BackupError, match=r"Nothing was changed.* not restored.*\n--keys-only$"):
        run_restore(with_machine, target, Asked())
    assert ([*target.held], target.state.restore) == ([OTHER.key], None)
    run_restore(with_machine, target, Asked(), keys_only=True)


def test_replicas_without_the_class_get_nothing(with_machine: Path) -> None:
    """The error says how to restore only the keys."""
    target = Target()
    target.before[BeginRestore] = NotDone("ss-0 runs no state machine")
    with pytest.raises(BackupError, match=r"ss-0 runs no state machine(.|\n)*--keys-only"):
        restored(with_machine, target)
    assert not target.held


LOCK = LOCK_PREFIX + b"nightly"
SAVED = [
    KeyValue(b"a-ttl", b"1", 103, 105, 2, 0),
    KeyValue(b"b-lease", b"2", 104, 104, 1, 7),
    KeyValue(b"c-plain", b"3", 102, 108, 3, 0),
    KeyValue(LOCK, b"77 host", 106, 106, 1, 0),
    KeyValue(CODE_PREFIX + b"1", b"", 107, 107, 1, 0),
    KeyValue(REQUEST_RECORD_PREFIX + b"1", b"", 107, 107, 1, 0),
    KeyValue(TOKEN_RECORD_PREFIX + b"1", b"", 101, 101, 1, 0),
]
TTL, LEASED, PLAIN, TOKEN = *SAVED[:3], SAVED[-1]
MINIMUM = 108 + STEP
AHEAD = (CLUSTER.epoch + 1) * STEP
"""Revisions rise by so much more, for a recovery after the backup."""


def stream_at_level_6(cluster: Cluster, saved: Sequence[KeyValue]) -> bytes:
    """The revision is 108. The lease 7 has 60 s, and the keys with a time to live have 5 s."""

    def times(ttl_ms: int, count: int) -> list[bytes]:
        return [(3).to_bytes(8) + ttl_ms.to_bytes(8)] * count

    keys, encoder = [item.key for item in saved], SnapshotEncoder()
    expiring = [key for key in keys if key in [one.key for one in (TTL, *SAVED[3:6])]]
    slices: list[Slice] = [
        RecordsSlice(keys, [record_of(3, item) for item in saved]),
        TtlsSlice(77, expiring, times(5_000, len(expiring))),
        LeasesSlice([lease_name(7)], times(60_000, 1)),
        RevisionsSlice(Revisions(offset=100, since=1), 8),
        PartsSlice(0, 0, b""),
    ]
    head = SnapshotHead(9, 2, CREATED.membership, 1, 1, cluster, ONE_REVISION)
    return b"".join([encoder.head(head), *map(encoder.slice, slices), encoder.end()])


def test_keys_come_with_their_numbers_and_a_second_run_changes_nothing(place: Path) -> None:
    """Of the keys of raftudp, those of running processes are dropped."""
    backed_up(Source(data=stream_at_level_6(CLUSTER, SAVED)), place / "backup")
    run_restore(place, target := Target())
    revision = target.state.revision
    assert revision >= MINIMUM + AHEAD and target.state.ttls.latest_token >= 77
    wanted = [item._replace(mod_revision=revision) for item in (TTL, LEASED, PLAIN, TOKEN)]
    assert [*target.held.values()] == wanted
    assert target.state.ttls.get(TTL.key).ttl_ms == 5_000
    run_restore(place, target)
    assert target.steps == ["lock", BeginRestore, RestoreBlock, SwitchRestore, "lock"]
    assert not target.reported_backups, "a temporary backup must not silence the alert"


@pytest.mark.parametrize("held", [0, 2, len(ITEMS)])
def test_a_backup_without_revisions_raises_them_above_its_index(place: Path, held: int) -> None:
    """Also for the keys that the command of an older version has written, without a question."""
    restored(place, target := Target(ITEMS[:held]))
    for item in ITEMS:
        assert target.held[item.key].create_revision == item.revision
        assert target.held[item.key].mod_revision >= 9 + STEP + AHEAD


def test_members_that_are_too_old_get_nothing(place: Path) -> None:
    """The error names a member, before any question."""
    target = Target([OTHER])
    target.figures["level_supported"] = ONE_REVISION
    with pytest.raises(BackupError, match=r"No key was restored: ss-0 runs an earlier .* Upgrade"):
        run_restore(place, target)
    assert not target.steps


def test_an_old_member_does_not_stop_a_cluster_that_has_the_level(place: Path) -> None:
    """It has returned after the first restore began. Its own `restore` could not finish that."""
    target, told = Target(), []
    target.figures |= {"level": FLOOR, "level_supported": ONE_REVISION}
    run_restore(place, target, tell=told.append)
    assert len(target.held) == len(ITEMS) and "Upgrade or stop ss-0" in told[0]


def test_the_backup_of_a_full_store_fits_and_no_more(place: Path) -> None:
    """That store may have used the reserve."""
    limit = run_restore(place, Target()).facts.memory_bytes - SYSTEM_RESERVE_BYTES
    target = Target()
    target.figures |= {"keys": 0, "data_bytes": 0, "data_memory_bytes": 0}
    target.figures["data_bytes_maximum"] = limit - 1
    with pytest.raises(BackupError, match="the data limit of ss-0"):
        run_restore(place, target)
    target.figures["data_bytes_maximum"] = limit
    restored(place, target)


@pytest.mark.parametrize(
    ("records", "fitting"),
    [
        ([b""], RESTORE_BLOCK_SLICES_MAXIMUM),
        ([b""] * (RESTORE_BLOCK_RECORDS_MAXIMUM // 2), 2),
        ([b"x" * 25], 2),
        ([b"x" * 51], 1),
    ],
)
def test_blocks_are_bounded(records: list[bytes], fitting: int) -> None:
    """By slices, records and bytes."""
    begin = BeginRestore(1, "", commands.Source.ETCD, 0, 0, expects_empty=True)
    blocks = blocks_of(begin, [RecordsSlice(records, records)] * (fitting + 1), 100)
    assert [(block.number, len(block.slices)) for block in blocks] == [(0, fitting), (1, 1)]


@pytest.mark.parametrize("key", [b"raftudp/lock/nightly", b"raftudp/system/certificates/a"])
def test_a_restore_can_continue_while_locks_are_held(place: Path, key: bytes) -> None:
    """The keys of locks and of running servers are not counted as other data."""
    target = Target([ITEMS[0], Item(key, b"1 host:7", 9)])
    run_restore(place, target)
    assert len(target.held) == len(ITEMS) + 1


@pytest.mark.parametrize("data", [[], [Item(b"other", b"", 9)]], ids=["empty", "in use"])
def test_the_records_of_ended_access_stay(place: Path, data: list[Item]) -> None:
    """They are no reason to ask. The backup only adds those that the cluster lacks."""
    saved = [Item(ACCESS_PREFIX + name, b"old", 1) for name in (b"a", b"b")]
    backed_up(Source(stream(held=saved)), place / "older")
    target = Target([*data, *(Item(ACCESS_PREFIX + name, b"new", 9) for name in (b"b", b"c"))])
    run_restore(place, target, Asked(agrees=bool(data)), file="older")
    assert [target.held[key].value for key in sorted(target.held)] == [b"old", b"new", b"new"]


@pytest.mark.parametrize("data", [[], [Item(b"other", b"", 9)]], ids=["empty", "in use"])
def test_logins_that_had_ended_before_the_backup_stay_ended(place: Path, data: list[Item]) -> None:
    """After a total loss, programs log in again before the restore, which creates the record."""

    def record(counter: int, *signed_out: int) -> bytes:
        return encode_logins(LoginRecord({("password", "file"): counter}, signed_out))

    key = LOGIN_RECORD_PREFIX + b"app"
    backed_up(Source(stream(held=[Item(key, record(3, 10), 1)])), place / "older")
    target = Target([*data, Item(key, record(1, 20), 9)])
    run_restore(place, target, Asked(agrees=bool(data)), file="older")
    assert target.held[key].value == record(3, 10, 20)


def test_a_server_that_starts_late_is_checked_before_the_restore_begins(place: Path) -> None:
    """It did not answer before the creation. The leader's refusal would have the wrong advice."""
    target = Target()
    target.ask_diagnosis = lambda _: {}
    target.figures["level_supported"] = ONE_REVISION

    def create(*_: object) -> CreatedCluster:
        del target.ask_diagnosis
        return CreatedCluster(HERE, is_new=True, notices=())

    with pytest.raises(BackupError, match="ss-0 runs an earlier version"):
        run_restore(place, target, create=create)
    assert BeginRestore not in target.steps


def test_a_command_that_was_cancelled_during_its_question_does_not_begin(place: Path) -> None:
    """By its own clock, it still holds the lock."""
    target = Target([Item(b"present", b"", 1)])
    with pytest.raises(BackupError, match="cancelled or replaced"):
        run_restore(place, target, Asked(meanwhile=lambda: target.put(b"", b"another command")))
    assert BeginRestore not in target.steps


def test_only_an_interrupted_restore_is_resumed(place: Path) -> None:
    target = Target()
    with pytest.raises(BackupError, match="Nothing was changed"):
        run_restore(place, target, resumes=True)
    assert not target.steps, "it must not take the lock from another command"
