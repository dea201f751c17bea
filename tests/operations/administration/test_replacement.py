"""Restoring an older state: the changes are shown and the present data is saved first.

Nothing else is lost.
"""

import io
from collections.abc import Sequence
from datetime import UTC, datetime
from pathlib import Path
from random import Random
from types import SimpleNamespace

import pytest

from raftudp.client.results import Fetched
from raftudp.core.consensus.vocabulary import Cluster
from raftudp.core.store.commands import Delete, Outcome, Put
from raftudp.core.store.keys.items import Item
from raftudp.core.store.keys.leases import lease_name
from raftudp.core.store.keys.records import KeyValue
from raftudp.core.store.keys.revisions import STEP
from raftudp.core.store.keys.slices import LeasesSlice, RecordsSlice
from raftudp.core.store.restores.commands import BeginRestore, LeaseRule, RestoreBlock
from raftudp.errors import BackupError, NoAnswer
from raftudp.operations.administration import backup_file
from raftudp.operations.administration.backup_places import InMemory, StandardOutput
from raftudp.operations.administration.comparison import BackupComparison
from raftudp.operations.administration.replacement import new_name
from raftudp.system.marker.file_marker import FileMarker
from tests.operations.administration.backup_source import CLUSTER, ITEMS, Source, backed_up, stream
from tests.operations.administration.restore_target import (
    CREATED,
    HERE,
    LEASED,
    MINIMUM,
    PLAIN,
    SAVED,
    TOKEN,
    TTL,
    Asked,
    Target,
    run_restore,
    stream_at_level_6,
)

PRESENT = [ITEMS[0], Item(b"key-1", b"later", 7), Item(b"new", b"value", 8)]
"""Two keys of the backup were deleted since, one was changed and one added."""


@pytest.fixture
def place(tmp_path: Path) -> Path:
    """The path of a backup, and the marker file of its cluster."""
    backed_up(Source(), tmp_path / "backup")
    assert FileMarker(tmp_path / "marker").create(CREATED._replace(cluster=CLUSTER))
    return tmp_path


def values(items: Sequence[Item]) -> dict[bytes, bytes]:
    return {item.key: item.value for item in items}


def test_an_older_state_is_run_restore(place: Path) -> None:
    """Keys were deleted, changed and added since.

    The administrator sees all three kinds of changes.
    """
    target = Target(PRESENT, cluster=CLUSTER)
    confirm = Asked()
    run_restore(place, target, confirm)
    assert values(list(target.held.values())) == values(ITEMS)
    assert confirm.cluster_id == CLUSTER.cluster_id
    assert confirm.lines[1:-1] == [
        "- add 3 keys: key-2, key-3, key-4",
        "- change 1 key: key-1",
        "- delete 1 key: new",
    ]
    assert str(place / "saved") in confirm.lines[-1]
    assert list(backup_file.items(place / "saved")) == PRESENT


def test_nothing_changes_without_confirmation(place: Path) -> None:
    """No file is created either."""
    target = Target(PRESENT, cluster=CLUSTER)
    with pytest.raises(BackupError, match=r"^Nothing was changed. not confirmed$"):
        run_restore(place, target, Asked(agrees=False))
    assert set(target.steps) == {"lock"}
    assert not (place / "saved").exists()


def test_the_present_data_is_saved_or_nothing_changes(place: Path) -> None:
    """An earlier saved state is never overwritten, because it may still be needed."""
    target = Target(PRESENT, cluster=CLUSTER)
    confirm = Asked()
    (place / "saved").write_text("earlier")
    with pytest.raises(BackupError, match=r"Nothing was changed.*saved exists"):
        run_restore(place, target, confirm)
    with pytest.raises(BackupError, match=r"Nothing was changed.*can't be saved.*--save-current"):
        run_restore(place, target, confirm, place / "missing" / "saved")
    assert set(target.steps) == {"lock"} and not confirm.lines
    assert (place / "saved").read_text() == "earlier"


def test_the_saved_data_must_be_of_the_same_cluster(place: Path) -> None:
    """Another cluster has replaced it since the servers were asked."""
    target = Target(PRESENT, cluster=CLUSTER)
    target.fetch_backup = Target().fetch_backup
    with pytest.raises(BackupError, match=r"belong to the cluster 68.*, and the marker file to 63"):
        run_restore(place, target, Asked())


