"""etcd's files are read, or refused with a reason before anything is written."""

import errno
import fcntl
import gzip
import io
import json
import os
import sqlite3
import struct
import sys
from collections.abc import Iterator
from pathlib import Path
from unittest.mock import patch

import pytest
from click.testing import CliRunner
from hypothesis import given
from hypothesis import strategies as st

from raftudp.cli.inspect import inspect_command
from raftudp.core.store.keys.items import Item
from raftudp.core.store.keys.leases import lease_id
from raftudp.core.store.keys.records import KeyValue, key_value_of
from raftudp.core.store.keys.revisions import ETCD_LEAD
from raftudp.core.store.keys.slices import RecordsSlice
from raftudp.core.store.keys.times_to_live import ttl_from
from raftudp.core.store.restores.commands import LeaseRule
from raftudp.errors import BackupError
from raftudp.limits import (
    ETCD_REVISION_MAXIMUM,
    KEY_BYTES_MAXIMUM,
    TOKEN_RECORD_PREFIX,
    VALUE_BYTES_MAXIMUM,
)
from raftudp.operations.administration import backup_places
from raftudp.operations.administration.backup_file import BackupFacts
from raftudp.operations.administration.backup_formats import open_backup
from raftudp.operations.administration.backup_places import BackupSource, InMemory, ReadOnce
from raftudp.operations.administration.etcd_files.bolt import BoltFile, Element
from raftudp.operations.administration.etcd_files.snapshot import NAMES_MAXIMUM
from raftudp.system.marker.file_marker import FileMarker
from tests.operations.administration.backup_source import Pipe
from tests.operations.administration.etcd_files import (
    PAGE_BYTES,
    Pairs,
    deletion,
    lease_record,
    member_file,
    message,
    name_of,
    put,
    with_checksum,
)
from tests.operations.administration.restore_target import CREATED, Target, run_restore

CHANGES = [
    put(2, b"z", b"old"),
    put(3, b"gone"),
    put(4, b"leased", lease=-1),
    put(5, b"z", b"new"),
    put(6, b"orphan", b"", lease=8),
    deletion(7, b"gone"),
]
OTHERS: dict[bytes, Pairs] = {
    b"lease": [lease_record(-1, 60), lease_record(5, 1)],
    b"authUsers": [(b"root", b"")],
    b"alarm": [(message(9, 2), b"")],
    b"cluster": [(b"clusterVersion", b"3.6.0")],
}
FILE = member_file(CHANGES, OTHERS)
KEYS = [
    KeyValue(b"leased", b"v", 2, 4, 3, -1),
    KeyValue(b"orphan", b"", 2, 6, 3, 0),
    KeyValue(b"z", b"new", 2, 5, 3, 0),
]
BRANCH = 5 * PAGE_BYTES


def read(source: bytes | BackupSource) -> tuple[BackupFacts, list[KeyValue]]:
    with open_backup(InMemory("db", source) if isinstance(source, bytes) else source) as backup:
        keys = []
        leases = {}
        for one in backup.slices():
            if isinstance(one, RecordsSlice):
                keys += map(key_value_of, *one, strict=True)
            else:
                leases |= {
                    lease_id(name): ttl_from(it).ttl_ms for name, it in zip(*one, strict=True)
                }
        assert backup.facts.leases == len(leases)
        return backup.facts._replace(leases=leases), keys


def changed(offset: int, data: bytes, file: bytes = FILE) -> bytes:
    return file[:offset] + data + file[offset + len(data) :]


def prepare(place: Path, data: bytes = FILE) -> Path:
    (place / "backup").write_bytes(data)
    assert FileMarker(place / "marker").create(CREATED)
    return place


def test_each_key_has_its_latest_state() -> None:
    """From a file, from `< FILE` and from a pipe. A key whose lease is missing stays."""
    data = with_checksum(FILE)
    for source in (data, ReadOnce("input", io.BytesIO(data)), ReadOnce("input", Pipe(data))):
        facts, keys = read(source)
        assert keys == KEYS and (facts.revision, facts.leases) == (7, {-1: 60_000, 5: 2_000})


@pytest.mark.parametrize(
    ("changes", "meta", "revision"),
    [
        ([], [], 1),
        ([put(4, b"a")], [(b"finishedCompactRev", name_of(3))], 4),
        ([put(4, b"a")], [(b"finishedCompactRev", name_of(9))], 9),
        ([put(4, b"a")], [(b"scheduledCompactRev", name_of(9))], 9),
        ([put(4, b"a"), (name_of(ETCD_REVISION_MAXIMUM), b"")], [], ETCD_REVISION_MAXIMUM),
        ([put(4, b"a"), (name_of(9), b""), put(10, b"b")], [], 10),
    ],
)
def test_the_revision_is_the_highest_one(changes: Pairs, meta: Pairs, revision: int) -> None:
    """Compactions remove deletions, and `--bump-revision` adds an empty record."""
    assert read(member_file(changes, {b"meta": meta}))[0].revision == revision


