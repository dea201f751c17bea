"""Extracts the time, the server and the message of each log line, and selects the lines to show."""

import re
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
    level: str = ""
    """The log level. Empty for other output, such as a traceback."""
    sentence: str = ""
    """The log message without its `name=value` details, by which repetitions are recognised. Empty
    for a line that must never be hidden as a repetition, such as an audit line.
    """
    is_note: bool = False
    """Whether `raftudp logs` has generated this line to report on Kubernetes, such as a deleted
    pod. Its time is then exact only to about a second.
    """
    ready_server: str = ""
    """The name of the server if this line reports its state as `ready`; otherwise empty. It is set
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

    def has(self, at: datetime, level: str) -> bool:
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
    level: str = ""
    is_text: bool = False


def parsed(lines: Iterable[str], selection: Selection) -> Iterator[MergedLine]:
    """Parse the lines of one file or pipe, which may come from several pods. A line that
    `selection` rejects is yielded with empty `texts`.
    """
    latest: dict[str, tuple[datetime, str]] = {}
    """The time and the level of the last timestamped line, by pod. Indented continuation lines
    inherit the level, which is empty unless the log is in text format.
    """
    for pod, stamp, text in map(PrefixRemover().remove, lines):
        before, text_level = latest.get(pod, (NO_TIME, ""))
        continued_level = text_level if text.startswith(INDENT) else ""
        record = _text_record(text, pod)
        if record is None and not continued_level:
            record = _json_record(text) or _stamped_record(text, stamp)

        if record and (at := time_of(record.fields)):
            latest[pod] = at, record.level if record.is_text else ""
            yield _merged(record, at, pod, selection)
        else:
            yield MergedLine(
                at=before,
                server=printable(pod),
                texts=[printable(text)] if selection.has(before, continued_level) else [],
                has_own_time=False,
                level=continued_level,
            )


def _text_record(text: str, pod: str) -> _Record | None:
    """Parse a line in the format of `--log-format text`. Returns None for any other line."""
    if not (found := TEXT_LINE.match(text)):
        return None
    stamp, server, message = found.group(1, 2, 3)
    if server == GATEWAY and pod:
        server = pod
    fields = {"timestamp": stamp, "server": server, "event": "", "message": message}
    return _Record(fields, _level_in_text(message), is_text=True)


def _json_record(text: str) -> _Record | None:
    fields = fields_of(text) or fields_of(text, needs_server=False)
    return _Record(fields, str(fields.get("level", ""))) if fields else None


def _stamped_record(text: str, stamp: str) -> _Record | None:
    """Build a record for output that is not a log line, dated with the `stamp` that a tool such as
    `kubectl logs --timestamps` has added. None without a stamp, or for a blank or indented line.
    """
    if not stamp or not text.strip() or text.startswith(INDENT):
        return None
    return _Record({"timestamp": stamp, "server": "", "event": "", "message": text})


def _merged(record: _Record, at: datetime, pod: str, selection: Selection) -> MergedLine:
    fields, level, is_text = record
    shown = fields if selection.with_routine else without_routine(fields)
    server = printable(str(fields.get("server", pod or GATEWAY) or pod))
    ready_server = server if fields.get("state") == READY else ""
    if shown is None or not selection.has(at, level):
        return MergedLine(at=at, server="", texts=[], ready_server=ready_server)

    has_advice = "state" in shown and "what_to_do" in shown and not selection.with_routine
    return MergedLine(
        at=at,
        server=server,
        texts=sentence_lines(shown),
        level=level,
        sentence=printable(_sentence(fields, is_text=is_text)) if level else "",
        ready_server=ready_server,
        without_advice=sentence_lines({**shown, "what_to_do": ""}) if has_advice else None,
    )


def _level_in_text(message: str) -> str:
    return next((level for level in WARNINGS if message.startswith(f"{level.upper()}: ")), "info")


def _sentence(fields: Mapping[str, Any], *, is_text: bool) -> str:
    message = str(fields.get("message", ""))
    if not is_text:
        return "" if fields["event"] == "audit" else message
    # A text log names no event. A line with details may be an audit line, unless it has a duration.
    sentence, *details = _FIRST_DETAIL.split(message, maxsplit=1)
    return "" if details and not DURATION.search(sentence) else sentence
