"""One of etcd's snapshots as a backup: checks it, and finds the latest state of each key.

The file has every change since the last compaction, ordered by revision. A restore needs the latest
one of each key, ordered by key. So a temporary database of SQLite says where these are in the file.
"""

from __future__ import annotations

import sqlite3
import zlib
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager
from hashlib import sha256
from itertools import islice
from typing import IO, Final

from raftudp.administration.backup_file import BackupFacts, EtcdFacts, SavedKey, shown_key
from raftudp.administration.etcd_files import records
from raftudp.administration.etcd_files.bolt import BoltFile, Extent
from raftudp.common.sizes import size_text
from raftudp.consensus.vocabulary import Cluster
from raftudp.errors import BackupError, DecodeError
from raftudp.feature_level import FLOOR
from raftudp.limits import (
    BACKUP_BLOCK_BYTES,
    DIGEST_BYTES,
    ETCD_INDEX_CACHE_BYTES,
    ETCD_REVISION_MAXIMUM,
    KEY_BYTES_MAXIMUM,
    KEY_MEMORY_BYTES,
    KIB,
    RESERVED_PREFIX,
    SECTOR_BYTES,
    VALUE_BYTES_MAXIMUM,
)
from raftudp.store.keys.intervals import prefix_end
from raftudp.store.keys.items import Item

NAMES_MAXIMUM: Final = 20
"""So many keys are named for each reason to refuse them."""
_LARGEST_KEYS: Final = 5
_TEXT_BYTES_MAXIMUM: Final = 64
_NO_CLUSTER: Final = Cluster(b"", 0, b"")
_SCHEMA: Final = f"""
    PRAGMA journal_mode = OFF;
    PRAGMA cache_size = -{ETCD_INDEX_CACHE_BYTES // KIB};
    CREATE TABLE keys (key BLOB PRIMARY KEY, value_bytes, lease, at, size, crc) WITHOUT ROWID;
    CREATE TABLE leases (id INTEGER PRIMARY KEY, ttl_ms);
"""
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
"""The keys that can't be stored: for people, and in SQL."""


@contextmanager
def open_snapshot(name: str, file: IO[bytes]) -> Iterator[EtcdSnapshot]:
    """Read and check all of a file. Raises BackupError if it is incomplete or damaged."""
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


class _Leases(Mapping[int, int]):
    """The time to live of each lease in milliseconds, by its ID. There may be millions."""

    def __init__(self, index: sqlite3.Connection) -> None:
        self._index = index
        self._count: int = index.execute("SELECT count(*) FROM leases").fetchone()[0]

    def __len__(self) -> int:
        return self._count

    def __iter__(self) -> Iterator[int]:
        return (lease for (lease,) in self._index.execute("SELECT id FROM leases"))

    def __getitem__(self, lease: int) -> int:
        for (ttl_ms,) in self._index.execute("SELECT ttl_ms FROM leases WHERE id = ?", (lease,)):
            return int(ttl_ms)
        raise KeyError(lease)