def test_the_present_data_can_go_to_standard_output(place: Path) -> None:
    """Before anything is changed, and only if there are changes."""
    output = io.BytesIO()
    with pytest.raises(BackupError):
        run_restore(
            place, Target(PRESENT, cluster=CLUSTER), Asked(agrees=False), StandardOutput(output)
        )
    assert output.getvalue() == b""
    target = Target(PRESENT, cluster=CLUSTER)
    target.before[RestoreBlock] = lambda: backup_file.verify(InMemory("out", output.getvalue()))
    run_restore(place, target, Asked(), StandardOutput(output))
    assert list(backup_file.items(InMemory("out", output.getvalue()))) == PRESENT


def test_a_file_that_appears_during_the_saving_is_not_overwritten(place: Path) -> None:
    """Another restore has saved it, and it may be the only copy of what that one replaced."""
    target = Target(PRESENT, cluster=CLUSTER)
    fetch_backup = target.fetch_backup

    def fetch_late(token: bytes, number: int, server: str | None, *, timeout: float) -> Fetched:
        if BeginRestore in target.steps:
            (place / "saved").write_text("other")
        return fetch_backup(token, number, server, timeout=timeout)

    target.fetch_backup = fetch_late
    with pytest.raises(BackupError):
        run_restore(place, target, Asked())

    assert (place / "saved").read_text() == "other"
    assert values(list(target.held.values())) == values(PRESENT)


def interrupted(place: Path) -> Target:
    target = Target(PRESENT, cluster=CLUSTER)
    target.before[RestoreBlock] = NoAnswer("no leader", "no-leader")
    with pytest.raises(BackupError, match=r"earlier data, and refuses writes.*same command again"):
        run_restore(place, target, Asked())
    return target


def test_the_same_command_finishes_an_interrupted_restore(place: Path) -> None:
    """The file that the first run has saved stays."""
    target = interrupted(place)
    saved = (place / "saved").read_bytes()
    run_restore(place, target, Asked())
    assert values(list(target.held.values())) == values(ITEMS)
    assert (place / "saved").read_bytes() == saved


def test_an_existing_file_must_have_all_present_data(place: Path) -> None:
    """Also after an interruption."""
    target = interrupted(place)
    backed_up(Source(data=stream(held=PRESENT[1:])), place / "saved")
    with pytest.raises(BackupError, match=r"(?s)saved exists.*refuses writes"):
        run_restore(place, target, Asked())


def test_a_backup_of_the_present_data_ends_an_interrupted_restore(place: Path) -> None:
    """Although no key changes."""
    target = interrupted(place)
    run_restore(place, target, file="saved")
    assert target.state.restore is None


@pytest.mark.parametrize("is_file", [True, False])
def test_every_replaced_write_is_saved(place: Path, is_file: bool) -> None:
    """During the question, and up to the begin."""
    target = Target(PRESENT, cluster=CLUSTER)
    output = io.BytesIO()
    target.before[BeginRestore] = lambda: target.apply(Put(b"last", b"2"))
    confirm = Asked(meanwhile=lambda: target.apply(Put(b"late", b"1")))
    run_restore(place, target, confirm, None if is_file else StandardOutput(output))
    saved = backup_file.items(place / "saved" if is_file else InMemory("out", output.getvalue()))
    assert values(list(saved)) == values(PRESENT) | {b"late": b"1", b"last": b"2"}
    assert values(list(target.held.values())) == values(ITEMS)


@pytest.mark.parametrize("fault", ["folder", "name", "cut", "replaced"])
def test_a_lasting_failure_lets_writes_go_on(place: Path, fault: str) -> None:
    """The present data can't be saved after all, or the backup is no longer the checked one."""
    target = Target(PRESENT, cluster=CLUSTER)
    file = place / "backup"
    folder = place / "folder"
    folder.mkdir()
    target.before[BeginRestore] = {
        "folder": folder.rmdir,
        "name": (folder / "saved").touch,
        "cut": lambda: file.write_bytes(file.read_bytes()[:-1]),
        "replaced": lambda: backed_up(Source(data=stream(HERE)), file),
    }[fault]
    with pytest.raises(BackupError, match="Nothing was changed, and the cluster accepts writes"):
        run_restore(place, target, Asked(), folder / "saved")
    assert values(list(target.held.values())) == values(PRESENT)
    assert target.apply(Put(b"a", b"")) is Outcome.DONE


def test_the_same_state_asks_nothing(place: Path) -> None:
    """There is nothing to change, to confirm or to save."""
    confirm = Asked()
    run_restore(place, Target(ITEMS, cluster=CLUSTER), confirm)
    assert not confirm.lines and not (place / "saved").exists()


