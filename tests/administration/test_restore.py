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
from raftudp.administration.backup_places import StandardOutput
from raftudp.administration.replacement import Replacement
from raftudp.administration.restore import Restored, restore
from raftudp.client.requests import ConditionalChange
from raftudp.client.results import Administered, Fetched, Found, Reported
from raftudp.consensus.vocabulary import Cluster, Member, Membership
from raftudp.errors import BackupError, ClientError, LockHeld, LockLost, NoAnswer, NotDone
from raftudp.marker.content import MarkerContent, MarkerState
from raftudp.marker.file_marker import FileMarker
from raftudp.store.keys.items import Item
from raftudp.store.keys.slices import LeasesSlice
from raftudp.store.slices import MachineSlice
from raftudp.wire.client_messages import BackupBlock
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
        try:
            yield
        finally:
            self.is_locked = False

    def raise_token(self, latest: int, *, timeout: float) -> None:
        self.latest_token = latest

    def ask_for_block(self, *_: object, timeout: float) -> None:
        """Like a replica that gives one block at a time."""

    def fetch_backup(
        self, token: bytes, number: int, server: str | None, *, timeout: float
    ) -> Fetched:
        """All of the present data in one block."""
        data = stream(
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
            if (held and held.value) != change.before:
                yield change, Found(held, 9)
                continue
            if change.after is None:
                del self.held[change.key]
            else:
                self.held[change.key] = Item(change.key, change.after, 9)
            yield change, None

    def create_all(
        self, items: Iterable[Item], *, timeout: float
    ) -> Iterator[tuple[Item, Item | None]]:
        for count, item in enumerate(items):
            if count == self.breaks_at:
                raise NoAnswer("no leader", "no-leader")
            held = self.held.setdefault(item.key, item)
            yield item, None if held is item else held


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
) -> Restored:
    """By default, the administrator refuses to replace data."""
    cluster = [("ss-0", "host:1")], FileMarker(place / "marker"), target, CommandSettings(0.1)
    replacement = Replacement(confirm or Asked(agrees=False), save_to or place / "saved")
    return restore(place / file, *cluster, replacement=replacement, keys_only=keys_only)


def restored(place: Path, target: Target, *, keys_only: bool = False) -> None:
    done = run_restore(place, target, keys_only=keys_only)
    assert not done.created.is_new and done.facts.keys == len(ITEMS)
    assert list(target.held.values()) == ITEMS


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


OTHER = Item(b"other", b"of another backup", 1)


def test_two_restores_do_not_mix_their_keys(place: Path) -> None:
    """The second one starts when the first one has counted the keys and writes the first of its
    own. It changes nothing.
    """
    backed_up(Source(data=stream(CLUSTER, [OTHER])), place / "other")
    target = Target()
    create_all, refusals = target.create_all, []

    def start_another(
        items: Iterable[Item], *, timeout: float
    ) -> Iterator[tuple[Item, Item | None]]:
        target.create_all = create_all  # type: ignore[method-assign]  # for once
        with pytest.raises(BackupError) as refused:
            run_restore(place, target, file="other")
        refusals.append(str(refused.value))
        return create_all(items, timeout=timeout)

    target.create_all = start_another  # type: ignore[method-assign]  # for once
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
    page = target.list_page

    def late(after: bytes | None, limit: int, *, timeout: float) -> Sequence[Item]:
        found = page(after, limit, timeout=timeout)
        target.held[ITEMS[2].key] = Item(ITEMS[2].key, b"theirs", 1)
        return found

    target.list_page = late  # type: ignore[method-assign]  # for once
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


LEASES = LeasesSlice(77, (b"key-1", b"key-3"), ((3).to_bytes(8) + (5_000).to_bytes(8),) * 2)


def test_keys_with_a_time_to_live_are_not_restored(place: Path) -> None:
    """They belonged to processes that ran then. Fencing tokens continue above the old ones."""
    backed_up(Source(data=stream(leases=[LEASES])), place / "backup")
    target = Target()
    create_all, tokens = target.create_all, []

    def note(items: Iterable[Item], *, timeout: float) -> Iterator[tuple[Item, Item | None]]:
        tokens.append(target.latest_token)
        return create_all(items, timeout=timeout)

    target.create_all = note  # type: ignore[method-assign]  # for this test
    run_restore(place, target)
    assert sorted(target.held) == [b"key-0", b"key-2", b"key-4"]
    assert tokens == [77], "before clients see the first key"


def test_a_restore_can_continue_while_locks_are_held(place: Path) -> None:
    """The keys of locks are not counted as other data."""
    target = Target([ITEMS[0], Item(b"raftudp/lock/nightly", b"1 host:7", 9)])
    run_restore(place, target)
    assert len(target.held) == len(ITEMS) + 1
    assert target.latest_token == 0
