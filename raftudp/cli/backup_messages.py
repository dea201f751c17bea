"""Keeps a command's messages out of the backup that it writes to standard output."""

from __future__ import annotations

import io
import os
import stat
import sys
from collections.abc import Iterator
from contextlib import contextmanager, redirect_stderr
from pathlib import Path

from raftudp.operations.administration.backup_places import StandardOutput
from raftudp_shell.program.options import WrongSettings


@contextmanager
def protecting_backup(place: Path | StandardOutput, refusal: str) -> Iterator[None]:
    """Drop this block's messages if it succeeds and has written a backup to standard output, unless
    standard error is a terminal. A `2>&1` outside `ssh` or `kubectl exec` can't be seen from here.

    If the output has a message already, raise an error whose text begins with `refusal`.
    """
    if isinstance(place, Path) or sys.stderr.isatty():
        yield
        return

    if _has_message():
        raise WrongSettings(
            f"{refusal}: standard output and standard error go to the same file, and it already"
            " has text. Give the name of a file in place of -, or add 2> LOG at the end"
        )

    messages = io.StringIO()
    has_backup = False
    try:
        with redirect_stderr(messages):
            yield
        has_backup = place.is_partly_out
    finally:
        if not has_backup:
            sys.stderr.write(messages.getvalue())


def _has_message() -> bool:
    """Whether both outputs go to one file that has text, such as the notice of `nohup`."""
    try:
        output = os.fstat(sys.stdout.fileno())
        errors = os.fstat(sys.stderr.fileno())
    except (OSError, ValueError):  # a program may have replaced the streams
        return False
    return os.path.samestat(output, errors) and stat.S_ISREG(output.st_mode) and output.st_size > 0
