"""Helpers for SQLite, which `import` and etcd's snapshots need. Python can be built without it."""

from collections.abc import Sequence
from importlib import import_module
from itertools import chain
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from sqlite3 import Connection

_STATEMENT_ROWS: Final = 64
"""The number of rows that one statement inserts. SQLite before 3.32 allows 999 values in a
statement.
"""
NO_SQLITE: Final = (
    "this Python lacks the module sqlite3. Install Python 3.15 as README.md says, or install"
    " libsqlite3-dev and build Python again"
)


def has_sqlite() -> bool:
    """Whether `sqlite3` can be imported."""
    try:
        import_module("sqlite3")
    except ImportError:
        return False
    return True


def replace_rows(database: Connection, table: str, rows: Sequence[Sequence[object]]) -> None:
    """Insert or replace rows in batches, because a statement costs much more than a row."""
    if not rows:
        return

    start = f"REPLACE INTO {table} VALUES "  # noqa: S608  # the name is a constant
    columns_count = len(rows[0])
    row_marks = f"({','.join('?' * columns_count)})"
    batch_marks = ",".join([row_marks] * _STATEMENT_ROWS)

    # There are only two sizes, because each cached statement keeps its last values in memory.
    batched_count = len(rows) - len(rows) % _STATEMENT_ROWS
    offsets = range(0, batched_count, _STATEMENT_ROWS)
    batches = (list(chain(*rows[at : at + _STATEMENT_ROWS])) for at in offsets)
    database.executemany(start + batch_marks, batches)
    database.executemany(start + row_marks, rows[batched_count:])
