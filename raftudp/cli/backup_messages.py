"""Keeps a command's messages out of the backup that it writes to standard output."""

import io
import os
import stat
import sys
from collections.abc import Iterator
from contextlib import contextmanager, redirect_stderr
from pathlib import Path

from raftudp_shell.program.options import WrongSettings


@contextmanager
def protecting_backup(*, is_stdout: bool, as_json: bool) -> Iterator[None]:
    """Drop the messages of a block that succeeds in writing a backup to standard output, unless
    standard error is a terminal. A `2>&1` outside `ssh` or `kubectl exec` can't be seen from here.

    With `as_json` the user has asked for a result, so it is dropped only if it is known to damage
    the backup.
    """
    is_joined = are_outputs_joined()
    if not is_stdout or sys.stderr.isatty() or (as_json and not is_joined):
        yield
        return

    if is_joined and _has_text():
        raise WrongSettings(
            "no backup was made: standard output and standard error go to the same file, and it"
            " already has text. Give the name of a file in place of -, or add 2> LOG at the end"
        )

    messages = io.StringIO()
    try:
        with redirect_stderr(messages):
            yield
    except BaseException:
        sys.stderr.write(messages.getvalue())
        raise


def are_outputs_joined() -> bool:
    """Whether standard error goes to the same place as standard output, as after `2>&1`. /dev/null
    does not count, because nothing can be mixed up there.
    """
    try:
        output = os.fstat(sys.stdout.fileno())
        errors = os.fstat(sys.stderr.fileno())
        nowhere = Path(os.devnull).stat()
    except OSError, ValueError:  # a program may have replaced the streams
        return False
    return os.path.samestat(output, errors) and not os.path.samestat(output, nowhere)


def _has_text() -> bool:
    """Whether standard output is a file that has text, such as the notice of `nohup`."""
    output = os.fstat(sys.stdout.fileno())
    return stat.S_ISREG(output.st_mode) and output.st_size > 0
