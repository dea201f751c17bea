"""Reads an etcd snapshot as a backup: checks it, and finds the latest state of each key.

The file has every change since the last compaction, ordered by revision. A restore needs only the
latest change of each key, ordered by key. A temporary SQLite database therefore maps each key to
the position of its latest value in the file.
"""

import sqlite3
import zlib
from collections.abc import Iterator
from contextlib import closing, contextmanager
from hashlib import sha256
from itertools import batched, islice
from operator import add, itemgetter
from typing import IO, Final

from raftudp.common.sizes import size_text
from raftudp.common.sqlite import replace_rows
from raftudp.core.consensus.vocabulary import Cluster
from raftudp.core.store.keys.intervals import prefix_end
from raftudp.core.store.keys.leases import lease_name
from raftudp.core.store.keys.records import LONG_HEAD_BYTES, KeyValue, long_heads, record_of
from raftudp.core.store.keys.slices import LeasesSlice, RecordsSlice
from raftudp.errors import BackupError, DecodeError
from raftudp.feature_level import BACKUP_LEVEL
from raftudp.limits import (
    BACKUP_BLOCK_BYTES,
    DIGEST_BYTES,
    ETCD_INDEX_CACHE_BYTES,
    ETCD_REVISION_MAXIMUM,
    KEY_BYTES_MAXIMUM,
    KEY_MEMORY_BYTES,
    KIB,
    RESERVED_PREFIX,
    REVISION_BYTES,
    SECTOR_BYTES,
    SNAPSHOT_SLICE_BYTES,
    VALUE_BYTES_MAXIMUM,
)
from raftudp.operations.administration.backup_file import BackupFacts, EtcdFacts, shown_key
from raftudp.operations.administration.etcd_files import records
from raftudp.operations.administration.etcd_files.bolt import BoltFile
from raftudp.operations.administration.known_programs import Folders, FolderSearch, possible_signs

NAMES_MAXIMUM: Final = 20
"""The maximum number of example keys, per reason, in the error message about etcd keys that raftudp
can't store.
"""
_LARGEST_KEYS: Final = 5
_TEXT_BYTES_MAXIMUM: Final = 64
_NO_CLUSTER: Final = Cluster(b"", 0, b"")
_LOG_INDEX: Final = 1
"""The log index that all imported records get. Each record of the store needs one, but an index
from before the restore means nothing.
"""
_SLICE_LEASES: Final = 2_048
_KEYS_AT_A_TIME: Final = 512
_ROW_BYTES: Final = 350
"""The estimated memory of a row that is not yet written to the SQLite index, without its key."""
_SCHEMA: Final = f"""
    PRAGMA page_size = {16 * KIB};
    PRAGMA journal_mode = OFF;
    PRAGMA cache_size = -{ETCD_INDEX_CACHE_BYTES // KIB};
    CREATE TABLE keys (
        key BLOB PRIMARY KEY, created, modified, version, lease, value_at, value_bytes, crc
    ) WITHOUT ROWID;
    CREATE TABLE leases (id INTEGER PRIMARY KEY, ttl_ms);
    CREATE TABLE possible_signs (key BLOB PRIMARY KEY) WITHOUT ROWID;
"""
type _Row = tuple[bytes, int, int, int, int, int, int, int]
"""A row of the SQLite table `keys`: key, create revision, modification revision, version, lease ID,
and the value's offset in the snapshot file, size and CRC-32.
"""
_VALUE_BYTES: Final = 6
"""The index of the column `value_bytes` in a `_Row`."""
_REFUSED: Final = (
    (f"longer than {size_text(KEY_BYTES_MAXIMUM)}", f"length(key) > {KEY_BYTES_MAXIMUM}"),
    (
        f"with a value of more than {size_text(VALUE_BYTES_MAXIMUM)}",
        f"value_bytes > {VALUE_BYTES_MAXIMUM}",
    ),
    (
        f"below {RESERVED_PREFIX.decode()}, which raftudp uses itself",
        f"key >= x'{RESERVED_PREFIX.hex()}' AND key < x'{prefix_end(RESERVED_PREFIX).hex()}'",
    ),
)
"""The kinds of etcd keys that raftudp can't store. Each is a pair of a description for the error
message and an SQL condition on the table `keys`.
"""


