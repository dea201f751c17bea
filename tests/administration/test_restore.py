"""A backup is restored into an empty cluster, and an interrupted restore continues.

Nothing is overwritten.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from hashlib import sha256
from pathlib import Path

import pytest

from raftudp.administration.administrative_command import CommandSettings
from raftudp.administration.backup_file import BackupWriter
from raftudp.administration.backup_places import StandardOutput
from raftudp.administration.replacement import Replacement
from raftudp.administration.restore import Restored, restore
from raftudp.client.requests import ConditionalChange
from raftudp.client.results import Administered, Fetched, Found, Reported
from raftudp.common.login_record import LoginRecord, encode_logins
from raftudp.compat.levels import KEYSPACE, MACHINES, ONE_REVISION
from raftudp.consensus.vocabulary import Cluster, Member, Membership, SnapshotHead
from raftudp.encoding.snapshots import SnapshotEncoder
from raftudp.errors import BackupError, ClientError, LockHeld, LockLost, NoAnswer, NotDone
from raftudp.limits import (
    ACCESS_PREFIX,
    CODE_PREFIX,
    LOCK_PREFIX,
    LOGIN_RECORD_PREFIX,
    REQUEST_RECORD_PREFIX,
    TOKEN_RECORD_PREFIX,
)
from raftudp.marker.content import MarkerContent, MarkerState
from raftudp.marker.file_marker import FileMarker
from raftudp.store.keys.items import Item
from raftudp.store.keys.records import KeyValue, record_of
from raftudp.store.keys.revisions import STEP, Revisions
from raftudp.store.keys.shared_leases import lease_name
from raftudp.store.keys.slices import LeasesSlice, RecordsSlice
from raftudp.store.slices import MachineSlice, PartsSlice, RevisionsSlice, SharedLeasesSlice, Slice
from raftudp.wire.client_messages import BackupBlock, DiagnosisAnswer
from tests.administration.fake_servers import Server
from tests.administration.test_backup import CLUSTER, ITEMS, Source, backed_up, stream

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
        breaks_at: int = 99,
        cluster: Cluster | None = HERE,
        is_silent: bool = False,
    ) -> None:
        self.held = {item.key: item for item in held}
        self.breaks_at = breaks_at
        self.cluster = cluster
        self.is_silent = is_silent
        self.latest_token = 0
        self.machine: MachineSlice | None = None
        self.machine_error = ""
        self.before_change: Callable[[ConditionalChange], None] = lambda change: None
        self.lock_error: ClientError | None = None
        """Why the lock can't be had."""
        self.on_wait: Callable[[], None] = lambda: None
        """Called when a restore waits for the lock."""
        self.is_locked = False
        self.backup = b""
        """What a backup gives, if it is not just `held`."""
        self.level = ONE_REVISION
        """The highest one that all members support."""
        self.steps: list[object] = []
        """The requests that write, in order."""

    def ask_status(
        self, servers: Sequence[str], *, timeout: float
    ) -> Mapping[str, Reported | ClientError]:
        if self.is_silent:
            return {server: NoAnswer("silent", "silent") for server in servers}
        answer = Server("ss-0", "host:1").status()._replace(cluster=self.cluster, state="ready")
        return {server: Reported(answer) for server in servers}

    def open_cluster(self, cluster: Cluster, *, timeout: float) -> Administered:
        return Administered("host:1")

    def list_page(self, after: bytes | None, limit: int, *, timeout: float) -> Sequence[Item]:
        behind = sorted(key for key in self.held if after is None or key > after)
        return [self.held[key] for key in behind[:2]]

    @contextmanager
    def lock(self, name: str, *, timeout: float, wait: bool) -> Iterator[None]:
        if wait:
            self.on_wait()
        if self.lock_error is not None:
            raise self.lock_error
        if self.is_locked:
            raise LockHeld("held")
        self.is_locked = True
        self.steps.append("lock")
        try:
            yield
        finally:
            self.is_locked = False

    def raise_token(self, latest: int, *, timeout: float) -> None:
        self.latest_token = latest
        self.steps.append("token")

    def raise_feature_level(self, *, timeout: float) -> Administered:
        if self.level < ONE_REVISION:
            raise NotDone("ss-2 runs 0.5.0 or older")
        self.steps.append("level")
        return Administered("host:1")

    def advance_revision(self, minimum: int, *, timeout: float) -> int:
        if self.level < KEYSPACE:
            raise NotDone("ss-2 runs 0.4.0 or older")
        self.steps.append(minimum)
        return minimum

    def finish_restore(self, revision: int, checksum: int, *, timeout: float) -> None:
        self.steps.append(("finish", revision, checksum))

    def report_backup(self, *_: object, timeout: float) -> None:
        pass

    def ask_diagnosis(
        self, servers: Iterable[str], *, timeout: float
    ) -> Mapping[str, DiagnosisAnswer]:
        return {}

    def grant_leases(self, ttls_ms: Mapping[int, int], *, timeout: float) -> None:
        self.steps.append(dict(ttls_ms))

    def ask_for_block(self, *_: object, timeout: float) -> None:
        """Like a replica that gives one block at a time."""

    def fetch_backup(
        self, token: bytes, number: int, server: str | None, *, timeout: float
    ) -> Fetched:
        """All of the present data in one block."""
        data = self.backup or stream(
            self.cluster, sorted(self.held.values()), [self.machine] if self.machine else []
        )
        return Fetched("host:1", BackupBlock(1, 9, 1, len(data), data))

    def restore_machine(self, saved: MachineSlice, expected: bytes, *, timeout: float) -> bool:
        """The state of the machine is compared as on the replicas."""
        if self.machine_error:
            raise NotDone(self.machine_error)
        present = b"" if self.machine is None else sha256(self.machine.data).digest()
        if present != expected and self.machine != saved:
            return False
        self.machine = saved
        return True

    def change_all(
        self, changes: Iterable[ConditionalChange], *, timeout: float
    ) -> Iterator[tuple[ConditionalChange, Found | None]]:
        for count, change in enumerate(changes):
            if count == self.breaks_at:
                raise NoAnswer("no leader", "no-leader")
            self.before_change(change)
            held = self.held.get(change.key)
            if (value := held and held.value) != change.before:
                yield change, None if value == change.after else Found(held, 9)
                continue
            self.steps.append(change)
            if change.after is None:
                del self.held[change.key]
            else:
                self.held[change.key] = Item(change.key, change.after, 9)
            yield change, None


