"""Reads the JSON logs of replicas, as programs that collect logs pass them on.

A log may be compressed with gzip, and be UTF-16, as PowerShell writes it. A line may have text
before and after its JSON object (`kubectl logs --prefix`), or be text in another object
(`journalctl -o json`, `stern -o json`, files of Docker).
"""

import gzip
import io
import json
import re
import zlib
from collections.abc import Iterable, Iterator, Mapping
from datetime import UTC, datetime
from typing import Any, BinaryIO, Final, NamedTuple

from raftudp.common.sizes import size_text
from raftudp.common.user_text import Chunks, decode_stream, split_lines
from raftudp.errors import TextError
from raftudp.limits import LOG_BYTES_MAXIMUM
from raftudp.server.runtime.log.text_lines import TEXT_LINE, WARNINGS
from raftudp.timeline.events import NOTHING, Event
from raftudp.timeline.timing import Timing

UNUSED: Final = {"audit", "client_request", "path_measured", "segmentation_offload_refused"}
"""The names of the log events that a timeline ignores, because they say nothing about the cluster's
state.
"""
DAMAGE: Final = (EOFError, zlib.error, gzip.BadGzipFile)
"""The exceptions that reading a truncated or corrupt gzip file raises."""
GZIP: Final = b"\x1f\x8b"
_OBJECTS_MAXIMUM: Final = 8
"""The maximum number of opening braces at which parsing of a log line's JSON object is tried.
Several are tried, because text before the object may contain braces too.
"""
_DEPTH_MAXIMUM: Final = 3
"""Maximum number of JSON objects that may be wrapped around a log line."""
_CONSOLE_LEVEL: Final = re.compile(
    r"(?:debug {4}|info {5}|warning {2}|error {4}|critical )(?:\x1b\[0m)?\] "
)
_ARRAY_START: Final = '[{"'
"""The start of a JSON array of objects, without white space. A prefix of a line, such as
`[pod/ss-0/raftudp]`, begins differently.
"""
_TIMEOUTS: Final = re.compile(r"([0-9]{1,9})-([0-9]{1,9})")
_JAVASCRIPT_INTEGER_MAXIMUM: Final = 2**53 - 1
_DECODER: Final = json.JSONDecoder()


class LogEvents(NamedTuple):
    """The result of reading one log file: its events, and how much of it was unusable."""

    events: list[Event]
    lines: int
    """Number of lines that are not empty."""
    left_out: int
    """Number of non-empty lines that are not JSON log lines of a replica."""
    damage: str | None = None
    """The error message of a damaged gzip file that could not be read to its end, or None."""


class _Limited:
    """A stream that ends with an error at `LOG_BYTES_MAXIMUM` bytes."""

    def __init__(self, stream: Chunks) -> None:
        self._stream = stream
        self._bytes = 0

    def read1(self, size: int = -1, /) -> bytes:
        """Read up to `size` bytes; empty at the end of the stream. Raises TextError once more than
        `LOG_BYTES_MAXIMUM` bytes were read in total.
        """
        data = self._stream.read1(size)
        self._bytes += len(data)
        if self._bytes > LOG_BYTES_MAXIMUM:
            raise TextError(
                f"it has more than {size_text(LOG_BYTES_MAXIMUM)}; give a part of it, such as the"
                " lines of one day"
            )
        return data


def _without_holes(text: str) -> str:
    """Replace each run of NUL characters by a newline.

    Such runs appear after logrotate's `copytruncate`: a process that has not opened its log for
    appending keeps writing at its old offset, which leaves zeros before it. A power failure can
    also leave zeros in a log.
    """
    return re.sub(r"\0+", "\n", text) if "\0" in text else text


def _refusing_array(texts: Iterable[str]) -> Iterator[str]:
    """Yield the pieces of a text. Raises TextError if it begins with a JSON array of objects.

    It examines pieces and not lines, because the array can be one very long line without an end.
    """
    start = ""
    for text in texts:
        if missing := len(_ARRAY_START) - len(start):
            start += "".join(text.split())[:missing]

        if start == _ARRAY_START:
            raise TextError(
                "it is a JSON array, such as Grafana's download, but each event needs its own line."
                " Decompress it if necessary, and convert it:\njq -c '.[]' FILE > lines.log"
            )
        yield text


def log_lines(file: BinaryIO, *, is_limited: bool = True) -> Iterator[str]:
    """Yield each non-empty line of a log, which may be compressed, as soon as it is read. Raises
    TextError, OSError, or one of the gzip exceptions in `DAMAGE`.
    """
    buffered = io.BufferedReader(file)  # type: ignore[type-var]  # a buffered stream is allowed
    try:
        is_compressed = buffered.peek(len(GZIP)).startswith(GZIP)
        stream = gzip.GzipFile(fileobj=buffered) if is_compressed else buffered
        source: Chunks = _Limited(stream) if is_limited else stream

        # A damaged line must not hide the rest of a log.
        decoded = decode_stream(source, errors="replace")
        texts = map(_without_holes, decoded)
        for line in split_lines(_refusing_array(texts)):
            if line.strip():
                yield line
    finally:
        buffered.detach()  # the caller closes the file