@contextmanager
def open_snapshot(name: str, file: IO[bytes]) -> Iterator[EtcdSnapshot]:
    """Open and fully check an etcd snapshot. Raises BackupError if it is incomplete or damaged."""
    # Without a name, the database needs a file only when it outgrows its cache.
    with closing(sqlite3.connect("")) as index:
        with _explaining(name):
            snapshot = EtcdSnapshot(name, file, index)
        yield snapshot


@contextmanager
def _explaining(name: str) -> Iterator[None]:
    try:
        yield
    except DecodeError as error:
        raise BackupError(
            f"{name} is damaged ({error}). Use another snapshot, or the file `db` of another member"
            " of etcd."
        ) from None
    except OSError as error:
        raise BackupError(f"{name} can't be read ({error.strerror}).") from None
    except sqlite3.OperationalError as error:
        raise BackupError(
            f"The keys of {name} can't be sorted in a temporary file ({error}). Set TMPDIR to a"
            " writable directory with more room."
        ) from None


def _row_from(
    record: bytes, offset: int, revision: int, *, is_deletion: bool
) -> tuple[bytes, _Row | None]:
    """Decode a change into its key and that key's new index row. The row is None for a deletion."""
    key, created, modified, version, value, lease, at = records.change_from(record)
    if is_deletion:
        return key, None
    if not (1 <= created <= modified == revision and 1 <= version <= ETCD_REVISION_MAXIMUM):
        raise DecodeError(f"the key {shown_key(key)} has impossible numbers")
    return key, (key, created, modified, version, lease, offset + at, len(value), zlib.crc32(value))


