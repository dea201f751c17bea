"""Configures structlog for replicas and gateways: the format of a line, and where it is written."""

from __future__ import annotations

import logging
import os
import sys
from collections.abc import Mapping, MutableMapping
from functools import partial
from typing import Any, Final

from raftudp.server.runtime.file_worker import FileWorker
from raftudp.server.runtime.log.plain_structlog import structlog
from raftudp.server.runtime.log.text_lines import text_line, without_routine

LOG_LINES_WAITING_MAXIMUM: Final = 4_096
"""The most lines that a replica keeps while its log is blocked. Further ones are lost."""
FIRST_FIELDS: Final = ("timestamp", "event", "level", "server", "message")
"""The fields with which each JSON line begins, in this order."""


class LogOutput:
    """An unbuffered file object for structlog. It ignores write errors, because the replica must
    keep running even if the process that reads its log ends.
    """

    def __init__(self, descriptor: int, worker: FileWorker | None = None) -> None:
        """If `worker` is given, its thread does the writing, so that a blocked file delays the
        caller only briefly.
        """
        self._descriptor = descriptor
        self._worker = worker

    def write(self, text: str) -> None:
        """Write the text. If that fails, the text is lost."""
        data = text.encode("utf-8", "backslashreplace")
        if self._worker is None:
            self._write(data)
        else:
            self._worker.run(partial(self._write, data))

    def _write(self, data: bytes) -> None:
        try:
            while data:
                written = os.write(self._descriptor, data)
                data = data[written:]
        except OSError:
            # The pipe is closed or the disk is full, so there is no place to report it.
            return

    def flush(self) -> None:
        """Do nothing: there is no buffer."""


def configure_logging(log_format: str, log_level: str, worker: FileWorker | None = None) -> None:
    """Configure structlog. The output is JSON, unless `is_console`."""
    structlog.configure(**_logging_settings(log_format, log_level, None, worker))


def new_logger(
    log_format: str, log_level: str, descriptor: int | None = None, output: Any = None
) -> structlog.typing.FilteringBoundLogger:
    """Create a logger that formats lines like `configure_logging`, without changing global
    settings. It writes to the file `descriptor`, by default standard output.

    `output` replaces the `LogOutput` for that file.
    """
    settings = _logging_settings(log_format, log_level, descriptor)
    make_writer = settings.pop("logger_factory")
    writer = make_writer() if output is None else structlog.WriteLogger(output)
    logger: structlog.typing.FilteringBoundLogger = structlog.wrap_logger(writer, **settings).bind()
    return logger


def standard_output() -> int:
    """The descriptor to which a process logs."""
    return sys.__stdout__.fileno() if sys.__stdout__ else os.dup(2)


def is_console(log_format: str, descriptor: int) -> bool:
    """Whether the lines are for a person, and not JSON."""
    return log_format in ("text", "console") or (log_format == "auto" and os.isatty(descriptor))


def _as_text(_logger: object, _method: str, fields: Mapping[str, Any], *, is_quiet: bool) -> str:
    if not is_quiet or "server" not in fields:
        return text_line(fields)

    shown = without_routine(fields)
    if shown is None:
        raise structlog.DropEvent
    return text_line(shown)


def _logging_settings(
    log_format: str, log_level: str, descriptor: int | None, worker: FileWorker | None = None
) -> dict[str, Any]:
    if descriptor is None:
        descriptor = standard_output()

    processors: list[Any] = [_time_and_event_first, structlog.processors.JSONRenderer()]
    if log_format == "text":
        processors = [partial(_as_text, is_quiet=log_level.lower() != "debug")]
    elif is_console(log_format, descriptor):
        colors = os.isatty(descriptor)
        renderer = structlog.dev.ConsoleRenderer(0, colors=colors, sort_keys=False)  # no padding
        processors = [_message_first, renderer]

    output: Any = LogOutput(descriptor, worker)
    return {
        "processors": [
            structlog.contextvars.merge_contextvars,
            structlog.processors.add_log_level,
            structlog.processors.TimeStamper(fmt="iso", utc=True),
            structlog.processors.format_exc_info,
            *processors,
        ],
        "wrapper_class": structlog.make_filtering_bound_logger(
            logging.getLevelNamesMapping()[log_level.upper()]
        ),
        "logger_factory": structlog.WriteLoggerFactory(output),
        "cache_logger_on_first_use": False,
    }


def _time_and_event_first(
    _logger: object, _method: str, fields: MutableMapping[str, Any]
) -> Mapping[str, Any]:
    """Put the fields that a reader needs first at the beginning of the line."""
    first = {name: fields.pop(name) for name in FIRST_FIELDS if name in fields}
    return {**first, **fields}


def _message_first(
    _logger: object, _method: str, fields: MutableMapping[str, Any]
) -> MutableMapping[str, Any]:
    """Order a log line's fields for a terminal: the message, then what to do, then the event and
    its fields.
    """
    event = fields.pop("event")
    message = fields.pop("message", "")
    what_to_do = fields.pop("what_to_do", "")

    sentences = []
    if message:
        sentences.append(message)
    if what_to_do:
        sentences.append(f"What to do: {what_to_do}")
    if not sentences:
        return {"event": event, **fields}

    # structlog prints `event` before the other fields, so the text takes its place.
    return {"event": " ".join(sentences), "name": event, **fields}