def read_log(file: BinaryIO) -> LogEvents:
    """Read all events of a log. Raises TextError if it can't be read, and OSError."""
    events: list[Event] = []
    lines = left_out = 0
    damage = None

    try:
        for text in log_lines(file):
            lines += 1
            facts = fields_of(text)
            event = None if facts is None else _event(facts)
            if event is None:
                left_out += 1
            elif event.name not in UNUSED:
                events.append(event)
    except DAMAGE as error:
        damage = str(error)

    return LogEvents(events, lines, left_out, damage)


def fields_of(text: str, depth: int = 0, *, needs_server: bool = True) -> Mapping[str, Any] | None:
    """Extract the fields of the JSON log line in `text`; None if it has none. With `needs_server`,
    the line must have the field `server`, which only replicas write.
    """
    start = text.find("{")
    # In a line of the formats `text` and `console`, an object is part of a user's key or error.
    if start > 0 and (TEXT_LINE.search(text, 0, start) or _CONSOLE_LEVEL.search(text, 0, start)):
        return None

    for _ in range(_OBJECTS_MAXIMUM):
        if start < 0:
            return None

        try:
            found, _end = _DECODER.raw_decode(text, start)
        except ValueError, RecursionError:
            found = {}

        if (facts := _log_fields(found, depth, needs_server)) is not None:
            return facts
        start = text.find("{", start + 1)
    return None


def _log_fields(
    found: Mapping[str, Any], depth: int, needs_server: bool
) -> Mapping[str, Any] | None:
    """Return the JSON object `found` if it is a log line, or else the log line that is wrapped in
    one of its fields. Returns None if there is neither.
    """
    names = ("event", "timestamp", "server") if needs_server else ("event", "timestamp")
    if all(isinstance(found.get(name), str) for name in names):
        return found

    # The line of a gateway has no server, but a user's key in it may look like a line with one.
    if depth >= _DEPTH_MAXIMUM or _is_own_line(found):
        return None

    for value in found.values():
        facts = None
        if isinstance(value, str):
            facts = fields_of(value, depth + 1, needs_server=needs_server)
        elif isinstance(value, dict):
            facts = _log_fields(value, depth + 1, needs_server)
        if facts is not None:
            return facts
    return None


def _is_own_line(found: Mapping[str, Any]) -> bool:
    event = found.get("event")
    return isinstance(event, str) and event.isidentifier() and {"timestamp", "level"} <= set(found)


def time_of(facts: Mapping[str, Any]) -> datetime | None:
    """The time of a log line in UTC; None if it is not valid."""
    try:
        at = datetime.fromisoformat(facts["timestamp"])
        return at.astimezone(UTC) if at.tzinfo else at.replace(tzinfo=UTC)
    except ValueError, OverflowError:
        return None


def _event(facts: Mapping[str, Any]) -> Event | None:
    """The event of a log line; None if its time is not valid."""
    if (at := time_of(facts)) is None:
        return None

    return Event(
        at_us=round(at.timestamp() * 1_000_000),
        server=facts["server"],
        name=facts["event"],
        text=_text(facts, "message") or facts["event"],
        term=_number(facts, "term"),
        log_index=_number(facts, "index"),
        other=_text(facts, "other"),
        state=_text(facts, "state"),
        is_warning=facts.get("level") in WARNINGS,
        duration_us=1_000 * max(0, _number(facts, "duration_ms")),
        timing=_timing(facts),
    )


def _timing(facts: Mapping[str, Any]) -> Timing:
    """The times for the election timeouts in a line. Only `started` has them."""
    timeouts = _text(facts, "election_timeout_ms")
    found = None if timeouts is None else _TIMEOUTS.fullmatch(timeouts)
    if found is None:
        return Timing()

    shortest_ms, longest_ms = map(int, found.groups())
    return Timing(election_us=1_000 * shortest_ms, quorum_us=2_000 * longest_ms)


def _text(facts: Mapping[str, Any], name: str) -> str | None:
    """The text in the field `name`. None if the field is missing, empty or of another type."""
    value = facts.get(name)
    return value if isinstance(value, str) and value else None


def _number(facts: Mapping[str, Any], name: str) -> int:
    """Read the term, log index or duration in the field `name`. Returns `NOTHING` unless it is a
    non-negative integer that JavaScript can represent exactly.
    """
    value = facts.get(name)
    if type(value) is int and 0 <= value <= _JAVASCRIPT_INTEGER_MAXIMUM:
        return value
    return NOTHING
