"""The working directory, which another program may have deleted."""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

_DELETED: Final = "the working directory no longer exists"


def working_directory() -> str | None:
    """The absolute path of the working directory, or None if it was deleted."""
    try:
        return os.getcwd()  # noqa: PTH109  # callers compare it with other strings
    except FileNotFoundError:
        return None


@contextmanager
def explaining_deleted_directory(name: str) -> Iterator[None]:
    """If the program `name` fails in this block, and its working directory was deleted, say so.

    The system's own error is "No such file or directory", which does not show that cause.
    """
    try:
        yield
    except FileNotFoundError:
        if working_directory() is not None:
            raise
        sys.exit(f"{name}: {_DELETED}; change to another directory")
    except SystemExit as end:
        if end.code and working_directory() is None:
            sys.stderr.write(f"Note: {_DELETED}. If the command needs it, change to another one.\n")
        raise
