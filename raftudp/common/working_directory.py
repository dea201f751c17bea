"""The working directory, which another program may have deleted.

The system's error for it is "No such file or directory", which does not show that cause.
"""

import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

_DELETED: Final = (
    "The working directory no longer exists. Change to another one, or use absolute paths."
)


def working_directory() -> str | None:
    """The absolute path of the working directory, or None if it was deleted."""
    try:
        return os.getcwd()  # noqa: PTH109  # callers compare it with other strings
    except FileNotFoundError:
        return None


def with_deleted_directory(text: str, error: BaseException) -> str:
    """Return the `text` of an error, with a further line if the deleted directory has caused it."""
    return f"{text}\n{_DELETED}" if is_due_to_deleted_directory(error) else text


@contextmanager
def explaining_deleted_directory() -> Iterator[None]:
    """If a program fails in this block because its working directory was deleted, say so."""
    try:
        yield
    except FileNotFoundError as error:
        if is_due_to_deleted_directory(error):
            sys.exit(f"Error: {_DELETED}")
        raise
    except SystemExit as end:
        if end.code and is_due_to_deleted_directory(end):
            sys.stderr.write(f"{_DELETED}\n")
        raise


def is_due_to_deleted_directory(error: BaseException | None) -> bool:
    """Whether the working directory was deleted, and `error` or an earlier one has needed it."""
    if working_directory() is not None:
        return False

    while error is not None:
        # The error of `os.getcwd` names no file.
        if isinstance(error, FileNotFoundError) and not str(error.filename).startswith("/"):
            return True
        error = error.__context__
    return False
