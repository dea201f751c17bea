"""Where `logs` and `timeline` find their files."""

import fcntl
import os
import select
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final

import click

from raftudp.common.connection import find_connection, is_up_running, running_gateways, up_at
from raftudp.errors import ConfigurationError

SILENCE_S: Final = 1.0


def default_source(command: str, if_none: str, *, accepts_empty_input: bool = False) -> str:
    """Return the default source of logs: `-` if standard input is a pipe or a file, or else the
    directory of `raftudp up`.

    Without either, this raises a usage error with the text `if_none`. With `accepts_empty_input`,
    /dev/null as standard input is correct usage, so the error is then an ordinary failure.
    """
    if _has_input():
        # Under cron, a slow pipe is normal, and any output on standard error causes a mail.
        readable, _, _ = select.select([0], [], [], SILENCE_S)
        if not readable and (os.isatty(2) or is_up_running()):
            notes = ["Waiting for log lines on standard input.", *hints_for_up(command)]
            click.echo(" ".join(notes), err=True)
        return "-"

    if directory := directory_of_up():
        return directory
    if _is_input_readable() and accepts_empty_input:
        raise click.ClickException(if_none)
    raise click.UsageError(if_none)


def hints_for_up(command: str) -> list[str]:
    """Return a hint on how to read the logs of `raftudp up` if standard input is a pipe or a file,
    which `command` reads in place of those logs. Otherwise return an empty list.
    """
    hint = f"For the logs of a running `raftudp up`, use `raftudp {command} </dev/null`."
    return [hint] if _has_input() else []


def _is_input_readable() -> bool:
    # A terminal is no input. `nohup` replaces it by a file that can't be read.
    if os.isatty(0):
        return False
    access_mode = fcntl.fcntl(0, fcntl.F_GETFL) & os.O_ACCMODE
    return access_mode != os.O_WRONLY


def _has_input() -> bool:
    """Whether standard input is a pipe or a file that may have log lines."""
    if not _is_input_readable():
        return False

    standard_input = os.fstat(0)
    null_device = Path(os.devnull).stat()
    return not os.path.samestat(standard_input, null_device)


def directory_of_up() -> str | None:
    """Return the directory of the running `raftudp up`, and name it on standard error. Returns None
    if none is found, and raises UsageError if several are running.
    """
    try:
        directory = _running_directory()
    except ConfigurationError as error:
        if running_gateways():
            raise click.UsageError(str(error)) from None
        return None

    if directory is not None:
        click.echo(f"Reading the logs of `raftudp up` in {directory}", err=True)
    return directory


def has_up_moved(directory: str) -> bool:
    """Whether `raftudp up` now runs with another directory than this one."""
    try:
        running = _running_directory()
    except ConfigurationError:  # none runs, or several do
        return False
    return running is not None and os.path.realpath(running) != os.path.realpath(directory)


def _running_directory() -> str | None:
    up = up_at(find_connection().servers)
    if up is None or not up.key_file:
        return None
    return str(Path(up.key_file).parent)


def files_in(names: Iterable[str]) -> list[str]:
    """Replace each directory by the logs of its replicas."""
    return [file for name in names for file in _files_of(name)]


def _files_of(name: str) -> list[str]:
    with suppress(OSError):  # the caller reports the error when it opens the file
        if name != "-" and Path(name).is_dir():
            logs = Path(name).glob("ss-*.log")
            if found := sorted(map(str, logs)):
                return found
            raise click.ClickException(
                f"{name} has no files ss-*.log. Give the --data-directory of `raftudp up`, or files"
                " with the output of replicas"
            )
    return [name]