class EtcdSnapshot:
    """A `Backup` that etcd has made."""

    def __init__(self, name: str, file: IO[bytes], index: sqlite3.Connection) -> None:
        self._name = name
        self._index = index
        self._bolt = BoltFile(file)
        has_checksum = self._verify_checksum()
        if self._bolt.bucket(b"key") is None or self._bolt.bucket(b"meta") is None:
            raise DecodeError("it is a file of bbolt, but etcd's buckets are missing")
        index.executescript(_SCHEMA)
        revision, changes = self._index_keys()
        for lease, record in self._bolt.items(b"lease"):
            row = records.lease_from(lease, self._bolt.read(*record))
            index.execute("INSERT INTO leases VALUES (?, ?)", row)
        index.commit()
        self.facts: Final = self._facts(revision, changes, has_checksum=has_checksum)
        self._bolt.require_unchanged()

    def __str__(self) -> str:
        return self._name

    def restored_keys(self) -> Iterator[SavedKey]:
        """The keys in order. Raises BackupError if the file has changed."""
        query = "SELECT at, size, crc, id FROM keys LEFT JOIN leases ON id = lease ORDER BY key"
        with _explaining(self._name):
            for offset, size_bytes, crc, lease in self._index.execute(query):
                record = self._bolt.read(offset, size_bytes)
                if zlib.crc32(record) != crc:
                    raise DecodeError("it has changed while it was read")
                item = records.key_value_from(record)
                # etcd keeps a key whose lease is missing, and it never expires.
                yield SavedKey(item._replace(lease=0) if item.lease and not lease else item)

    def items(self) -> Iterator[Item]:
        """The same keys, as clients get them."""
        for (key, value, created, modified, version, lease), _ in self.restored_keys():
            yield Item(key, value, modified).with_numbers((created, version, lease))

    def machine(self) -> None:
        """etcd has no state machines of users."""

    def _verify_checksum(self) -> bool:
        """Returns whether the file has one. Pages fill whole sectors, and the SHA-256 follows."""
        bolt, digest = self._bolt, sha256()
        rest_bytes = bolt.size_bytes % SECTOR_BYTES
        if not rest_bytes:
            return False
        if rest_bytes != DIGEST_BYTES:
            raise DecodeError("it ends neither with a whole page nor with a checksum")
        end = bolt.size_bytes - DIGEST_BYTES
        for offset in range(0, end, BACKUP_BLOCK_BYTES):
            digest.update(bolt.read(offset, min(BACKUP_BLOCK_BYTES, end - offset)))
        if digest.digest() != bolt.read(end, DIGEST_BYTES):
            raise DecodeError("its SHA-256 checksum is wrong")
        return True

    def _index_keys(self) -> tuple[int, int]:
        """Replay the changes in the index. Returns the latest revision, and their number."""
        revision = changes = 0
        for name, place in self._bolt.items(b"key"):
            revision, is_deletion = records.revision_from(name)
            if place.size_bytes:  # `etcdutl snapshot restore --bump-revision` adds an empty record
                changes += 1
                try:
                    self._index_change(revision, place, is_deletion=is_deletion)
                except DecodeError as error:
                    raise DecodeError(f"in the record of revision {revision}, {error}") from None
        return revision, changes

    def _index_change(self, revision: int, place: Extent, *, is_deletion: bool) -> None:
        record = self._bolt.read(*place)
        key, value, created, modified, version, lease = records.key_value_from(record)
        if is_deletion:
            self._index.execute("DELETE FROM keys WHERE key = ?", (key,))
        elif 1 <= created <= modified == revision and 1 <= version <= ETCD_REVISION_MAXIMUM:
            row = (key, len(value), lease, *place, zlib.crc32(record))
            self._index.execute("REPLACE INTO keys VALUES (?, ?, ?, ?, ?, ?)", row)
        else:
            raise DecodeError(f"the key {shown_key(key)} has impossible numbers")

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
        leases = _Leases(self._index)
        largest = "SELECT key FROM keys ORDER BY value_bytes DESC LIMIT ?"
        alarms = {records.alarm_from(name) for name, _ in self._bolt.items(b"alarm")}
        etcd = EtcdFacts(
            has_checksum=has_checksum,
            memory_bytes=int(data_bytes) + KEY_MEMORY_BYTES * (keys + len(leases)),
            largest_keys=[
                shown_key(key) for (key,) in self._index.execute(largest, (_LARGEST_KEYS,))
            ],
            keys_with_lease=self._count("lease IN (SELECT id FROM leases)"),
            keys_with_missing_lease=self._count("lease AND lease NOT IN (SELECT id FROM leases)"),
            earlier_changes=changes - keys,
            is_auth_enabled=self._value(b"auth", b"authEnabled") == b"\1",
            users=self._names(b"authUsers"),
            roles=self._names(b"authRoles"),
            members=sum(1 for _ in self._bolt.items(b"members")),
            alarms=sorted(alarms),
            refusal=self._refusal(),
        )
        return BackupFacts(
            made_at="",
            made_by=shown_key(self._value(b"cluster", b"clusterVersion")).removesuffix(".0"),
            cluster=_NO_CLUSTER,
            index=0,
            term=0,
            keys=keys,
            size_bytes=self._bolt.size_bytes,
            level=FLOOR,
            revision=revision,
            leases=leases,
            etcd=etcd,
        )

    def _value(self, bucket: bytes, name: bytes) -> bytes:
        """A short value; empty if there is none."""
        for key, (offset, size_bytes) in self._bolt.items(bucket):
            if key == name:
                return self._bolt.read(offset, min(size_bytes, _TEXT_BYTES_MAXIMUM))
        return b""

    def _names(self, bucket: bytes) -> list[str]:
        return [shown_key(name) for name, _ in self._bolt.items(bucket)]

    def _keys_where(self, condition: str) -> Iterator[bytes]:
        query = f"SELECT key FROM keys WHERE {condition} ORDER BY key"  # noqa: S608  # only constants
        return (key for (key,) in self._index.execute(query))

    def _count(self, condition: str) -> int:
        return sum(1 for _ in self._keys_where(condition))

    def _refusal(self) -> str:
        lines = []
        for text, condition in _REFUSED:
            if count := self._count(condition):
                names = [*map(shown_key, islice(self._keys_where(condition), NAMES_MAXIMUM))]
                names += ["..."] * (count > NAMES_MAXIMUM)
                lines.append(f"- {count} key{'s' * (count > 1)} {text}: {', '.join(names)}")
        if not lines:
            return ""
        first = f"{self} can't be restored, because raftudp can't store these keys:"
        return "\n".join([first, *lines, "Delete or change them in etcd, and save a new snapshot."])