class EtcdSnapshot:
    """A `CheckedBackup` that etcd has made."""

    def __init__(self, name: str, file: IO[bytes], index: sqlite3.Connection) -> None:
        self._name = name
        self._index = index
        self._bolt = BoltFile(file)
        has_checksum = self._verify_checksum()
        if self._bolt.bucket(b"key") is None or self._bolt.bucket(b"meta") is None:
            raise DecodeError("it is a file of bbolt, but etcd's buckets are missing")

        index.executescript(_SCHEMA)
        revision, changes = self._index_keys()
        leases = (
            records.lease_from(name, record) for name, record, _ in self._bolt.items(b"lease")
        )
        index.executemany("INSERT INTO leases VALUES (?, ?)", leases)
        # etcd keeps a key whose lease is missing, and it never expires.
        self._keys_with_missing_lease = index.execute(
            "UPDATE keys SET lease = 0 WHERE lease AND lease NOT IN (SELECT id FROM leases)"
        ).rowcount
        index.commit()

        self.facts: Final = self._facts(revision, changes, has_checksum=has_checksum)
        self._bolt.require_unchanged()

    def __str__(self) -> str:
        return self._name

    def slices(self) -> Iterator[RecordsSlice | LeasesSlice]:
        """The keys and then the leases, in order. Raises BackupError if the file has changed."""
        with _explaining(self._name):
            yield from self._key_slices()
            yield from self._lease_slices()

    def outline(self) -> Iterator[RecordsSlice | LeasesSlice]:
        """Like `slices`, but without values, so that only the SQLite index is read."""
        with _explaining(self._name):
            rows = self._index.execute("SELECT key, lease FROM keys ORDER BY key")
            while some := rows.fetchmany(_KEYS_AT_A_TIME):
                keys, leases = zip(*some, strict=True)
                empty = {lease: _empty_record(lease) for lease in set(leases)}
                yield RecordsSlice(keys, list(map(empty.__getitem__, leases)))
            yield from self._lease_slices()

    def _key_slices(self) -> Iterator[RecordsSlice]:
        rows = list[_Row]()
        size_bytes = 0
        for row in self._index.execute("SELECT * FROM keys ORDER BY key"):
            row_bytes = len(row[0]) + LONG_HEAD_BYTES + row[_VALUE_BYTES]
            size_bytes += row_bytes
            if size_bytes > SNAPSHOT_SLICE_BYTES and rows:
                yield self._slice_of(rows)
                rows = []
                size_bytes = row_bytes
            rows.append(row)

        if rows:
            yield self._slice_of(rows)

    def _slice_of(self, rows: list[_Row]) -> RecordsSlice:
        keys, created, modified, versions, leases, offsets, sizes, crcs = zip(*rows, strict=True)
        values = list(map(self._bolt.read, offsets, sizes, strict=True))
        if tuple(map(zlib.crc32, values)) != crcs:
            raise DecodeError("it has changed while it was read")
        heads = long_heads(_LOG_INDEX, created, modified, versions, leases)
        return RecordsSlice(list(keys), list(map(add, heads, values, strict=True)))

    def _lease_slices(self) -> Iterator[LeasesSlice]:
        granted_at = _LOG_INDEX.to_bytes(REVISION_BYTES)
        for half in ("id > 0", "id < 0"):  # as names, negative IDs come last
            rows = self._index.execute(f"SELECT * FROM leases WHERE {half} ORDER BY id")  # noqa: S608  # only constants
            while leases := rows.fetchmany(_SLICE_LEASES):
                yield LeasesSlice(
                    [lease_name(lease) for lease, _ in leases],
                    [granted_at + ttl_ms.to_bytes(8) for _, ttl_ms in leases],
                )

    def keys_with_ttl(self) -> Iterator[bytes]:
        # In etcd, no key has a time to live of its own.
        return iter(())

    def _verify_checksum(self) -> bool:
        """Verify the SHA-256 at the end of the file, and return False if there is none. The
        database's pages fill whole sectors, so any bytes after the last whole sector must be the
        checksum.
        """
        bolt = self._bolt
        rest_bytes = bolt.size_bytes % SECTOR_BYTES
        if not rest_bytes:
            return False
        if rest_bytes != DIGEST_BYTES:
            raise DecodeError("it ends neither with a whole page nor with a checksum")

        digest = sha256()
        end = bolt.size_bytes - DIGEST_BYTES
        for offset in range(0, end, BACKUP_BLOCK_BYTES):
            digest.update(bolt.read(offset, min(BACKUP_BLOCK_BYTES, end - offset)))
        if digest.digest() != bolt.read(end, DIGEST_BYTES):
            raise DecodeError("its SHA-256 checksum is wrong")
        return True

    def _index_keys(self) -> tuple[int, int]:
        """Apply all changes in the snapshot to the SQLite index of keys. Returns the latest
        revision, and the number of changes.
        """
        revision = changes = size_bytes = 0
        latest: dict[bytes, _Row | None] = {}
        for name, record, offset in self._bolt.items(b"key"):
            revision, is_deletion = records.revision_from(name)
            if not record:  # `etcdutl snapshot restore --bump-revision` adds an empty one
                continue
            try:
                key, row = _row_from(record, offset, revision, is_deletion=is_deletion)
            except DecodeError as error:
                raise DecodeError(f"in the record of revision {revision}, {error}") from None

            latest[key] = row
            changes += 1
            size_bytes += _ROW_BYTES + len(key)
            if size_bytes > ETCD_INDEX_CACHE_BYTES:
                self._update_index(latest)
                latest = {}
                size_bytes = 0

        self._update_index(latest)
        return revision, changes

    def _update_index(self, latest: dict[bytes, _Row | None]) -> None:
        """Write changed rows to the SQLite index; a row of None deletes its key. The keys are
        sorted first, so that the index's pages are visited in order.
        """
        deleted = sorted(key for key, row in latest.items() if row is None)
        self._index.executemany("DELETE FROM keys WHERE key = ?", zip(deleted))

        rows = sorted(filter(None, latest.values()), key=itemgetter(0))
        replace_rows(self._index, "keys", rows)

        for some in batched(rows, _KEYS_AT_A_TIME, strict=False):
            keys = [row[0] for row in some]
            signs = [(keys[at],) for at in possible_signs(keys)]
            replace_rows(self._index, "possible_signs", signs)

    def _facts(self, latest: int, changes: int, *, has_checksum: bool) -> BackupFacts:
        # A compaction may have removed the latest change, if that was a deletion.
        marks = [
            self._value(b"meta", name) for name in (b"finishedCompactRev", b"scheduledCompactRev")
        ]
        compacted = max([records.revision_from(mark)[0] for mark in marks if mark], default=0)
        revision = max(1, latest, compacted)
        if revision > ETCD_REVISION_MAXIMUM:
            raise BackupError(
                f"{self} has the revision {revision}, and raftudp continues only from revisions up"
                f" to {ETCD_REVISION_MAXIMUM}. Copy the keys with `raftudp import` instead."
            )

        totals = "SELECT count(*), total(length(key) + value_bytes) FROM keys"
        keys, data_bytes = self._index.execute(totals).fetchone()
        (leases,) = self._index.execute("SELECT count(*) FROM leases").fetchone()
        alarms = {records.alarm_from(name) for name, _, _ in self._bolt.items(b"alarm")}
        largest = "SELECT key FROM keys ORDER BY value_bytes DESC LIMIT ?"
        largest_rows = self._index.execute(largest, (_LARGEST_KEYS,))
        largest_keys = [shown_key(key) for (key,) in largest_rows]

        etcd = EtcdFacts(
            has_checksum=has_checksum,
            largest_keys=largest_keys,
            keys_with_lease=self._count("lease"),
            keys_with_missing_lease=self._keys_with_missing_lease,
            earlier_changes=changes - keys,
            is_auth_enabled=self._value(b"auth", b"authEnabled") == b"\1",
            users=self._names(b"authUsers"),
            roles=self._names(b"authRoles"),
            members=sum(1 for _ in self._bolt.items(b"members")),
            alarms=sorted(alarms),
            refusal=self._refusal(),
        )

        version = shown_key(self._value(b"cluster", b"clusterVersion")).removesuffix(".0")
        return BackupFacts(
            made_at=None,
            made_by=version or None,
            cluster=_NO_CLUSTER,
            index=0,
            term=0,
            keys=keys,
            size_bytes=self._bolt.size_bytes,
            level=BACKUP_LEVEL,
            revision=revision,
            leases=leases,
            memory_bytes=int(data_bytes) + KEY_MEMORY_BYTES * (keys + leases),
            etcd=etcd,
            folders=self._folders(),
        )

    def _folders(self) -> Folders:
        search = FolderSearch()
        query = "SELECT key, value_at, value_bytes FROM keys WHERE key IN possible_signs"
        for key, value_at, value_bytes in self._index.execute(query):
            search.see(key, self._bolt.read(value_at, value_bytes))
        return search.folders()

    def _value(self, bucket: bytes, name: bytes) -> bytes:
        """Read a short value from a bucket; empty if there is none."""
        for key, value, _ in self._bolt.items(bucket):
            if key == name:
                return value[:_TEXT_BYTES_MAXIMUM]
        return b""

    def _names(self, bucket: bytes) -> list[str]:
        return [shown_key(name) for name, _, _ in self._bolt.items(bucket)]

    def _keys_where(self, condition: str) -> Iterator[bytes]:
        query = f"SELECT key FROM keys WHERE {condition} ORDER BY key"  # noqa: S608  # only constants
        return (key for (key,) in self._index.execute(query))

    def _count(self, condition: str) -> int:
        query = f"SELECT count(*) FROM keys WHERE {condition}"  # noqa: S608  # only constants
        return int(self._index.execute(query).fetchone()[0])

    def _refusal(self) -> str | None:
        lines = []
        for text, condition in _REFUSED:
            if count := self._count(condition):
                examples = islice(self._keys_where(condition), NAMES_MAXIMUM)
                names = [shown_key(key) for key in examples]
                if count > NAMES_MAXIMUM:
                    names.append("...")
                noun = "keys" if count > 1 else "key"
                lines.append(f"- {count} {noun} {text}: {', '.join(names)}")

        if not lines:
            return None
        first = f"{self} can't be restored, because raftudp can't store these keys:"
        return "\n".join([first, *lines, "Delete or change them in etcd, and save a new snapshot."])


def _empty_record(lease: int) -> bytes:
    """The record of a key in an outline, which tells only the key's lease."""
    item = KeyValue(b"", b"", create_revision=1, mod_revision=1, version=1, lease=lease)
    return record_of(_LOG_INDEX, item)
