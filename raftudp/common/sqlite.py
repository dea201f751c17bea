"""Python can be built without SQLite, which `import` and etcd's snapshots need."""

from __future__ import annotations

from importlib import import_module
from typing import Final

NO_SQLITE: Final = (
    "this Python lacks the module sqlite3. Use the Python of your distribution, or install"
    " libsqlite3-dev and build Python again"
)


def has_sqlite() -> bool:
    """Whether `sqlite3` can be imported."""
    try:
        import_module("sqlite3")
    except ImportError:
        return False
    return True
