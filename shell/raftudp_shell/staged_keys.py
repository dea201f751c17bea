"""Keeps the keys of an import, and the changes that they need, outside of the memory.

They are in a temporary database of SQLite, which sorts them. It creates its file only when its
cache is full. The file has no name, so nobody else can read it and no crash leaves it behind.
"""

from __future__ import annotations

import sqlite3
import tempfile
from collections.abc import Iterator
from contextlib import closing, contextmanager
from itertools import chain, starmap
from typing import Any, Final

from raftudp.client.requests import ConditionalChange
from raftudp.limits import KEY_MEMORY_BYTES, KIB, MIB

_BATCH_ROWS: Final = 256
"""SQLite before 3.32 allows 999 values in a statement."""
_BATCH_BYTES: Final = 256 * KIB
_FILTER_BYTES: Final = 2 * MIB
_TABLES: Final = """
    PRAGMA journal_mode = OFF;
    PRAGMA cache_size = -8192;  -- KiB
    CREATE TABLE wanted (key BLOB PRIMARY KEY, value BLOB);
    CREATE TABLE changes (key BLOB PRIMARY KEY, growth INTEGER, present BLOB);
    CREATE TABLE questions (key BLOB);
    BEGIN;
"""


class _Batch:
    """Collects the rows for a table, because a statement costs much more than a row."""

    def __init__(self, database: sqlite3.Connection, table: str) -> None:
        self._database, self._table, self._bytes = database, table, 0
        self.rows: Final[dict[bytes, tuple[Any, ...]]] = {}
        """By their first column, the key."""

    def add(self, row: tuple[Any, ...], size_bytes: int) -> None:
        self.rows[row[0]] = row
        self._bytes += size_bytes
        if len(self.rows) == _BATCH_ROWS or self._bytes >= _BATCH_BYTES:
            self.write()

    def write(self) -> None:
        if rows := [*self.rows.values()]:
            start = f"REPLACE INTO {self._table} VALUES "  # noqa: S608  # the name is a constant
            marks = f"({','.join('?' * len(rows[0]))})"
            if len(rows) == _BATCH_ROWS:
                self._database.execute(start + ",".join([marks] * len(rows)), [*chain(*rows)])
            else:  # a cached statement for each number of rows would keep its values in memory
                self._database.executemany(start + marks, rows)
            self.rows.clear()
            self._bytes = 0


class StagedKeys:
    """All methods raise `sqlite3.Error` if the file can't be written."""

    def __init__(self, database: sqlite3.Connection, prefix: bytes) -> None:
        self.prefix: Final = prefix
        """`get` and assignments take a key of the file. All others have this before it."""
        self._database = database
        self._wanted = _Batch(database, "wanted")
        self._changes = _Batch(database, "changes")
        self._questions = _Batch(database, "questions")
        self._seen = bytearray(_FILTER_BYTES)
        """A Bloom filter with one bit for each key, so that most new keys need no query."""
        database.executescript(_TABLES)

    def _run(self, statement: str, values: tuple[object, ...] = ()) -> sqlite3.Cursor:
        for batch in (self._wanted, self._changes, self._questions):
            batch.write()
        return self._database.execute(statement, values)

    def get(self, key: bytes, /) -> bytes | None:
        """The value that the file has for a key."""
        bit = hash(key) % (8 * _FILTER_BYTES)
        if not self._seen[bit >> 3] & 1 << (bit & 7):
            return None
        key, query = self.prefix + key, "SELECT value FROM wanted WHERE key = ?"
        row = self._wanted.rows.get(key) or self._database.execute(query, (key,)).fetchone()
        return None if row is None else bytes(row[-1])

    def __setitem__(self, key: bytes, value: bytes, /) -> None:
        bit = hash(key) % (8 * _FILTER_BYTES)
        self._seen[bit >> 3] |= 1 << (bit & 7)
        self._wanted.add((self.prefix + key, value), len(key) + len(value))

    def wanted(self) -> Iterator[tuple[bytes, bytes]]:
        """The keys of the file with their values, sorted."""
        return self._run("SELECT key, value FROM wanted ORDER BY key")

    def add_change(self, key: bytes, present: bytes | None, value: bytes) -> None:
        """Note that a key must be written."""
        # As the leader counts it for its limit.
        growth = len(value) - (-KEY_MEMORY_BYTES - len(key) if present is None else len(present))
        self._changes.add((key, growth, present), len(key) + len(present or b""))

    def add_rewrite(self, key: bytes) -> None:
        """Note that a key must be written, also if it has the wanted value already."""
        self._run(
            "INSERT OR IGNORE INTO changes SELECT key, 0, value FROM wanted WHERE key = ?", (key,)
        )

    def changes(self, *, is_growing: bool | None = None) -> Iterator[ConditionalChange]:
        """The writes, sorted: all, those that add bytes to the store, or the others."""
        rows = self._run(
            "SELECT key, present, value FROM changes JOIN wanted USING (key)"
            " WHERE coalesce((growth > 0) = ?, 1) ORDER BY changes.key",
            (is_growing,),
        )
        return starmap(ConditionalChange, rows)

    def first_keys(self, count: int, *, is_new: bool) -> list[bytes]:
        """The smallest keys that are added, or changed."""
        rows = self._run(
            "SELECT key FROM changes WHERE (present IS NULL) = ? ORDER BY key LIMIT ?",
            (is_new, count),
        )
        return [key for (key,) in rows]

    def count(self, *, is_growing: bool | None = None, is_new: bool | None = None) -> int:
        """The number of writes of this kind."""
        rows = self._run(
            "SELECT count(*) FROM changes"
            " WHERE coalesce((growth > 0) = ?, 1) AND coalesce((present IS NULL) = ?, 1)",
            (is_growing, is_new),
        )
        return int(rows.fetchone()[0])

    def growth_bytes(self) -> tuple[int, int]:
        """What the growing changes add to the store, and what all changes add together."""
        added, net = self._run("SELECT sum(max(growth, 0)), sum(growth) FROM changes").fetchone()
        return added or 0, net or 0

    def add_question(self, key: bytes) -> None:
        """Note that the time to live of a key must be asked for."""
        self._questions.add((key,), len(key))

    def questions(self) -> Iterator[bytes]:
        """The keys of `add_question`."""
        return (key for (key,) in self._run("SELECT key FROM questions ORDER BY rowid"))


@contextmanager
def staged_keys(prefix: bytes) -> Iterator[StagedKeys]:
    """An empty database. It stays in memory if no temporary directory can be written."""
    try:
        tempfile.gettempdir()
    except FileNotFoundError:
        name = ":memory:"
    else:
        name = ""
    with closing(sqlite3.connect(name, isolation_level=None)) as database:
        yield StagedKeys(database, prefix)
