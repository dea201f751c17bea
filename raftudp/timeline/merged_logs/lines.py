"""Extracts the time, the server and the message of each log line, and selects the lines to show."""

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from datetime import UTC, datetime
from typing import Any, Final, NamedTuple

from raftudp.formats.wire.replica_states import READY
from raftudp.server.runtime.log.text_lines import (
    GATEWAY,
    INDENT,
    TEXT_LINE,
    WARNINGS,
    printable,
    sentence_lines,
    without_routine,
)
from raftudp.timeline.log_files import fields_of, time_of
from raftudp.timeline.merged_logs.prefixes import PrefixRemover

NO_TIME: Final = datetime.min.replace(tzinfo=UTC)
LEVELS: Final = ("debug", "info", *WARNINGS)
DURATION: Final = re.compile(r"\b(\d{1,12}) ms\b")
_NEVER_FOLDED: Final = ("audit", "admin_action")
_FIRST_DETAIL: Final = re.compile(r" \w+=")


class MergedLine(NamedTuple):
    """One parsed line of a server's log. A line without a timestamp, such as part of a traceback,
    gets the time of the line before it.
    """

    at: datetime
    server: str
    texts: list[str]
    """The lines of text to print for this log line: its message, then any indented advice. Empty if
    the log line is filtered out.
    """
    has_own_time: bool = True
    level: str | None = None
    """The log level. None for other output, such as a traceback."""
    sentence: str | None = None
    """The log message without its `name=value` details, by which repetitions are recognised. None
    for a line that must never be hidden as a repetition, such as an audit line.
    """
    is_note: bool = False
    """Whether `raftudp logs` has generated this line to report on Kubernetes, such as a deleted
    pod. Its time is then exact only to about a second.
    """
    ready_server: str | None = None
    """The name of the server if this line reports its state as `ready`; otherwise None. It is set
    even if the line is filtered out.
    """
    without_advice: list[str] | None = None
    """The lines of `texts` without the advice on what to do, or None if there is no advice. They
    are printed instead if the server became ready later.
    """


class Selection(NamedTuple):
    """The filter for log lines: whether routine lines are shown, the lowest level and the earliest
    time.
    """

    with_routine: bool = False
    level: str = LEVELS[0]
    since: datetime = NO_TIME

    def has(self, at: datetime, level: str | None) -> bool:
        """Whether a line with this time and level is shown. The level filter never hides output
        without a level, because such output may report a crash.
        """
        is_too_low = level in LEVELS and LEVELS.index(level) < LEVELS.index(self.level)
        return not is_too_low and (at >= self.since or at == NO_TIME)


class _Record(NamedTuple):
    """A log line of any format, converted to the fields that it would have in the JSON log
    format.
    """

    fields: Mapping[str, Any]
    level: str | None = None
    sentence: str | None = None
    """See `MergedLine.sentence`."""
    indented_level: str | None = None
    """The level of the indented lines that follow. Only the text format has such lines."""


class _Inherited(NamedTuple):
    """What a line without a timestamp takes from the last line of its pod that had one."""

    at: datetime = NO_TIME
    indented_level: str | None = None


def parsed(lines: Iterable[str], selection: Selection) -> Iterator[MergedLine]:
    """Parse the lines of one file or pipe, which may come from several pods. A line that
    `selection` rejects is yielded with empty `texts`.
    """
    inherited: defaultdict[str | None, _Inherited] = defaultdict(_Inherited)
    for pod, stamp, text in map(PrefixRemover().remove, lines):
        before = inherited[pod]
        continued_level = before.indented_level if text.startswith(INDENT) else None
        record = _text_record(text, pod)
        if record is None and continued_level is None:
            record = _json_record(text) or _stamped_record(text, stamp)

        at = time_of(record.fields) if record else None
        if record and at:
            inherited[pod] = _Inherited(at, record.indented_level)
            yield _merged(record, at, pod, selection)
        else:
            yield _undated(text, before.at, pod, continued_level, selection)


def _text_record(text: str, pod: str | None) -> _Record | None:
    """Parse a line in the format of `--log-format text`. Returns None for any other line."""
    if not (found := TEXT_LINE.match(text)):
        return None

    stamp, server, message = found.group(1, 2, 3)
    if server == GATEWAY and pod:
        server = pod
    fields = {"timestamp": stamp, "server": server, "event": "", "message": message}
    level = _level_in_text(message)

    # A text log names no event. So an audit line is recognised by its form.
    sentence, *details = _FIRST_DETAIL.split(message, maxsplit=1)
    may_be_audit = bool(details) and DURATION.search(sentence) is None
    if may_be_audit:
        return _Record(fields, level, indented_level=level)
    return _Record(fields, level, sentence or None, indented_level=level)


def _json_record(text: str) -> _Record | None:
    # A replica's line is looked for first, because a collector may wrap it in an object that looks
    # like a gateway's line, which has no server.
    fields = fields_of(text) or fields_of(text, needs_server=False)
    if not fields:
        return None

    level = str(fields.get("level", "")) or None
    if level is None or fields["event"] in _NEVER_FOLDED:
        return _Record(fields, level)

    message = str(fields.get("message", ""))
    return _Record(fields, level, sentence=message or None)


def _stamped_record(text: str, stamp: str | None) -> _Record | None:
    """Build a record for output that is not a log line, dated with the `stamp` that a tool such as
    `kubectl logs --timestamps` has added. None without a stamp, or for a blank or indented line.
    """
    if stamp is None or not text.strip() or text.startswith(INDENT):
        return None
    return _Record({"timestamp": stamp, "server": "", "event": "", "message": text})


def _merged(record: _Record, at: datetime, pod: str | None, selection: Selection) -> MergedLine:
    fields = record.fields
    shown = fields if selection.with_routine else without_routine(fields)
    server = printable(_server_of(fields, pod))
    ready_server = server if fields.get("state") == READY else None
    if shown is None or not selection.has(at, record.level):
        return MergedLine(at=at, server="", texts=[], ready_server=ready_server)

    without_advice = None
    if "state" in shown and "what_to_do" in shown and not selection.with_routine:
        without_advice = sentence_lines({**shown, "what_to_do": ""})
    return MergedLine(
        at=at,
        server=server,
        texts=sentence_lines(shown),
        level=record.level,
        sentence=None if record.sentence is None else printable(record.sentence),
        ready_server=ready_server,
        without_advice=without_advice,
    )


def _undated(
    text: str, at: datetime, pod: str | None, level: str | None, selection: Selection
) -> MergedLine:
    texts = [printable(text)] if selection.has(at, level) else []
    return MergedLine(at, printable(pod or ""), texts, has_own_time=False, level=level)


def _server_of(fields: Mapping[str, Any], pod: str | None) -> str:
    if "server" not in fields:  # the JSON line of a gateway
        return pod or GATEWAY
    return str(fields["server"] or pod or "")


def _level_in_text(message: str) -> str:
    for level in WARNINGS:
        if message.startswith(f"{level.upper()}: "):
            return level
    return "info"