DAMAGED = {
    "SHA-256": changed(3_000, b"\1", with_checksum(FILE)),
    "neither with a whole page": with_checksum(FILE)[:-1],
    "end is missing": FILE[:-PAGE_BYTES],
    "meta page at byte 0": changed(40, b"\1"),
    "meta page at byte 1024": changed(PAGE_BYTES + 16, b"\1"),
    "loop": changed(BRANCH + 24, struct.pack("<Q", 5)),
    "out of order": changed(BRANCH + 40, struct.pack("<Q", 2)),
    "page 99, which does not exist": changed(BRANCH + 24, struct.pack("<Q", 99)),
    "page 3 has a wrong header": changed(3 * PAGE_BYTES, bytes(PAGE_BYTES)),
    "page at byte 5120 is invalid": changed(BRANCH + 10, b"\2"),
    "page at byte 2048 is invalid": changed(2 * PAGE_BYTES + 10, b"\0"),
    "buckets are missing": FILE.replace(b"meta", b"mets"),
    "is not a revision": member_file([(b"short", b"")]),
    "revision 3, a field is longer": member_file([(name_of(3), b"\n\x09a")]),
    "the key a has impossible numbers": member_file([(name_of(3), put(4, b"a")[1])]),
    "lease 0000000000000001 is invalid": member_file([], {b"lease": [lease_record(1, 10**10)]}),
    "continues only from": member_file([deletion(ETCD_REVISION_MAXIMUM + 1, b"a")]),
}


@pytest.mark.parametrize("reason", DAMAGED)
def test_a_damaged_file_is_refused(tmp_path: Path, reason: str) -> None:
    """Nothing is written."""
    target = Target()
    with pytest.raises(BackupError, match=reason):
        run_restore(prepare(tmp_path, DAMAGED[reason]), target)
    assert not target.steps


def with_record(record: bytes) -> bytes:
    return member_file([(name_of(3), record)])


EMPTY_VALUE = put(3, b"a", b"")[1]
OLDER_LEAF = member_file([put(2, b"a")])[2 * PAGE_BYTES : 3 * PAGE_BYTES]
WRONG_DATA = {
    "a later leaf twice": changed(BRANCH + 24, struct.pack("<Q", 3)),
    "an older leaf": changed(2 * PAGE_BYTES, OLDER_LEAF, member_file([put(4, b"a")])),
    "a key with flags": changed(3 * PAGE_BYTES + 16, b"\2"),
    "a value without its key": member_file([put(3, b"")]),
    "a value as an unknown field": with_record(EMPTY_VALUE + b"\x3a\x01v"),
    "a lease as a second version": with_record(EMPTY_VALUE + b"\x20\x07"),
    "a lease with another ID": member_file([], {b"lease": [((7).to_bytes(8), message(8, 60))]}),
}


@pytest.mark.parametrize("damage", WRONG_DATA)
def test_damage_that_would_lose_or_change_a_key_is_refused(damage: str) -> None:
    """A member's file has no checksum, and the rest of it can be decoded."""
    with pytest.raises(BackupError):
        read(WRONG_DATA[damage])


@given(st.lists(st.tuples(st.integers(2, 6), st.integers(0, 500), st.binary(max_size=4))))
def test_any_damage_gives_keys_or_one_error(damage: list[tuple[int, int, bytes]]) -> None:
    """The keys that it gives can be written."""
    data = FILE
    for page, offset, written in damage:
        data = changed(page * PAGE_BYTES + offset, written, data)
    try:
        facts, keys = read(data)
    except BackupError:
        return
    assert len(keys) == facts.keys
    assert all(1 <= one.create_revision <= one.mod_revision <= facts.revision for one in keys)


def test_keys_beyond_the_limits_are_named(tmp_path: Path) -> None:
    """Keys at the limits are no reason, and neither are those that were replaced or deleted."""
    large = bytes(VALUE_BYTES_MAXIMUM + 1)
    long = b"k" * (KEY_BYTES_MAXIMUM + 1)
    changes = [put(2, b"shrunk", large), put(3, b"shrunk", large[1:]), put(4, long[1:])]
    changes += [put(5, b"raftudp/a"), deletion(6, b"raftudp/a"), put(7, b"raftudp0")]
    changes += [put(8, b"large\x1b", large), put(9, long)]
    changes += [put(10 + n, b"raftudp/%02d" % n) for n in range(NAMES_MAXIMUM + 1)]
    target = Target()
    with pytest.raises(BackupError) as refused:
        run_restore(prepare(tmp_path, member_file(changes)), target)
    lines = str(refused.value).splitlines()
    assert lines[1] == f"- 1 key longer than 4.00 KiB: {'k' * 60}..."
    assert lines[2] == "- 1 key with a value of more than 1.50 MiB: large\\x1b"
    assert lines[3].startswith("- 21 keys below") and lines[3].endswith("raftudp/19, ...")
    shown = CliRunner().invoke(inspect_command, [str(tmp_path / "backup"), "--json"])
    assert shown.exit_code == 1 and not target.steps
    assert json.loads(shown.output.splitlines()[0])["error"] == str(refused.value)