@pytest.fixture
def place(tmp_path: Path) -> Path:
    """The path of a backup, and the marker file of a new cluster."""
    backed_up(Source(), tmp_path / "backup")
    assert FileMarker(tmp_path / "marker").create(CREATED)
    return tmp_path


class Asked:
    """An administrator who confirms or refuses."""

    def __init__(self, *, agrees: bool = True) -> None:
        self.agrees = agrees
        self.lines: list[str] = []

    def __call__(self, cluster_id: bytes, lines: Sequence[str]) -> None:
        self.cluster_id = cluster_id
        self.lines = list(lines)
        if not self.agrees:
            raise BackupError("not confirmed")


def run_restore(
    place: Path,
    target: Target,
    confirm: Asked | None = None,
    save_to: Path | StandardOutput | None = None,
    *,
    file: str = "backup",
    keys_only: bool = False,
    tell: Callable[[str], None] = print,
) -> Restored:
    """By default, the administrator refuses to replace data."""
    cluster = [("ss-0", "host:1")], FileMarker(place / "marker"), target, CommandSettings(0.1, tell)
    replacement = Replacement(confirm or Asked(agrees=False), save_to or place / "saved")
    return restore(place / file, *cluster, replacement=replacement, keys_only=keys_only)


def restored(place: Path, target: Target, *, keys_only: bool = False) -> None:
    done = run_restore(place, target, keys_only=keys_only)
    assert not done.created.is_new and done.facts.keys == len(ITEMS)
    assert [item[:2] for item in target.held.values()] == [item[:2] for item in ITEMS]


def test_an_empty_cluster_gets_everything(place: Path) -> None:
    """All keys and values of the backup."""
    restored(place, Target())


def test_an_interrupted_restore_continues(place: Path) -> None:
    """A message says which part clients see."""
    target = Target(breaks_at=3)
    with pytest.raises(
        BackupError,
        match=r"Only a part of .* is restored \(no leader\)\..*run the same command again",
    ) as error:
        restored(place, target)
    assert "Clients can see this part" in str(error.value)
    assert 0 < len(target.held) < len(ITEMS)
    target.breaks_at = 99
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
    """The second one starts when the first one has counted the keys and writes the first of its
    own. It changes nothing.
    """
    backed_up(Source(data=stream(CLUSTER, [OTHER])), place / "other")
    target = Target()
    refusals = []

    def start_another(_change: ConditionalChange) -> None:
        target.before_change = lambda change: None
        with pytest.raises(BackupError) as refused:
            run_restore(place, target, file="other")
        refusals.append(str(refused.value))

    target.before_change = start_another
    restored(place, target)
    assert len(refusals) == 1 and "another restore into this cluster is running" in refusals[0]


def test_a_restore_that_waited_looks_at_the_data_again(place: Path) -> None:
    """The other restore has filled the cluster, which was empty before."""
    target = Target()
    target.is_locked = True

    def end_other() -> None:
        target.held[OTHER.key] = OTHER
        target.is_locked = False

    target.on_wait = end_other
    with pytest.raises(BackupError, match="not confirmed"):
        restored(place, target)
    assert list(target.held) == [OTHER.key]


def test_a_cluster_without_locks_is_restored(place: Path) -> None:
    """Some members run an old version."""
    target = Target()
    target.lock_error = NotDone("a member has an old version")
    restored(place, target)


