"""Keeps the plan of `revert --prefix` in a temporary database, as `import` does with its keys."""

import sqlite3
from collections.abc import Iterable, Iterator, Sequence
from typing import Final, NamedTuple

from raftudp.client.requests import ConditionalChange
from raftudp.client.results import Change
from raftudp.common.sqlite import replace_rows

_TABLES: Final = """
    CREATE TABLE later (key BLOB PRIMARY KEY, value BLOB);
    CREATE TABLE states (key BLOB, state TEXT);
    CREATE TABLE changes (key BLOB, revision INTEGER, value BLOB, ttl_ms INTEGER);
    BEGIN;
"""


class LaterWrite(NamedTuple):
    """The latest change of a key after the revision of `--until`."""

    value: bytes | None
    """None if the key was deleted."""


class StagedReverts:
    """The plan of a revert. Methods can raise `sqlite3.Error` if its file can't be written."""

    def __init__(self, database: sqlite3.Connection) -> None:
        self._database = database
        database.executescript(_TABLES)

    def add_later_writes(self, changes: Iterable[Change]) -> None:
        """Record changes after the revision of `--until`, oldest first."""
        rows = ((change.key, change.value) for change in changes)
        self._database.executemany("REPLACE INTO later VALUES (?, ?)", rows)

    def later_write(self, key: bytes) -> LaterWrite | None:
        """The latest recorded change of `key`, if there is one."""
        row = self._database.execute("SELECT value FROM later WHERE key = ?", (key,)).fetchone()
        return None if row is None else LaterWrite(*row)

    def add_states(self, states: Sequence[tuple[bytes, str]]) -> None:
        """Record the next keys of a dry run, each with what would become of it."""
        replace_rows(self._database, "states", states)

    def states(self) -> Iterator[tuple[bytes, str]]:
        """The keys and states of a dry run, in the order in which they were recorded."""
        return self._database.execute("SELECT key, state FROM states ORDER BY rowid")

    def add_changes(self, changes: Iterable[ConditionalChange]) -> None:
        """Record planned changes, whose conditions are revisions."""
        rows = [(one.key, one.before, one.after, one.ttl_ms) for one in changes]
        replace_rows(self._database, "changes", rows)

    def drop_overtaken(self) -> Iterator[bytes]:
        """Drop the planned changes of keys that have a later write, and yield these keys."""
        overtaken = "FROM changes WHERE key IN (SELECT key FROM later)"
        for (key,) in self._database.execute(f"SELECT key {overtaken}"):
            yield key
        self._database.execute(f"DELETE {overtaken}")

    def changes(self) -> Iterator[ConditionalChange]:
        """The planned changes. Deletions come first, because they make room for the others."""
        query = "SELECT key, revision, value, ttl_ms FROM changes WHERE (value IS NULL) = ?"
        for are_deletions in (True, False):
            for key, revision, value, ttl_ms in self._database.execute(query, (are_deletions,)):
                yield ConditionalChange(key, revision, value, ttl_ms=ttl_ms)
