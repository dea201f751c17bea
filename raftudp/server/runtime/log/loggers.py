"""Configures structlog for replicas and gateways: the format of a line, and where it is written."""

import json
import logging
import os
import sys
from collections.abc import Mapping, MutableMapping
from datetime import UTC, datetime
from functools import partial
from typing import Any, Final

import msgspec

from raftudp.server.runtime.file_worker import FileWorker
from raftudp.server.runtime.log.line_writer import LineWriter, encoded
from raftudp.server.runtime.log.plain_structlog import structlog
from raftudp.server.runtime.log.text_lines import text_line, without_routine
from raftudp.server.runtime.setting import LogFormat

LOG_LINES_WAITING_MAXIMUM: Final = 4_096
"""The most lines that a replica keeps while its log is blocked. Further ones are lost."""
FIRST_FIELDS: Final = ("timestamp", "event", "level", "server", "message")
"""The fields with which each JSON line begins, in this order."""
_FIRST_PLACES: Final = dict.fromkeys(FIRST_FIELDS)
_encode_json: Final = json.JSONEncoder(default=repr).encode
"""Encodes like structlog's `JSONRenderer`, which would create an encoder for each line."""


class LogOutput:
    """An unbuffered file object for structlog. It raises no write errors, because the replica must
    keep running even if the process that reads its log ends.
    """

    def __init__(self, writer: LineWriter, worker: FileWorker | None = None) -> None:
        """If `worker` is given, its thread does the writing, so that a blocked file delays the
        caller only briefly.
        """
        self._writer = writer
        self._worker = worker
        self._offered_lines = 0
        self._handled_lines = 0
        """The lines that are written or counted as lost. A gap to the position of the next text
        shows how many lines the worker has dropped.
        """

    def write(self, text: str) -> None:
        """Write whole lines, or count them as lost."""
        job = partial(self._write, encoded(text), self._offered_lines)
        self._offered_lines += text.count("\n")
        if self._worker is None:
            job()
        else:
            self._worker.run(job)

    def _write(self, data: bytes, earlier_lines: int) -> None:
        self._writer.count_dropped(earlier_lines - self._handled_lines)
        self._handled_lines = earlier_lines + data.count(b"\n")
        while data := self._writer.write_some(data):
            self._writer.room.poll()

    def flush(self) -> None:
        """Do nothing: there is no buffer."""


def configure_logging(
    log_format: LogFormat, log_level: str, worker: FileWorker | None = None, **fields: object
) -> None:
    """Configure structlog. The output is JSON, unless `is_console`. `fields` are as for
    `line_writer`.
    """
    descriptor = standard_output()
    output: Any = LogOutput(line_writer(log_format, descriptor, **fields), worker)
    settings = _logging_settings(log_format, log_level, descriptor)
    structlog.configure(logger_factory=structlog.WriteLoggerFactory(output), **settings)


def new_logger(
    log_format: LogFormat, log_level: str, descriptor: int, output: Any = None
) -> structlog.typing.FilteringBoundLogger:
    """Create a logger that formats lines like `configure_logging`, without changing global
    settings. It writes to the file `descriptor`.

    `output` replaces the `LogOutput` for that file.
    """
    if output is None:
        output = LogOutput(line_writer(log_format, descriptor))

    writer = structlog.WriteLogger(output)
    settings = _logging_settings(log_format, log_level, descriptor)
    logger: structlog.typing.FilteringBoundLogger = structlog.wrap_logger(writer, **settings).bind()
    return logger


def line_writer(log_format: LogFormat, descriptor: int, **fields: object) -> LineWriter:
    """Create the writer for a log file. It reports lost lines at any log level, in a line with the
    additional `fields`.
    """
    settings = _logging_settings(log_format, "error", descriptor)
    log = structlog.wrap_logger(structlog.ReturnLogger(), **settings).bind(**fields)

    def loss_line(count: int) -> str:
        message = f"Log lines were lost, because the log's output was full or blocked: {count}."
        return f"{log.error('log_lines_lost', message=message, lost_lines=count)}\n"

    return LineWriter(descriptor, loss_line)


def standard_output() -> int:
    """The descriptor to which a process logs."""
    return sys.__stdout__.fileno() if sys.__stdout__ else os.dup(2)


def is_console(log_format: LogFormat, descriptor: int) -> bool:
    """Whether the lines are for a person, and not JSON."""
    if log_format is LogFormat.AUTO:
        return os.isatty(descriptor)
    return log_format in (LogFormat.TEXT, LogFormat.CONSOLE)


def _as_text(_logger: object, _method: str, fields: Mapping[str, Any], *, is_quiet: bool) -> str:
    if not is_quiet or "server" not in fields:
        return text_line(fields)

    shown = without_routine(fields)
    if shown is None:
        raise structlog.DropEvent
    return text_line(shown)


def _logging_settings(log_format: LogFormat, log_level: str, descriptor: int) -> dict[str, Any]:
    processors: list[Any] = [_as_json]
    if log_format is LogFormat.TEXT:
        processors = [partial(_as_text, is_quiet=log_level.lower() != "debug")]
    elif is_console(log_format, descriptor):
        colors = os.isatty(descriptor)
        renderer = structlog.dev.ConsoleRenderer(0, colors=colors, sort_keys=False)  # no padding
        processors = [_message_first, renderer]

    return {
        "processors": [
            structlog.processors.add_log_level,
            _with_time,
            structlog.processors.format_exc_info,
            *processors,
        ],
        "wrapper_class": structlog.make_filtering_bound_logger(
            logging.getLevelNamesMapping()[log_level.upper()]
        ),
        "cache_logger_on_first_use": False,
    }


def _with_time(_logger: object, _method: str, fields: dict[str, Any]) -> dict[str, Any]:
    """Add the time in the form of RFC 3339. structlog's `TimeStamper` takes five times as long."""
    fields["timestamp"] = msgspec.to_builtins(datetime.now(UTC))
    return fields


def _as_json(_logger: object, _method: str, fields: dict[str, Any]) -> str:
    """Format a line in JSON, beginning with the fields that a reader needs first."""
    line = {**_FIRST_PLACES, **fields}
    for name in _FIRST_PLACES.keys() - fields.keys():
        del line[name]
    return _encode_json(line)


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