def test_a_restore_that_lost_its_lock_says_so(place: Path) -> None:
    """The data is there, and the next run checks it."""
    target = Target()

    @contextmanager
    def lose(name: str, *, timeout: float, wait: bool) -> Iterator[None]:
        yield
        raise LockLost("lost")

    with pytest.MonkeyPatch.context() as patched:
        patched.setattr(target, "lock", lose)
        with pytest.raises(BackupError, match="is restored, but another restore may have run"):
            restored(place, target)
    restored(place, target)


def test_what_others_write_meanwhile_stays(place: Path) -> None:
    """A message names these keys."""
    target = Target()
    target.before_change = lambda change: target.held.update(
        {b"key-2": Item(b"key-2", b"theirs", 1)}
    )
    with pytest.raises(
        BackupError, match="1 of 5 keys were not restored, because other clients wrote them"
    ):
        restored(place, target)
    assert target.held[ITEMS[2].key].value == b"theirs" and len(target.held) == 5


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
    assert list(target.held.values()) == ITEMS[1:]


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


@pytest.mark.parametrize("error", ["", "ss-0 runs no state machine"])
def test_no_key_is_replaced_if_the_state_machine_is_not(with_machine: Path, error: str) -> None:
    """A client called it during the question, or the replicas refuse its state."""
    target, others = Target(), BANK._replace(data=b"later")
    target.machine = BANK._replace(data=b"others")

    class Late(Asked):
        def __call__(self, cluster_id: bytes, lines: Sequence[str]) -> None:
            target.machine, target.machine_error = others, error

    why = error or "commands of other clients changed it"
    with pytest.raises(BackupError, match=f"Nothing was changed: .* not restored, because {why}"):
        run_restore(with_machine, target, Late())
    assert (target.held, target.machine) == ({}, others)


def test_replicas_without_the_class_get_nothing(with_machine: Path) -> None:
    """The error says how to restore only the keys."""
    target = Target()
    target.machine_error = "ss-0 runs no state machine"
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
        LeasesSlice(77, expiring, times(5_000, len(expiring))),
        SharedLeasesSlice([lease_name(7)], times(60_000, 1)),
        RevisionsSlice(Revisions(offset=100, since=1), 8),
        PartsSlice(0, 0, b""),
    ]
    head = SnapshotHead(9, 2, CREATED.membership, 1, 1, cluster, ONE_REVISION)
    return b"".join([encoder.head(head), *map(encoder.slice, slices), encoder.end()])


def written(item: KeyValue, before: bytes | None = None) -> ConditionalChange:
    """The change that restores a key of `SAVED` with all its numbers."""
    return ConditionalChange(item.key, before, item.value, item, 5_000 if item is TTL else 0)


def test_the_order_of_a_restore(place: Path) -> None:
    """Revisions rise before the first write, and fencing tokens before the first key. Keys that
    expire come last. Of the keys of raftudp, those of running processes are dropped.
    """
    backed_up(Source(data=stream_at_level_6(CLUSTER, SAVED)), place / "backup")
    run_restore(place, target := Target())
    assert target.steps == [
        *("level", MINIMUM, MINIMUM + AHEAD, "lock", "token", written(PLAIN), written(TOKEN)),
        *({7: 60_000}, written(TTL), written(LEASED)),
    ]
    assert target.latest_token == 77


def test_a_backup_without_revisions_raises_them_above_its_index(place: Path) -> None:
    """Its keys had their log index as both revisions."""
    restored(place, target := Target())
    first = KeyValue(*ITEMS[0][:2], ITEMS[0].revision, ITEMS[0].revision, 1, 0)
    assert target.steps[:5] == ["level", 9 + STEP, 9 + STEP + AHEAD, "lock", written(first)]


def test_a_continued_restore_writes_keys_with_low_revisions_again(place: Path) -> None:
    """An older version has begun it."""
    target = Target([ITEMS[0]._replace(revision=9 + STEP), ITEMS[1]])
    restored(place, target)
    changed = [step.key for step in target.steps if isinstance(step, ConditionalChange)]
    assert changed == [item.key for item in ITEMS[1:]]


@pytest.mark.parametrize("level", [MACHINES, KEYSPACE])
def test_members_that_are_too_old_get_nothing(place: Path, level: int) -> None:
    """The error names a member."""
    with (place / "backup").open("wb") as file:
        writer = BackupWriter(StandardOutput(file))
        writer.write(stream_at_level_6(CLUSTER, [PLAIN]))
        writer.finish()
    target = Target()
    target.level = level
    with pytest.raises(BackupError, match=r"No key was restored: .*ss-2 runs"):
        run_restore(place, target)
    assert not target.steps


@pytest.mark.parametrize("key", [b"raftudp/lock/nightly", b"raftudp/system/certificates/a"])
def test_a_restore_can_continue_while_locks_are_held(place: Path, key: bytes) -> None:
    """The keys of locks and of running servers are not counted as other data."""
    target = Target([ITEMS[0], Item(key, b"1 host:7", 9)])
    run_restore(place, target)
    assert len(target.held) == len(ITEMS) + 1
    assert target.latest_token == 0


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