def test_a_file_that_changes_is_refused(tmp_path: Path) -> None:
    """etcd holds a lock on it. Without that, the change itself is noticed."""
    path = prepare(tmp_path) / "backup"
    with path.open("rb") as of_etcd, path.open("rb") as redirected:
        fcntl.flock(of_etcd, fcntl.LOCK_EX)
        for source in (path, ReadOnce("input", redirected)):
            with pytest.raises(BackupError, match="a running etcd is changing it"):
                read(source)
    data = member_file([put(2, b"a", b"old" * 100_000)])
    path.write_bytes(data)
    with open_backup(path) as backup:
        path.write_bytes(data.replace(b"old", b"new"))
        with pytest.raises(BackupError, match="has changed"):
            next(backup.slices())


def test_a_transaction_during_the_check_is_noticed(tmp_path: Path) -> None:
    """The keys are from before it and the leases from after it, so a key would lose its lease."""
    path = prepare(tmp_path) / "backup"
    items = BoltFile.items

    def items_after_a_write(file: BoltFile, name: bytes) -> Iterator[Element]:
        if name == b"lease":
            path.write_bytes(member_file(CHANGES, transaction=2))
        return items(file, name)

    with patch.object(BoltFile, "items", items_after_a_write), pytest.raises(BackupError):
        read(path)


@pytest.mark.parametrize("error", [OSError(errno.EIO, "failed"), sqlite3.OperationalError()])
def test_a_failed_read_is_not_the_end_of_the_keys(error: Exception) -> None:
    """Otherwise a restore would get only a part of them."""
    with (
        open_backup(InMemory("db", FILE)) as backup,
        patch.object(BoltFile, "read", side_effect=error),
        pytest.raises(BackupError),
    ):
        list(backup.slices())


def test_a_large_pipe_needs_a_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A small one works with a read-only file system too."""
    monkeypatch.setenv("TMPDIR", str(tmp_path / "absent"))
    monkeypatch.setattr(backup_places, "_SYSTEM_DIRECTORIES", ())
    assert read(ReadOnce("input", Pipe(FILE)))[1] == KEYS
    monkeypatch.setattr(backup_places, "BACKUP_COPY_MEMORY_BYTES", len(FILE) - 1)
    with pytest.raises(BackupError, match="set TMPDIR"):
        read(ReadOnce("input", Pipe(FILE)))


@pytest.mark.parametrize("folder", ["", "member", "member/snap"])
def test_for_a_folder_of_etcd_its_file_is_named(tmp_path: Path, folder: str) -> None:
    """It must not look like the empty data directory of a replica."""
    file = tmp_path / "backup/member/snap/db"
    file.parent.mkdir(parents=True)
    file.write_bytes(FILE)
    shown = CliRunner().invoke(inspect_command, [str(tmp_path / "backup" / folder)])
    assert shown.exit_code == 1 and f"Give this file:\n{file}" in shown.output


def test_a_python_without_sqlite_gets_advice(monkeypatch: pytest.MonkeyPatch) -> None:
    """pyenv builds such a Python if the headers are missing."""
    monkeypatch.setitem(sys.modules, "sqlite3", None)
    monkeypatch.delitem(
        sys.modules, "raftudp.operations.administration.etcd_files.snapshot", raising=False
    )
    with pytest.raises(BackupError, match="lacks the module sqlite3"):
        read(FILE)


def test_a_compressed_file_or_a_named_pipe_gets_advice(tmp_path: Path) -> None:
    """Backup jobs often compress. `<(zcat FILE)` gives the name of a pipe."""
    with pytest.raises(BackupError, match=r"is compressed with gzip\. Unpack it"):
        read(gzip.compress(FILE))
    os.mkfifo(tmp_path / "pipe")
    shown = CliRunner().invoke(inspect_command, [str(tmp_path / "pipe")])
    assert shown.exit_code == 1 and "is a pipe. Give - in its place" in shown.output


def test_a_restore_keeps_tokens_and_corrects_revisions(tmp_path: Path) -> None:
    """A key that `import` has copied gets its numbers. A second run changes nothing."""
    held = [Item(b"orphan", b"", 6), Item(b"z", b"new", 9)]
    target = Target([*held, Item(TOKEN_RECORD_PREFIX + b"a", b"", 1)])
    told = list[str]()
    run_restore(prepare(tmp_path), target, tell=told.append, leases=LeaseRule.LIVE)
    assert [target.held[item.key] for item in KEYS] == KEYS and len(target.held) == 4
    assert target.state.revision >= 7 + ETCD_LEAD
    target.steps.clear()
    run_restore(tmp_path, target)
    assert target.steps == ["lock"]
    for warning in ("may lack the latest writes", "CORRUPT", "users and roles", "does not exist"):
        assert warning in " ".join(told)


def test_inspect_shows_what_is_left_out(tmp_path: Path) -> None:
    """And the keys."""
    shown = CliRunner().invoke(inspect_command, [str(prepare(tmp_path) / "backup"), "--keys"])
    assert shown.exit_code == 0 and "of etcd 3.6; no checksum; 3 keys" in shown.output
    for text in ("earlier values and deletions: 3", "users: root", "alarms: CORRUPT", "orphan"):
        assert text in shown.output
