"""Keeps the keys of an import, and the changes that they need, outside of the memory.

They are in a temporary database of SQLite, which sorts them. It creates its file only when its
cache is full. The file has no name, so nobody else can read it and no crash leaves it behind.
"""

from __future__ import annotations

import sqlite3
import tempfile
from collections.abc import Iterator
from contextlib import closing, contextmanager
from itertools import starmap
from typing import Final

from raftudp.client.requests import ConditionalChange
from raftudp.limits import KEY_MEMORY_BYTES

_TABLES: Final = """
    PRAGMA journal_mode = OFF;
    PRAGMA cache_size = -8192;  -- KiB
    CREATE TABLE wanted (key BLOB PRIMARY KEY, value BLOB);
    CREATE TABLE changes (key BLOB PRIMARY KEY, growth INTEGER, present BLOB);
    CREATE TABLE questions (key BLOB);
    BEGIN;
"""


class StagedKeys:
    """All methods raise `sqlite3.Error` if the file can't be written."""

    def __init__(self, database: sqlite3.Connection, prefix: bytes) -> None:
        self.prefix: Final = prefix
        """`get` and assignments take a key of the file. All others have this before it."""
        self._run = database.execute
        database.executescript(_TABLES)

    def get(self, key: bytes, /) -> bytes | None:
        """The value that the file has for a key."""
        row = self._run("SELECT value FROM wanted WHERE key = ?", (self.prefix + key,)).fetchone()
        return None if row is None else bytes(row[0])

    def __setitem__(self, key: bytes, value: bytes, /) -> None:
        self._run("REPLACE INTO wanted VALUES (?, ?)", (self.prefix + key, value))

    def wanted(self) -> Iterator[tuple[bytes, bytes]]:
        """The keys of the file with their values, sorted."""
        return self._run("SELECT key, value FROM wanted ORDER BY key")

    def add_change(self, key: bytes, present: bytes | None, value: bytes) -> None:
        """Note that a key must be written."""
        # As the leader counts it for its limit.
        growth = len(value) - (-KEY_MEMORY_BYTES - len(key) if present is None else len(present))
        self._run("INSERT INTO changes VALUES (?, ?, ?)", (key, growth, present))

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
        self._run("INSERT INTO questions VALUES (?)", (key,))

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
