"""Reports the error that ends a replica, in its log and to a person at a terminal."""

import logging
import os
import sys
from collections.abc import Collection, Mapping, Sequence

import click

from raftudp.common.program import variable
from raftudp.errors import MachineError, RaftudpError, StorageError, setting_of
from raftudp.server.runtime.log.loggers import configure_logging
from raftudp.server.runtime.log.telemetry import Telemetry
from raftudp.server.runtime.setting import LogFormat


def report(
    error: RaftudpError, options: Mapping[str, str | None], from_environment: Collection[str] = ()
) -> None:
    """Log an error in the configured format.

    If standard output is a terminal and the format is `auto`, the error is printed to standard
    error instead. If only standard error is a terminal, it is both logged and printed.

    `options` are the settings for `configuration_from`, and may be invalid.
    """
    lines = _as_written(error, from_environment).splitlines()
    chosen = (options.get("log_format") or "").lower()
    log_format = LogFormat(chosen) if chosen in LogFormat else LogFormat.AUTO

    is_terminal = sys.__stdout__ is not None and sys.__stdout__.isatty()
    is_printed = is_terminal and log_format is LogFormat.AUTO

    if not is_printed:
        configure_logging(log_format, "error")
        telemetry = Telemetry(options.get("name") or "")
        _log(telemetry, error, lines)
    if is_printed or (not is_terminal and os.isatty(2)):
        for line in lines:
            click.echo(f"raftudp serve: {line}", err=True)


def _log(telemetry: Telemetry, error: RaftudpError, lines: Sequence[str]) -> None:
    if isinstance(error, MachineError):
        message = f"{telemetry.subject} ends, because its state machine can't continue."
        telemetry.log_event(logging.ERROR, "machine_refused", message=message, why=" ".join(lines))
    elif isinstance(error, StorageError):
        message = f"The data directory failed, so {telemetry.subject} ends."
        telemetry.log_event(logging.ERROR, "storage_failed", message=message, why=" ".join(lines))
    else:
        for line in lines:
            message = f"{telemetry.subject} can't run with its settings. {line}"
            telemetry.log_event(logging.ERROR, "wrong_setting", message=message, why=line)


def _as_written(error: RaftudpError, from_environment: Collection[str]) -> str:
    """Return the text of an error. If the faulty setting came from an environment variable, the
    text names that variable.
    """
    match setting_of(error):
        case name, problem if name in from_environment:
            return f"{variable(name)}: {problem}"
        case _:
            return str(error)
