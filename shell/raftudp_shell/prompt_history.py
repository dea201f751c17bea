"""The command history for the arrow keys, in a file that only the user can read."""

from __future__ import annotations

import os
import readline
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from raftudp.common.connection import state_directory

LINES_MAXIMUM = 1_000


def history_file() -> Path:
    """The path of the history. Raises OSError."""
    return state_directory() / "history"


@contextmanager
def kept_history() -> Iterator[None]:
    """Load the history, and save it at the end. A file that can't be read or written is ignored."""
    readline.clear_history()
    readline.set_history_length(LINES_MAXIMUM)
    with suppress(OSError):
        readline.read_history_file(history_file())
    try:
        yield
    finally:
        with suppress(OSError):
            _write(history_file())


def _write(path: Path) -> None:
    """Write the history so that only the user can read it, because it contains stored values."""
    umask = os.umask(0o077)
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        path.touch(mode=0o600)
        path.chmod(0o600)
        readline.write_history_file(path)
    finally:
        os.umask(umask)
