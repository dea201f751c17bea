"""Restoring an older state: the changes are shown and the present data is saved first.

Nothing else is lost.
"""

from __future__ import annotations

import io
from collections.abc import Sequence
from datetime import UTC, datetime
from pathlib import Path

import pytest

from raftudp.administration import backup_file
from raftudp.administration.backup_file import SavedKey
from raftudp.administration.backup_places import InMemory, StandardOutput
from raftudp.administration.replacement import new_name, pairs
from raftudp.client.requests import ConditionalChange
from raftudp.consensus.vocabulary import Cluster
from raftudp.errors import BackupError
from raftudp.marker.file_marker import FileMarker
from raftudp.store.keys.items import Item
from raftudp.store.keys.records import KeyValue
from raftudp.store.keys.revisions import STEP
from tests.administration.test_backup import CLUSTER, ITEMS, Source, backed_up
from tests.administration.test_restore import (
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
    written,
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
    target, confirm = Target(PRESENT, cluster=CLUSTER), Asked()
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
    with pytest.raises(BackupError, match=r"^not confirmed$"):
        run_restore(place, target, Asked(agrees=False))
    assert list(target.held.values()) == PRESENT
    assert not (place / "saved").exists()


def test_the_present_data_is_saved_or_nothing_changes(place: Path) -> None:
    """An earlier saved state is never overwritten, because it may still be needed."""
    target, confirm = Target(PRESENT, cluster=CLUSTER), Asked()
    (place / "saved").write_text("earlier")
    with pytest.raises(BackupError, match=r"Nothing was changed.*saved exists"):
        run_restore(place, target, confirm)
    with pytest.raises(BackupError, match=r"Nothing was changed.*can't be saved.*--save-current"):
        run_restore(place, target, confirm, place / "missing" / "saved")
    assert list(target.held.values()) == PRESENT and not confirm.lines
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
    target.before_change = lambda change: (
        backup_file.verify(InMemory("out", output.getvalue())) and None
    )
    run_restore(place, target, Asked(), StandardOutput(output))
    assert list(backup_file.items(InMemory("out", output.getvalue()))) == PRESENT


def test_an_interrupted_restore_is_continued(place: Path) -> None:
    """The second run changes the rest, and the state before the first one stays saved."""
    target, confirm = Target(PRESENT, cluster=CLUSTER, breaks_at=2), Asked()
    with pytest.raises(
        BackupError, match=r"Only a part of .*saved in .*saved.*run the same command again"
    ):
        run_restore(place, target, confirm)
    target.breaks_at = 99
    run_restore(place, target, confirm, place / "saved-2")
    assert values(list(target.held.values())) == values(ITEMS)
    assert list(backup_file.items(place / "saved")) == PRESENT


def test_what_other_clients_write_meanwhile_is_not_overwritten(place: Path) -> None:
    """No saved state has it. The error names the keys."""
    target = Target(PRESENT, cluster=CLUSTER)

    def write(_change: ConditionalChange) -> None:
        target.held[b"key-1"] = Item(b"key-1", b"theirs", 9)
        target.held[b"new"] = Item(b"new", b"theirs", 9)

    target.before_change = write
    with pytest.raises(BackupError, match=r"2 of 5 keys were not restored.*: key-1, new\."):
        run_restore(place, target, Asked())
    assert target.held[b"key-1"].value == target.held[b"new"].value == b"theirs"
    assert target.held[b"key-4"].value == ITEMS[4].value


def test_the_same_state_asks_nothing(place: Path) -> None:
    """There is nothing to change, to confirm or to save."""
    confirm = Asked()
    run_restore(place, Target(ITEMS, cluster=CLUSTER), confirm)
    assert not confirm.lines and not (place / "saved").exists()


def test_each_key_is_in_one_pair() -> None:
    """At the beginning, in the middle and at the end."""
    one, two, three = (SavedKey(item) for item in SAVED[:3])
    assert list(pairs(iter([]), iter([]))) == []
    assert list(pairs(iter([one, three]), iter([two, three]))) == [
        (one, None),
        (None, two),
        (three, three),
    ]
    assert list(pairs(iter([one]), iter([one, two]))) == [(one, one), (None, two)]


def cluster_with(place: Path, present: Sequence[KeyValue], origin: Cluster = CLUSTER) -> Target:
    """The backup has the keys `SAVED`, and is from the cluster `origin`."""
    backed_up(Source(data=stream_at_level_6(origin, SAVED)), place / "backup")
    target = Target([Item(*item[:2], item.mod_revision) for item in present], cluster=CLUSTER)
    target.backup = stream_at_level_6(CLUSTER, present)
    return target


def test_leases_and_times_to_live_are_compared_and_locks_are_not(place: Path) -> None:
    """A key that has lost its lease has changed. The lock of a running process stays."""
    lock = SAVED[3]._replace(value=b"78 other")
    target, confirm = cluster_with(place, [LEASED._replace(lease=0), PLAIN, lock, TOKEN]), Asked()
    run_restore(place, target, confirm)
    assert confirm.lines[1:-1] == ["- add 1 key: a-ttl", "- change 1 key: b-lease"]
    assert target.steps == [
        *("lock", "level", "token", {7: 60_000}),
        *(written(TTL), written(LEASED, LEASED.value)),
    ]


def test_keys_that_expire_during_the_question_come_back(place: Path) -> None:
    """With or without another value. That is no change by another client."""
    target = cluster_with(place, [TTL, LEASED._replace(value=b"later"), PLAIN, TOKEN])

    class Slow(Asked):
        def __call__(self, cluster_id: bytes, lines: Sequence[str]) -> None:
            del target.held[TTL.key], target.held[LEASED.key]

    run_restore(place, target, Slow())
    assert target.steps[-2:] == [written(TTL), written(LEASED)]


def test_equal_keys_get_the_numbers_of_another_cluster(place: Path) -> None:
    """They are not shown as changes. The revisions rise only after the confirmation."""
    high = TOKEN._replace(mod_revision=MINIMUM)
    other = PLAIN._replace(key=b"other")
    target, confirm = cluster_with(place, [PLAIN, other, high], HERE), Asked()
    run_restore(place, target, confirm)
    assert confirm.lines[1:-1] == ["- add 2 keys: a-ttl, b-lease", "- delete 1 key: other"]
    assert target.steps[:8] == [
        *("lock", "level", MINIMUM, MINIMUM + 2 * STEP, "token", written(PLAIN, PLAIN.value)),
        *(ConditionalChange(other.key, other.value, None), {7: 60_000}),
    ]


def test_saved_states_have_names_of_their_own(tmp_path: Path) -> None:
    """Also if they are made in the same second."""
    now = datetime(2026, 1, 2, 3, 4, 5, tzinfo=UTC)
    first = new_name(tmp_path / "backup", now)
    assert first == tmp_path / "before-restore-20260102T030405Z"
    first.touch()
    assert new_name(tmp_path / "backup", now) == tmp_path / "before-restore-20260102T030405Z-2"
