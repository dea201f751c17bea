"""Large entries on disk, also in a log whose commands are cut into parts up to a level entry."""

import errno
import os
from pathlib import Path
from unittest.mock import Mock

import pytest

from raftudp.common.old_data.levels import ONE_REVISION
from raftudp.common.old_data.limits import ENTRY_DATA_BYTES_MAXIMUM
from raftudp.common.system import IS_LINUX
from raftudp.core.consensus.outputs import Outputs
from raftudp.core.consensus.vocabulary import Entry, EntryKind
from raftudp.core.store.commands import Command, OpenSession, Put
from raftudp.formats.encoding.records import encode_command
from raftudp.limits import LARGE_BATCH_BYTES, SNAPSHOT_SYNC_BYTES
from raftudp.server.replica.snapshots.snapshot_steps import SnapshotSource
from raftudp.simulation.environment.disk import SimulatedFiles
from raftudp.system.disk.disk_log import DiskLog
from raftudp.system.disk.files import RealFiles
from raftudp.system.disk.inspection import inspect, read_items
from raftudp.system.disk.manifest import read_manifest
from raftudp.system.disk.recovery import recover
from raftudp.system.disk.snapshot_file import SnapshotWriter
from tests.core.store.applying import empty_machine
from tests.suites.released.content import apply_entries
from tests.system.disk.crash_points import after_crash, before_sync
from tests.system.disk.written_instance import (
    ASIDE,
    ME,
    NAME,
    begun,
    command,
    creation,
    head_at,
    kept_of,
    reopen,
    started,
    write,
)

CLIENT = b"c" * 16
VALUES = {b"cut": b"1" * 2_000, b"whole": b"2" * 20_000}
LEVEL = Entry(1, EntryKind.LEVEL, ONE_REVISION)


def put(sequence: int, key: bytes) -> bytes:
    return encode_command(Command(CLIENT, 2, sequence, 1, Put(key, VALUES[key])))


def cut(data: bytes) -> list[Entry]:
    step = ENTRY_DATA_BYTES_MAXIMUM
    *parts, last = (data[begin : begin + step] for begin in range(0, len(data), step))
    return [*(Entry(1, EntryKind.COMMAND_PART, part) for part in parts), command(1, last)]


WHOLE = command(1, put(2, b"whole"))
ENTRIES = [
    command(1, encode_command(Command(CLIENT, 0, 0, 0, OpenSession()))),
    *cut(put(1, b"cut")),
    *cut(put(2, b"whole"))[:2],  # its leader did not finish it
    LEVEL,
    WHOLE,
]
"""From index 2 on."""


def save_snapshot_at(files: SimulatedFiles, log: DiskLog, index: int) -> None:
    store = empty_machine()
    store.apply_other(1, 1)
    apply_entries(store, ENTRIES[: index - 1])
    source = SnapshotSource(store, head_at(index, 1)._replace(level=store.level))
    writer = SnapshotWriter(files, ASIDE)
    while not source.is_read:
        writer.write(source.read())
    writer.finish()
    log.adopt_snapshot(ASIDE, index)


@pytest.mark.parametrize("index", range(1, len(ENTRIES) + 2))
def test_a_snapshot_may_end_at_any_entry(index: int) -> None:
    """Also between the parts of a command. A start and an inspection find the same keys."""
    files, log = begun()
    write(log, Outputs(first_index=2, entries=ENTRIES))
    save_snapshot_at(files, log, index)
    inspected = list(read_items(files, inspect(files)))
    assert [(item.key, item.value) for item in inspected] == list(VALUES.items())
    assert [item.revision for item in inspected] == [5, 9]
    instance = reopen(files).instance
    assert instance is not None and instance.state.base.index == index
    apply_entries(instance.state_machine, instance.state.entries)
    assert list(instance.state_machine.store.items()) == inspected


def level_in_manifest(files: SimulatedFiles) -> int:
    manifest = read_manifest(files)
    assert manifest is not None
    return manifest.level


