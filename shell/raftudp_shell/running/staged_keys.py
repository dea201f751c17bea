"""Keeps the keys of an import, and the planned writes, in a temporary SQLite database.

The database saves memory and sorts the keys. SQLite creates its file only when its cache is full.
The file has no name, so other users can't open it and no crash leaves it behind.
"""

import sqlite3
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from itertools import starmap
from typing import Final

from raftudp.client.requests import ConditionalChange
from raftudp.common.sqlite import replace_rows
from raftudp.limits import KEY_MEMORY_BYTES, KIB, MIB

_BATCH_BYTES: Final = 256 * KIB
_FILTER_BYTES: Final = 2 * MIB
NO_ROOM: Final = (
    "its keys can't be kept in a temporary file ({error}). Set TMPDIR to a directory with more"
    " room: see raftudp/docs/reference/file-formats.md#large-files"
)
"""The explanation of a `sqlite3.Error`, for `str.format`."""
_SETTINGS: Final = """
    PRAGMA journal_mode = OFF;
    PRAGMA cache_size = -8192;  -- KiB
"""
_TABLES: Final = """
    CREATE TABLE wanted (key BLOB PRIMARY KEY, value BLOB);  -- a skipped key has no value
    CREATE INDEX skipped ON wanted (key) WHERE value IS NULL;
    CREATE TABLE changes (number INTEGER, growth INTEGER, present BLOB);
    CREATE TABLE states (key BLOB, state TEXT);
    BEGIN;
"""


class StagedKeys:
    """The keys of an import, in a temporary database. Methods can raise `sqlite3.Error` if the
    database file can't be written.
    """

    def __init__(self, database: sqlite3.Connection, prefix: bytes) -> None:
        self.prefix: Final = prefix
        """The prefix that is put before each key of the file. `get`, `skip` and assignments take
        keys without the prefix, and the other methods return keys with it.
        """
        self._database = database
        self._batch: dict[bytes, bytes | None] = {}
        """The values that are not written to the database yet, by key including the prefix."""
        self._batch_bytes = 0
        self._seen = bytearray(_FILTER_BYTES)
        """A Bloom filter, with one hash function, of the keys added so far. It lets `get` answer
        for most new keys without a database query.
        """
        database.executescript(_TABLES)

    def get(self, key: bytes, /) -> bytes | None:
        """Return the value that the imported file has given `key` so far, or None."""
        bit = hash(key) % (8 * _FILTER_BYTES)
        if not self._seen[bit >> 3] & 1 << (bit & 7):
            return None

        key = self.prefix + key
        if key in self._batch:
            return self._batch[key]

        query = "SELECT value FROM wanted WHERE key = ?"
        row = self._database.execute(query, (key,)).fetchone()
        return None if row is None else row[0]

    def __setitem__(self, key: bytes, value: bytes, /) -> None:
        bit = hash(key) % (8 * _FILTER_BYTES)
        self._seen[bit >> 3] |= 1 << (bit & 7)
        key = self.prefix + key
        self._batch[key] = value
        self._batch_bytes += len(key) + len(value) + KEY_MEMORY_BYTES
        if self._batch_bytes >= _BATCH_BYTES:
            self._write_batch()

    def skip(self, key: bytes) -> None:
        """Leave out the key of the latest assignment, unless it is assigned again."""
        self._batch[self.prefix + key] = None

    def _write_batch(self) -> None:
        replace_rows(self._database, "wanted", list(self._batch.items()))
        self._batch = {}
        self._batch_bytes = 0

    def wanted(self) -> Iterator[tuple[bytes, bytes, int]]:
        """The keys to import, sorted, each with its value and the number of its row."""
        self._write_batch()
        query = "SELECT key, value, rowid FROM wanted WHERE value IS NOT NULL ORDER BY key"
        return self._database.execute(query)

    def skipped(self) -> Iterator[bytes]:
        """The keys that `skip` has left out, sorted."""
        self._write_batch()
        rows = self._database.execute("SELECT key FROM wanted WHERE value IS NULL ORDER BY key")
        return (key for (key,) in rows)

    def add_changes(self, changes: Sequence[tuple[int, int, bytes | None]]) -> None:
        """Record planned writes.

        Each tuple has the key's row number, the bytes by which the store grows, and the key's
        current value in the cluster or None.
        """
        replace_rows(self._database, "changes", changes)

    def add_states(self, states: Sequence[tuple[bytes, str]]) -> None:
        """Record the next keys of a dry run, each with the result of its comparison."""
        replace_rows(self._database, "states", states)

    def states(self) -> Iterator[tuple[bytes, str]]:
        """Return the keys and states of a dry run, in the order in which they were recorded."""
        return self._database.execute("SELECT key, state FROM states ORDER BY rowid")

    def changes(self, *, is_growing: bool | None) -> Iterator[ConditionalChange]:
        """Return the planned writes in order. `is_growing` selects those that add bytes to the
        store (True), the others (False), or all (None).
        """
        rows = self._database.execute(
            "SELECT key, present, value FROM changes JOIN wanted ON wanted.rowid = number"
            " WHERE coalesce((growth > 0) = ?, 1) ORDER BY changes.rowid",
            (is_growing,),
        )
        return starmap(ConditionalChange, rows)

    def count(self, *, is_growing: bool | None) -> int:
        """The number of writes that `changes` returns for the same argument."""
        query = "SELECT count(*) FROM changes WHERE coalesce((growth > 0) = ?, 1)"
        (count,) = self._database.execute(query, (is_growing,)).fetchone()
        return int(count)


@contextmanager
def staged_keys(prefix: bytes) -> Iterator[StagedKeys]:
    """Provide an empty `StagedKeys` for the `with` block."""
    with temporary_database() as database:
        yield StagedKeys(database, prefix)


@contextmanager
def temporary_database() -> Iterator[sqlite3.Connection]:
    """Provide an empty database for the `with` block. It stays in memory if no temporary directory
    can be written.
    """
    try:
        tempfile.gettempdir()
    except FileNotFoundError:
        name = ":memory:"
    else:
        name = ""
    with closing(sqlite3.connect(name, isolation_level=None)) as database:
        database.executescript(_SETTINGS)
        yield database
