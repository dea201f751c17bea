"""Reads the JSON logs of replicas, as programs that collect logs pass them on.

A log may be compressed with gzip, and be UTF-16, as PowerShell writes it. A line may have text
before and after its JSON object (`kubectl logs --prefix`), or be text in another object
(`journalctl -o json`, `stern -o json`, files of Docker).
"""

from __future__ import annotations

import gzip
import io
import json
import zlib
from collections.abc import Mapping
from datetime import UTC, datetime
from typing import Any, BinaryIO, Final, NamedTuple

from raftudp.common.sizes import size_text
from raftudp.common.user_text import Chunks, Undecodable, read_lines
from raftudp.errors import TextError
from raftudp.limits import LOG_BYTES_MAXIMUM
from raftudp.timeline.events import NOTHING, Event

UNUSED: Final = {"audit", "client_request", "path_measured", "segmentation_offload_refused"}
"""Events that say nothing about the cluster."""
WARNINGS: Final = {"warning", "error", "critical"}
_GZIP: Final = b"\x1f\x8b"
_OBJECTS_MAXIMUM: Final = 8
"""In a line, this many opening braces are tried: text before the object may have some too."""
_DEPTH_MAXIMUM: Final = 3
"""Of objects around a log line."""
_DECODER: Final = json.JSONDecoder()


class LogEvents(NamedTuple):
    """What a log contains."""

    events: list[Event]
    lines: int
    """Lines that are not empty."""
    left_out: int
    """Those of them that are no JSON log lines of a replica."""
    damage: str = ""
    """Why the rest of the file could not be read."""


class _Limited:
    """A stream that ends with an error at `LOG_BYTES_MAXIMUM` bytes."""

    def __init__(self, stream: Chunks) -> None:
        self._stream = stream
        self._bytes = 0

    def read1(self, size: int = -1, /) -> bytes:
        """Return what is there; nothing at the end. Raises TextError."""
        data = self._stream.read1(size)
        self._bytes += len(data)
        if self._bytes > LOG_BYTES_MAXIMUM:
            raise TextError(
                f"it has more than {size_text(LOG_BYTES_MAXIMUM)}; give a part of it, such as the"
                " lines of one day"
            )
        return data


def read_log(file: BinaryIO) -> LogEvents:
    """Read all events of a log. Raises TextError if it can't be read, and OSError."""
    stream = io.BufferedReader(file)  # type: ignore[type-var]  # a buffered stream is allowed
    try:
        if stream.peek(len(_GZIP)).startswith(_GZIP):
            return _read(gzip.GzipFile(fileobj=stream))
        return _read(stream)
    finally:
        stream.detach()  # the caller closes the file


def _read(stream: Chunks) -> LogEvents:
    events: list[Event] = []
    lines = left_out = 0
    damage = ""
    try:
        for line in read_lines(_Limited(stream)):
            text = line.text if isinstance(line, Undecodable) else line
            if not text.strip():
                continue
            lines += 1
            facts = _replica_line(text, 0)
            event = None if facts is None else _event(facts)
            if event is None:
                left_out += 1
            elif event.name not in UNUSED:
                events.append(event)
    except (EOFError, zlib.error, gzip.BadGzipFile) as error:
        damage = str(error)
    return LogEvents(events, lines, left_out, damage)


def _replica_line(text: str, depth: int) -> Mapping[str, Any] | None:
    """The fields of a replica's log line in a text; None if there is none."""
    start = text.find("{")
    for _ in range(_OBJECTS_MAXIMUM):
        if start < 0:
            return None
        try:
            found = _DECODER.raw_decode(text, start)[0]
        except (ValueError, RecursionError):
            found = {}
        if (facts := _replica_fields(found, depth)) is not None:
            return facts
        start = text.find("{", start + 1)
    return None


def _replica_fields(found: Mapping[str, Any], depth: int) -> Mapping[str, Any] | None:
    """An object if it is a replica's log line, or the log line in one of its fields."""
    if all(isinstance(found.get(name), str) for name in ("event", "server", "timestamp")):
        return found
    if depth < _DEPTH_MAXIMUM:
        for value in found.values():
            facts = None
            if isinstance(value, str):
                facts = _replica_line(value, depth + 1)
            elif isinstance(value, dict):
                facts = _replica_fields(value, depth + 1)
            if facts is not None:
                return facts
    return None


def _event(facts: Mapping[str, Any]) -> Event | None:
    """The event of a log line; None if its time is not valid."""
    try:
        at = datetime.fromisoformat(facts["timestamp"])
    except ValueError:
        return None
    if at.tzinfo is None:
        at = at.replace(tzinfo=UTC)
    return Event(
        round(at.timestamp() * 1_000_000),
        facts["server"],
        facts["event"],
        _text(facts, "message") or facts["event"],
        _number(facts, "term"),
        _number(facts, "index"),
        _text(facts, "other"),
        _text(facts, "state"),
        facts.get("level") in WARNINGS,
    )


def _text(facts: Mapping[str, Any], name: str) -> str:
    value = facts.get(name)
    return value if isinstance(value, str) else ""


def _number(facts: Mapping[str, Any], name: str) -> int:
    """A term or an index, if it is one that a page can show exactly."""
    value = facts.get(name)
    return value if type(value) is int and 0 <= value < 1 << 53 else NOTHING