def test_no_crash_leaves_a_large_entry_under_an_old_format(monkeypatch: pytest.MonkeyPatch) -> None:
    """Version 0.5.0 would take it for damage. The level entry may be in the same batch."""
    files, log = begun()
    crashed: list[SimulatedFiles] = []
    with monkeypatch.context() as patch:
        before_sync(
            patch,
            lambda: crashed.extend([after_crash(files), after_crash(files, lambda n: n % 2 > 0)]),
        )
        write(log, Outputs(first_index=2, entries=[LEVEL]), Outputs(first_index=3, entries=[WHOLE]))
    found = {
        (any(b"2" * 100 in file.data for file in one.files.values()), level_in_manifest(one))
        for one in crashed
    }
    assert found == {(False, 0), (False, ONE_REVISION), (True, ONE_REVISION)}


def test_the_format_stays_if_the_level_entry_is_truncated() -> None:
    """The segments still have the large entry, also after a start."""
    files, log = begun()
    write(log, Outputs(first_index=2, entries=[LEVEL, WHOLE]))
    parts = cut(put(1, b"cut"))
    write(log, Outputs(truncate_after=1, first_index=2, entries=parts))
    for _ in range(2):
        kept = kept_of(reopen(files))
        assert kept is not None and list(kept.entries[1:]) == parts
        assert level_in_manifest(files) == ONE_REVISION


@pytest.mark.skipif(not IS_LINUX, reason="only Linux reserves room")
@pytest.mark.parametrize(
    ("size_bytes", "failure", "is_written_twice"),
    [(100, None, True), (100_000, None, False), (100_000, errno.EOPNOTSUPP, True)],
)
def test_zeros_are_written_only_for_small_batches(
    size_bytes: int,
    failure: int | None,
    is_written_twice: bool,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """And if the file system can't reserve room. A start finds all entries in each case."""
    files = RealFiles(tmp_path)
    segment_bytes = 4 * size_bytes // 512 * 512 + 2_048
    log = recover(files, NAME, empty_machine, segment_bytes).log
    log.begin(ME)
    write(log, creation())
    if failure:
        monkeypatch.setattr(os, "posix_fallocate", Mock(side_effect=OSError(failure, "")))
    pwrite = Mock(wraps=os.pwrite)
    monkeypatch.setattr(os, "pwrite", pwrite)
    entries = [command(1, bytes([index]) * size_bytes) for index in range(2, 20)]
    for index, entry in enumerate(entries, 2):
        write(log, Outputs(first_index=index, entries=[entry]))
    log.close()
    assert any(not any(call.args[1]) for call in pwrite.call_args_list) == is_written_twice
    with started(tmp_path) as recovery:
        assert (
            recovery.instance is not None and list(recovery.instance.state.entries[1:]) == entries
        )


@pytest.mark.skipif(not IS_LINUX, reason="only Linux gets the advice")
@pytest.mark.parametrize(("size_bytes", "releases"), [(4_000, 0), (LARGE_BATCH_BYTES, 1)])
@pytest.mark.parametrize("failure", [None, OSError(errno.ENOSYS, "")])
def test_a_large_batch_leaves_the_page_cache(
    size_bytes: int,
    releases: int,
    failure: OSError | None,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """A small batch does not pay for the call, and refused advice does no harm."""
    log = recover(RealFiles(tmp_path), NAME, empty_machine).log
    log.begin(ME)
    write(log, creation())
    advise = Mock(wraps=os.posix_fadvise, side_effect=failure)
    monkeypatch.setattr(os, "posix_fadvise", advise)

    entry = command(1, b"v" * size_bytes)
    write(log, Outputs(first_index=2, entries=[entry]))
    log.close()
    assert advise.call_count == releases

    with started(tmp_path) as recovery:
        assert recovery.instance is not None
        assert recovery.instance.state.entries[-1] == entry


@pytest.mark.skipif(not IS_LINUX, reason="only Linux gets the advice")
def test_the_synced_part_of_a_snapshot_leaves_the_page_cache(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    advise = Mock(wraps=os.posix_fadvise)
    monkeypatch.setattr(os, "posix_fadvise", advise)

    writer = SnapshotWriter(RealFiles(tmp_path), ASIDE)
    writer.write(bytes(SNAPSHOT_SYNC_BYTES))
    writer.write(b"unsynced")
    writer.finish()

    advice = [call.args[1:] for call in advise.call_args_list]
    assert advice == [(0, SNAPSHOT_SYNC_BYTES, os.POSIX_FADV_DONTNEED)]