def test_the_comparison_does_not_depend_on_the_slices(place: Path) -> None:
    """Random keys, values and times to live, in slices of random lengths."""
    random = Random(1)
    facts = backup_file.verify(place / "backup")

    def drawn() -> tuple[dict[bytes, tuple[bytes, bool]], SimpleNamespace]:
        keys = sorted(bytes([key]) for key in random.sample(range(20), random.randrange(20)))
        data = {key: (bytes(random.choice([8, 9])), random.random() < 0.3) for key in keys}
        length = random.randint(1, 7)
        parts = [keys[at : at + length] for at in range(0, len(keys), length)]
        slices = [RecordsSlice(part, [data[key][0] for key in part]) for part in parts]
        leased = [key for key in keys if data[key][1]]
        return data, SimpleNamespace(
            facts=facts, slices=slices.__iter__, keys_with_ttl=leased.__iter__
        )

    for _ in range(200):
        old, present = drawn()
        new, backup = drawn()
        found = BackupComparison(present, backup)
        assert (found.added.keys, found.deleted.keys) == (
            len(new.keys() - old),
            len(old.keys() - new),
        )
        assert found.changed.keys == sum(old[key] != new[key] for key in old.keys() & new)


def cluster_with(place: Path, present: Sequence[KeyValue], origin: Cluster = CLUSTER) -> Target:
    """The backup has the keys `SAVED`, and is from the cluster `origin`."""
    backed_up(Source(data=stream_at_level_6(origin, SAVED)), place / "backup")
    return Target(data=stream_at_level_6(CLUSTER, present), cluster=CLUSTER)


def test_leases_and_times_to_live_are_compared_and_locks_are_not(place: Path) -> None:
    """A key that has lost its lease has changed. The lock of a running process stays."""
    lock = SAVED[3]._replace(value=b"78 other")
    target = cluster_with(place, [LEASED._replace(lease=0), PLAIN, lock, TOKEN])
    confirm = Asked()
    run_restore(place, target, confirm, leases=LeaseRule.BACKUP)
    assert confirm.lines[1:3] == ["- add 1 key: a-ttl", "- change 1 key: b-lease"]
    assert (target.held[lock.key], target.held[PLAIN.key]) == (lock, PLAIN)
    assert target.held[LEASED.key].lease == LEASED.lease


def test_keys_that_expire_during_the_question_come_back(place: Path) -> None:
    """With or without another value. That is no change by another client."""
    target = cluster_with(place, [TTL, LEASED._replace(value=b"later"), PLAIN, TOKEN])

    class Slow(Asked):
        def __call__(self, cluster_id: bytes, lines: Sequence[str]) -> None:
            target.apply(Delete(TTL.key))
            target.apply(Delete(LEASED.key))

    run_restore(place, target, Slow(), leases=LeaseRule.BACKUP)
    assert values(list(target.held.values())) == values([TTL, LEASED, PLAIN, TOKEN])


def test_equal_keys_get_the_numbers_of_another_cluster(place: Path) -> None:
    """They are not shown as changes. The revisions rise only after the confirmation."""
    high = TOKEN._replace(mod_revision=MINIMUM)
    other = PLAIN._replace(key=b"other")
    target = cluster_with(place, [PLAIN, other, high], HERE)
    confirm = Asked()
    run_restore(place, target, confirm, leases=LeaseRule.BACKUP)
    assert confirm.lines[1:3] == ["- add 2 keys: a-ttl, b-lease", "- delete 1 key: other"]
    assert target.held[PLAIN.key].mod_revision >= MINIMUM + 2 * STEP


def test_saved_states_have_names_of_their_own(tmp_path: Path) -> None:
    """Also if they are made in the same second."""
    now = datetime(2026, 1, 2, 3, 4, 5, tzinfo=UTC)
    first = new_name(tmp_path / "backup", now)
    assert first == tmp_path / "before-restore-20260102T030405Z"
    first.touch()
    assert new_name(tmp_path / "backup", now) == tmp_path / "before-restore-20260102T030405Z-2"


@pytest.mark.parametrize(("present", "is_restored"), [([1, 2, 3], True), ([1, 2], False)])
def test_a_comparison_reads_the_backup_once(
    place: Path, present: list[int], is_restored: bool
) -> None:
    """Also for the leases, which follow the keys. The present ones must be known before."""
    facts = backup_file.verify(place / "backup")._replace(leases=2)

    def with_leases(leases: list[int], count: int = 1) -> SimpleNamespace:
        slices = [LeasesSlice([lease_name(one)], [b""]) for one in leases]
        passes = [iter([RecordsSlice([b"a"], [bytes(8)]), *slices]) for _ in range(count)]
        return SimpleNamespace(facts=facts, slices=passes.pop, keys_with_ttl=lambda: iter(()))

    assert (
        BackupComparison(with_leases(present, 2), with_leases([1, 3])).is_restored() == is_restored
    )
