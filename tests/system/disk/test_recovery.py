"""The start of a replica on a data directory: what is recovered, repaired, refused and set
aside.
"""

import json
import zlib
from collections.abc import Callable, Sequence
from itertools import pairwise
from pathlib import Path
from typing import cast

import pytest

from raftudp.core.consensus.outputs import Outputs
from raftudp.core.consensus.vocabulary import (
    Cluster,
    Entry,
    EntryKind,
    HardState,
    Member,
    Membership,
)
from raftudp.errors import ConfigurationError
from raftudp.feature_level import LEVEL_SUPPORTED
from raftudp.limits import COMMAND_BYTES_MAXIMUM, SET_ASIDE_MAXIMUM
from raftudp.simulation.environment.disk import SimulatedFile, SimulatedFiles
from raftudp.system.disk.disk_log import DiskLog, set_aside
from raftudp.system.disk.files import RealFiles
from raftudp.system.disk.inspection import inspect
from raftudp.system.disk.log_file import Segment, segment_name
from raftudp.system.disk.log_records import (
    HEAD_BYTES,
    Record,
    RecordType,
    Writing,
    cut_record,
    entry_records,
    writing_of,
)
from raftudp.system.disk.manifest import Manifest, read_manifest, write_manifest
from raftudp.system.disk.recovery import recover
from raftudp.system.disk.sectors import BEGINS, ROOM
from raftudp.system.disk.snapshot_file import snapshot_name
from tests.core.store.applying import empty_machine
from tests.system.disk.crash_points import after_crash, before_operation, before_sync, put_file
from tests.system.disk.written_instance import (
    ASIDE,
    CLUSTER,
    ME,
    MEMBERSHIP,
    OTHER,
    SEGMENT_BYTES,
    Kept,
    adopt,
    begun,
    command,
    creation,
    head_at,
    kept_of,
    reopen,
    save_snapshot,
    write,
)


def grow(log: DiskLog, first: int, count: int, term: int = 1) -> list[Entry]:
    """Write entries, each in a batch of its own."""
    entries = [command(term, b"%d" % index) for index in range(first, first + count)]
    for index, entry in enumerate(entries, first):
        write(log, Outputs(first_index=index, entries=[entry]))
    return entries


def logs(files: SimulatedFiles) -> list[str]:
    return [name for name in files.names() if name.startswith("log-")]


def snapshots(files: SimulatedFiles) -> list[str]:
    return [name for name in files.names() if name.startswith("snapshot-")]


def test_a_new_directory_has_only_a_manifest() -> None:
    """It names the server. Nothing else is written before there is something to keep."""
    files = SimulatedFiles()
    recovery = reopen(files)
    assert (recovery.instance, recovery.damage, recovery.set_aside) == (None, None, None)
    assert files.names() == ["manifest"]
    assert json.loads(files.files["manifest"].data)["server"] == "ss-0"
    assert reopen(files).instance is None


def test_a_directory_of_another_server_is_refused_and_left_alone() -> None:
    """Two servers with one directory cause an error before anything is changed."""
    files, _ = begun()
    before = {name: bytes(file.data) for name, file in files.files.items()}
    with pytest.raises(ConfigurationError, match=r"belongs to the server ss-0, not to ss-1"):
        recover(files, "ss-1", empty_machine, SEGMENT_BYTES)
    assert {name: bytes(file.data) for name, file in files.files.items()} == before


def test_a_newer_format_is_refused_and_left_alone() -> None:
    """An older version must not take unknown data for damage."""
    files, _ = begun()
    newer = 2 + LEVEL_SUPPORTED
    facts = {"format": newer, "server": "ss-0", "something": "new"}
    check = zlib.crc32(json.dumps(facts, sort_keys=True).encode())
    put_file(files, "manifest", json.dumps({**facts, "check": check}).encode())
    names = files.names()
    with pytest.raises(ConfigurationError, match=f"has format {newer}"):
        reopen(files)
    assert files.names() == names


def test_the_manifest_has_the_feature_level_before_the_log(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """An older version must refuse to start, and never see an entry that it would take for damage.
    The level stays until the files are set aside.
    """
    files, log = begun()
    level = Outputs(first_index=2, entries=[Entry(1, EntryKind.LEVEL, 1)])
    assert not log.fits([writing_of(level, ME)]) and log.fits([writing_of(Outputs(), ME)])
    append = Segment.append

    def check_manifest(self: Segment, records: Sequence[Record]) -> None:
        assert read_manifest(files) == Manifest("ss-0", 1, 1)
        append(self, records)

    with monkeypatch.context() as patched:
        patched.setattr(Segment, "append", check_manifest)
        write(log, level)
    grow(log, 3, 40)
    assert len(logs(files)) > 1
    recovery = reopen(files)
    manifest = read_manifest(files)
    assert manifest is not None and manifest.level == 1
    kept = kept_of(recovery)
    assert kept is not None and kept.entries[1] == Entry(1, EntryKind.LEVEL, 1)
    recovery.log.set_aside()
    assert read_manifest(files) == Manifest("ss-0")


def test_an_installed_snapshot_has_a_feature_level_too() -> None:
    """The entry that raised the level was never in this log."""
    files, log = begun()
    adopt(files, log, 9, 1)
    write(log, Outputs(installed=head_at(9, 1)._replace(level=1)))
    manifest = read_manifest(files)
    assert manifest is not None and manifest.level == 1


def test_segments_are_deleted_when_two_snapshots_cover_them() -> None:
    """The snapshot before the latest one is kept, and the log after it."""
    files, log = begun()
    entries = creation().entries + grow(log, 2, 19)
    assert len(logs(files)) > 3
    adopt(files, log, 8)
    assert logs(files)[0] == segment_name(1), "without a snapshot before, all of the log is kept"
    adopt(files, log, 18)
    first = logs(files)[0]
    assert first != segment_name(1)
    assert snapshots(files) == [snapshot_name(8), snapshot_name(18)]
    adopt(files, log, 20)
    assert snapshots(files) == [snapshot_name(18), snapshot_name(20)]
    assert logs(files)[0] > first
    assert kept_of(reopen(files)) == Kept(CLUSTER, HardState(1, None), 20, tuple(entries[20:]))


def test_a_damaged_snapshot_is_replaced_by_the_one_before_and_the_log() -> None:
    """The damaged snapshot is set aside, and a note says so. This still works after everything was
    written again.
    """
    files, log = begun()
    entries = creation().entries + grow(log, 2, 11)
    adopt(files, log, 4)
    adopt(files, log, 10)
    for again in range(2):
        if again:
            reopen(files)
        damaged = after_crash(files)
        data = bytearray(damaged.files[snapshot_name(10)].data)
        data[len(data) // 2] ^= 4
        put_file(damaged, snapshot_name(10), bytes(data))
        recovery = reopen(damaged)
        assert kept_of(recovery) == Kept(CLUSTER, HardState(1, None), 4, tuple(entries[4:]))
        assert recovery.notes and recovery.set_aside is not None
        assert list(damaged.aside[recovery.set_aside]) == [snapshot_name(10)]


def test_a_snapshot_of_another_log_is_not_used() -> None:
    """Its last term differs from the term in the log."""
    files, log = begun()
    entries = creation().entries + grow(log, 2, 5)
    adopt(files, log, 5, term=1)
    other = SimulatedFiles()
    save_snapshot(other, 5, 7)
    put_file(files, snapshot_name(5), other.files[ASIDE].data)
    assert kept_of(reopen(files)) == Kept(CLUSTER, HardState(1, None), 0, tuple(entries))


@pytest.mark.parametrize(
    ("index", "note"),
    [(4, "is a snapshot up to 4"), (5, "has a later term than the log")],
)
def test_a_snapshot_that_does_not_fit_is_not_used(index: int, note: str) -> None:
    """It has the name of another one, or a term that this replica never recorded."""
    files, log = begun()
    entries = creation().entries + grow(log, 2, 4, term=2)
    save_snapshot(files, index, 2)
    log.adopt_snapshot(ASIDE, 5)
    recovery = reopen(files)
    assert kept_of(recovery) == Kept(CLUSTER, HardState(1, None), 0, tuple(entries))
    assert recovery.notes[0].startswith(f"{snapshot_name(5)} {note}")


def test_a_snapshot_of_entries_that_replaced_others_is_used() -> None:
    """The log still has the records of the old entries, with an earlier term."""
    files, log = begun()
    write(log, Outputs(first_index=2, entries=[command(1, b"old")] * 3))
    new = [command(2, b"new")] * 3
    write(log, Outputs(hard_state=HardState(2, None), truncate_after=1, first_index=2, entries=new))
    adopt(files, log, 3, term=2)
    assert kept_of(reopen(files)) == Kept(CLUSTER, HardState(2, None), 3, tuple(new[2:]))


def test_an_installed_snapshot_replaces_everything() -> None:
    """Also an earlier snapshot, and entries that conflict with it. Entries after it are kept."""
    files, log = begun()
    grow(log, 2, 40)
    adopt(files, log, 4)
    adopt(files, log, 30, 2)
    behind = [command(3, b"x"), command(3, b"y")]
    installed = Outputs(
        hard_state=HardState(3, OTHER), installed=head_at(30, 2), first_index=31, entries=behind
    )
    write(log, installed)
    assert (len(logs(files)), snapshots(files)) == (1, [snapshot_name(30)])
    for _ in range(2):
        assert kept_of(reopen(files)) == Kept(CLUSTER, HardState(3, OTHER), 30, tuple(behind))


def crashes_within(files: SimulatedFiles, action: Callable[[], None]) -> list[SimulatedFiles]:
    """The directories that a crash at any moment can leave. Any unsynced sector may be lost."""
    left: list[SimulatedFiles] = []

    def observe(*_: object) -> None:
        choices = (range(0), range(1), range(2), range(1, 99))
        left.extend(after_crash(files, survivors.__contains__) for survivors in choices)

    before_operation(files, observe)
    with pytest.MonkeyPatch.context() as patch:
        before_sync(patch, observe)
        action()
    assert len(left) > 30
    return left


def test_what_an_installed_snapshot_agrees_with_is_never_missing() -> None:
    """The entries after the snapshot were acknowledged before, and are written again with it."""
    files, log = begun()
    entries = creation().entries + grow(log, 2, 11)
    save_snapshot(files, 6, 1)

    def install() -> None:
        log.adopt_snapshot(ASIDE, 6)
        write(log, Outputs(installed=head_at(6, 1), first_index=7, entries=entries[6:]))

    for crashed in crashes_within(files, install):
        recovery = reopen(crashed)
        came_back = kept_of(recovery)
        assert came_back is not None and recovery.damage is None
        assert came_back.entries == tuple(entries[came_back.base :])


def test_a_new_epoch_is_there_with_its_membership_or_not_at_all() -> None:
    """With the old membership, the replica would wait for members that are gone, and no recovery
    would be possible.
    """
    files, log = begun()
    epoch = CLUSTER._replace(epoch=2)
    alone = Entry(2, EntryKind.MEMBERSHIP, Membership(MEMBERSHIP.members[:1]))
    before = [*creation().entries, command(1, bytes(350))]
    adopted = Outputs(
        joined_cluster=epoch, hard_state=HardState(3, ME), first_index=3, entries=[alone]
    )

    def adopt_epoch() -> None:
        write(log, Outputs(first_index=2, entries=before[1:]), adopted)

    kept = {kept_of(reopen(each)) for each in crashes_within(files, adopt_epoch)}
    assert kept == {
        Kept(CLUSTER, HardState(1, None), 0, tuple(before[:1])),
        Kept(epoch, HardState(3, ME), 0, (*before, alone)),
    }


def test_an_installed_snapshot_that_is_damaged_has_no_replacement() -> None:
    """The data before it lacks entries that were acknowledged with it.

    The same applies if the process ended before that data was deleted.
    """
    files, log = begun()
    grow(log, 2, 3)
    adopt(files, log, 30, 2)
    left: list[SimulatedFiles] = []

    def observe(operation: str, name: str) -> None:
        if operation == "remove":
            left.append(after_crash(files))

    before_operation(files, observe)
    write(log, Outputs(hard_state=HardState(3, None), installed=head_at(30, 2)))
    for found in (left[0], after_crash(files)):
        assert kept_of(reopen(after_crash(found))) == Kept(CLUSTER, HardState(3, None), 30)
        found.files[snapshot_name(30)].data[40] ^= 1
        recovery = reopen(found)
        assert recovery.instance is None and recovery.damage is not None


def test_a_snapshot_that_was_not_yet_installed_is_dropped() -> None:
    """The process ended after the snapshot got its name and before the log recorded it."""
    files, log = begun()
    entries = creation().entries + grow(log, 2, 3)
    adopt(files, log, 30, 2)
    recovery = reopen(files)
    assert kept_of(recovery) == Kept(CLUSTER, HardState(1, None), 0, tuple(entries))
    assert snapshots(files) == [] and recovery.damage is None


def test_a_leaders_snapshot_is_not_joined_to_a_log_that_it_was_to_replace() -> None:
    """The same if the log is longer, wherever a segment starts."""
    for index in range(2, 40):
        files, log = begun()
        entries = creation().entries + grow(log, 2, 39, term=2)
        write(log, Outputs(hard_state=HardState(5, None)))
        adopt(files, log, index, term=5)
        assert kept_of(reopen(files)) == Kept(CLUSTER, HardState(5, None), 0, tuple(entries))


def test_a_leaders_snapshot_is_not_joined_to_later_entries_of_another_branch() -> None:
    """Only the term of the log's own entry at the snapshot's index shows the conflict."""
    files, log = begun()
    write(log, Outputs(hard_state=HardState(5, None)))
    entries = creation().entries + grow(log, 2, 1, term=2) + grow(log, 3, 1, term=4)
    adopt(files, log, 2, term=3)
    assert kept_of(reopen(files)) == Kept(CLUSTER, HardState(5, None), 0, tuple(entries))


def test_a_new_segment_may_follow_a_start_at_once() -> None:
    """Its header must say where the entries end that the start has written again."""
    files, log = begun()
    entries = creation().entries + grow(log, 2, 3)
    large = command(1, bytes(2 * SEGMENT_BYTES))
    write(reopen(files).log, Outputs(first_index=5, entries=[large]))
    assert kept_of(reopen(files)) == Kept(CLUSTER, HardState(1, None), 0, (*entries, large))


def test_a_new_name_is_durable_before_other_files_rely_on_it() -> None:
    """A file system need not keep the order of renames and deletions, as the simulated one does."""
    files, log = begun()
    operations: list[str] = []
    before_operation(files, lambda operation, _: operations.append(operation))
    for first in range(2, 50, 12):
        grow(log, first, 12)
        adopt(files, log, first + 11)

    after_renames = {later for earlier, later in pairwise(operations) if earlier == "rename"}
    assert "remove" in operations and after_renames == {"sync_names"}


def test_a_crash_during_a_start_changes_nothing() -> None:
    """It is tested at each file operation of a start. The next start recovers the same data."""
    files, log = begun()
    entries = creation().entries + grow(log, 2, 11)
    adopt(files, log, 4)
    expected = Kept(CLUSTER, HardState(1, None), 4, tuple(entries[4:]))

    class Stop(Exception):
        pass

    for number in range(100):
        counted = 0
        crashed = after_crash(files)

        def count(operation: str, name: str) -> None:
            nonlocal counted
            counted += 1
            if counted > number:  # noqa: B023  # called within this round
                raise Stop

        before_operation(crashed, count)
        try:
            reopen(crashed)
        except Stop:
            assert kept_of(reopen(after_crash(crashed, lambda _: False))) == expected, (
                f"operation {number}"
            )
        else:
            break
    assert number > 10


def test_it_is_known_whether_this_instance_was_a_member() -> None:
    """From a membership in the log, and after a snapshot from the headers of the segments."""
    files, log = begun()
    without = Membership((Member("ss-1", "h-1:6000", OTHER.instance_id),))
    leaving = Entry(1, EntryKind.MEMBERSHIP, without)
    write(log, Outputs(first_index=2, entries=[leaving]))
    grow(log, 3, 12)
    for _ in range(2):
        life = reopen(files).instance
        assert life is not None and life.state.was_member
    learner = SimulatedFiles()
    log = reopen(learner).log
    log.begin(ME)
    write(log, Outputs(joined_cluster=CLUSTER, hard_state=HardState(1, None)))
    write(log, Outputs(first_index=1, entries=[leaving]))
    life = reopen(learner).instance
    assert life is not None and not life.state.was_member


def test_a_membership_is_remembered_after_its_segment_is_deleted() -> None:
    """Otherwise the leader would take a removed instance for a new one."""
    files, log = begun()
    without = Membership((Member("ss-1", "h-1:6000", OTHER.instance_id),))
    save_snapshot(files, 9, 1, membership=without)
    log.adopt_snapshot(ASIDE, 9)
    write(log, Outputs(installed=head_at(9, 1)._replace(membership=without)))

    life = reopen(files).instance
    assert life is not None and life.state.was_member


def test_a_membership_that_only_a_snapshot_has_is_remembered() -> None:
    """No entry and no header of a segment names this instance."""
    files = SimulatedFiles()
    log = reopen(files).log
    log.begin(ME)
    write(log, Outputs(joined_cluster=CLUSTER, hard_state=HardState(1, None)))
    save_snapshot(files, 9, 1)
    log.adopt_snapshot(ASIDE, 9)
    write(log, Outputs(installed=head_at(9, 1)))

    life = reopen(files).instance
    assert life is not None and life.state.was_member


def test_a_process_that_ended_before_its_first_batch_left_nothing() -> None:
    """It had only created the segment. The next start is empty, and reports no damage."""
    files = SimulatedFiles()
    log = reopen(files).log
    log.begin(ME)
    left: list[SimulatedFiles] = []
    original = SimulatedFile.write

    def observed(file: SimulatedFile, offset: int, data: bytes) -> None:
        if offset == 512:
            left.append(after_crash(files))
        original(file, offset, data)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(SimulatedFile, "write", observed)
        write(log, creation())
    recovery = reopen(left[0])
    assert (recovery.instance, recovery.damage) == (None, None)
    recovery.log.begin(ME)
    write(recovery.log, creation())
    assert kept_of(reopen(left[0])) is not None


def test_segments_of_another_instance_or_cluster_are_damage() -> None:
    """For example files that were copied from another directory."""
    one, log = begun()
    grow(log, 2, 12)
    for identity, cluster in (
        (ME._replace(instance_id=b"another-life...."), CLUSTER),
        (ME, Cluster(b"another-cluster!", 1, b"the-first-epoch!")),
    ):
        other = SimulatedFiles()
        log = reopen(other).log
        log.begin(identity)
        write(log, Outputs(joined_cluster=cluster, hard_state=HardState(1, None)))
        entries = [Entry(1, EntryKind.MEMBERSHIP, MEMBERSHIP)]
        write(log, Outputs(first_index=1, entries=entries))
        grow(log, 2, 12)
        mixed = after_crash(one)
        put_file(mixed, segment_name(2), other.files[segment_name(2)].data)
        recovery = reopen(mixed)
        assert recovery.instance is None and recovery.damage is not None


def damage_of(files: SimulatedFiles) -> str | None:
    """Start, and check that the log was set aside whole and that the next start finds no damage."""
    before = {name: files.files[name].data for name in logs(files)}
    recovery = reopen(files)
    assert recovery.instance is None and recovery.set_aside is not None
    assert {name: file.data for name, file in files.aside[recovery.set_aside].items()} == before
    assert reopen(files).damage is None
    return recovery.damage


@pytest.mark.parametrize(
    ("manifest", "damage"),
    [
        (Manifest("ss-0", 1), "log-000000000002 is newer than manifest says"),
        (Manifest("ss-0", 0), "log-000000000001 is newer than manifest says"),
        (Manifest("ss-0", -1), "manifest is damaged"),
        (Manifest("", 1), "manifest is damaged"),
    ],
)
def test_a_manifest_that_does_not_fit_the_log_is_damage(manifest: Manifest, damage: str) -> None:
    """An old copy of it must not make the replica forget acknowledged entries."""
    files, log = begun()
    grow(log, 2, 12)
    write_manifest(files, manifest)
    assert inspect(files).damage == damage, "a backup of this directory would lack entries"
    assert damage_of(files) == damage


def test_a_missing_manifest_is_damage() -> None:
    """Otherwise the replica would start empty without a word, and overwrite the only copy."""
    files, _ = begun()
    del files.files["manifest"]
    assert damage_of(files) == "manifest is missing"


def test_a_changed_number_in_the_manifest_is_damage() -> None:
    """The start would take the newest segment for an unfinished one, and delete it."""
    files, _ = begun()
    write(reopen(files).log, Outputs(hard_state=HardState(2, OTHER)))
    text = bytes(files.files["manifest"].data)
    put_file(files, "manifest", text.replace(b'"newest_segment": 2', b'"newest_segment": 1'))
    assert damage_of(files) == "manifest is damaged"


def test_a_vote_that_is_lost_at_the_end_of_an_earlier_segment_is_damage() -> None:
    """No gap between entries shows this loss."""
    files, log = begun()
    write(log, Outputs(hard_state=HardState(2, OTHER)))
    write(log, Outputs(first_index=2, entries=[command(2, bytes(2 * SEGMENT_BYTES))]))
    files.files[segment_name(1)].write(2 * 512, bytes(512))
    assert damage_of(files) == "log-000000000001 ends before segment 2 begins"


def test_the_log_of_another_server_is_damage() -> None:
    """It was copied without its manifest. Two servers would vote as the same instance."""
    files = SimulatedFiles()
    log = reopen(files).log
    log.begin(OTHER)
    write(log, creation())
    assert damage_of(files) == "the log belongs to ss-1"


def test_a_vote_without_a_cluster_is_damage() -> None:
    """The files must not be deleted like those of a replica that never wrote anything."""
    files = SimulatedFiles()
    log = reopen(files).log
    log.begin(ME)
    write(log, Outputs(hard_state=HardState(1, OTHER)))
    assert damage_of(files) == "the log names no cluster"


@pytest.mark.parametrize(
    ("record", "damage"),
    [
        (entry_records(3, [command(1, b"")])[0], "the entries after 1 start at 3"),
        (entry_records(1, [command(1, b"")])[0], "the entries after 1 start at 1"),
        (cut_record(2), "entries after 2 are deleted, but 1 is the last one"),
        (Record(RecordType.HARD_STATE, b"\x80"), "a record of the log can't be read"),
        (Record(RecordType.HEADER, b"\x80"), "is damaged in the batch at byte 1024"),
        (Record(cast("RecordType", 99), b"\x80"), "is damaged in the batch at byte 1024"),
    ],
    ids=["gap", "overlap", "cut after the end", "wrong fields", "second header", "unknown type"],
)
def test_an_impossible_record_is_damage(record: Record, damage: str) -> None:
    """Its checksums are right, so it is not an incomplete write."""
    files, log = begun()
    log.write([Writing([record])])
    assert damage in str(damage_of(files))


def test_a_segment_in_another_format_is_not_read(monkeypatch: pytest.MonkeyPatch) -> None:
    """Its records could mean something else."""
    with monkeypatch.context() as patched:
        patched.setattr("raftudp.system.disk.log_records.FORMAT", 2)
        files, _ = begun()
    assert damage_of(files) == "log-000000000001 has no valid header"


def test_a_damaged_manifest_without_a_log_leaves_no_folder() -> None:
    """An empty folder would push out an older one that has data."""
    files = SimulatedFiles()
    put_file(files, "manifest", b"{")
    recovery = reopen(files)
    assert (recovery.damage, recovery.set_aside, files.aside) == ("manifest is damaged", None, {})
    assert read_manifest(files) == Manifest("ss-0")


def test_a_limited_number_of_folders_is_set_aside(tmp_path: Path) -> None:
    """The latest ones are kept, and the oldest one is deleted."""
    for number in range(SET_ASIDE_MAXIMUM + 2):
        (tmp_path / "log").write_text(str(number))
        set_aside(RealFiles(tmp_path), ["log"])
    kept = [int((folder / "log").read_text()) for folder in sorted(tmp_path.iterdir())]
    assert kept == list(range(2, SET_ASIDE_MAXIMUM + 2))


def test_the_next_instance_starts_empty() -> None:
    """The files that were set aside are never used again."""
    files, log = begun()
    grow(log, 2, 9)
    log.set_aside()
    assert logs(files) == [] and len(files.aside) == 1
    assert reopen(files).instance is None
    log.begin(ME._replace(instance_id=b"the-second-life."))
    write(log, creation())
    life = reopen(files).instance
    assert life is not None and life.identity.instance_id == b"the-second-life."


def test_the_next_instance_forgets_the_snapshots_and_segments_of_the_last() -> None:
    """Otherwise it would take its own files for outdated ones."""
    files, log = begun()
    grow(log, 2, 40)
    adopt(files, log, 30)
    adopt(files, log, 40)
    log.set_aside()

    log.begin(ME)
    write(log, creation())
    entries = grow(log, 2, 20)
    adopt(files, log, 10)
    assert kept_of(reopen(files)) == Kept(CLUSTER, HardState(1, None), 10, tuple(entries[9:]))


def test_damage_at_the_end_of_a_sector_does_not_look_torn() -> None:
    """The last record ends at each place near the end of its sector. The next one is unwritten."""
    for size in range(ROOM - 2 * HEAD_BYTES - 12, ROOM - HEAD_BYTES):
        files, log = begun()
        write(log, Outputs(first_index=2, entries=[command(1, b"a" * size)]))
        files.files[segment_name(1)].write(2 * 512 + 100, b"b")
        assert reopen(files).damage is not None, size


def test_a_wrong_length_does_not_make_a_record_look_torn() -> None:
    """A length that reaches into unwritten space is detected by its own checksum."""
    files, log = begun()
    write(log, Outputs(first_index=2, entries=[command(1, b"last")]))
    name = logs(files)[-1]
    data = bytes(files.files[name].data)
    begin = max(place for place in range(0, len(data), 512) if data[place] == BEGINS) + 1
    assert not any(data[begin + 512 : begin + 1_024]), "there is space behind it"
    for bit in range(8 * 4):
        spoilt = bytearray(data)
        spoilt[begin + bit // 8] ^= 1 << bit % 8
        put_file(files, name, bytes(spoilt))
        recovery = reopen(after_crash(files))
        assert recovery.instance is None and recovery.damage is not None, f"bit {bit}"


def test_a_write_that_is_torn_within_the_head_of_a_record() -> None:
    """The first record ends at each place near the end of a sector, and the next sector is lost."""
    torn = 0
    for size in range(ROOM - 2 * HEAD_BYTES - 12, ROOM - HEAD_BYTES - 12):
        files, log = begun()
        entries = [command(1, b"a" * size), command(1, b"b" * 50)]
        write(
            log,
            Outputs(first_index=2, entries=entries[:1]),
            Outputs(first_index=3, entries=entries[1:]),
        )
        files.files[segment_name(1)].write(3 * 512, bytes(512))
        recovery = reopen(files)
        assert kept_of(recovery) == Kept(
            CLUSTER, HardState(1, None), 0, (*creation().entries, entries[0])
        )
        if recovery.notes:
            torn += 1
    assert torn > 10


@pytest.mark.thorough
def test_the_largest_entries_are_recovered() -> None:
    """One step may have more bytes than a record or a segment. A start writes them all again."""
    files, log = begun()
    sizes = (COMMAND_BYTES_MAXIMUM, 1, COMMAND_BYTES_MAXIMUM, *[4_096] * 2_100)
    entries = [command(1, bytes([number % 256]) * size) for number, size in enumerate(sizes)]
    write(log, Outputs(first_index=2, entries=entries))
    for _ in range(2):
        kept = kept_of(reopen(files))
        assert kept is not None and kept.entries[1:] == tuple(entries)
