"""Finds the time, the server and the sentence of each line, and selects the lines to show."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from datetime import UTC, datetime
from typing import Any, Final, NamedTuple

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
    """A line of a log. Other output, such as a traceback, has the time of the line before it."""

    at: datetime
    server: str
    texts: list[str]
    """Empty for a line that is not shown."""
    has_own_time: bool = True
    level: str = ""
    """Empty for other output."""
    sentence: str = ""
    """The message without details. It is empty for a line that must never be folded."""
    is_note: bool = False
    """Whether it tells what Kubernetes did. Such a time is exact only to a second."""
    ready_server: str = ""
    """The server that has become ready, also if the line is not shown."""
    without_advice: list[str] | None = None
    """Replaces `texts` if the server is ready later."""


class Selection(NamedTuple):
    """Which lines are shown."""

    with_routine: bool = False
    level: str = LEVELS[0]
    since: datetime = NO_TIME

    def has(self, at: datetime, level: str) -> bool:
        """Output without a level may tell of a crash, so no level hides it."""
        is_too_low = level in LEVELS and LEVELS.index(level) < LEVELS.index(self.level)
        return not is_too_low and (at >= self.since or at == NO_TIME)


def parsed(lines: Iterable[str], selection: Selection) -> Iterator[MergedLine]:
    """The lines of one file or pipe, which may come from several pods."""
    latest: dict[str, tuple[datetime, str]] = {}
    """By pod: the time of its last line, and the level if indented lines can continue it."""
    for pod, stamp, text in map(PrefixRemover().remove, lines):
        before, text_level = latest.get(pod, (NO_TIME, ""))
        is_indented = text.startswith(INDENT)
        plain = TEXT_LINE.match(text)
        fields: Mapping[str, Any] | None = None
        if plain:
            server = (pod or GATEWAY) if plain[2] == GATEWAY else plain[2]
            fields = {"timestamp": plain[1], "server": server, "event": "", "message": plain[3]}
        elif not (is_indented and text_level):
            fields = fields_of(text) or fields_of(text, needs_server=False)
        if not fields and stamp and text.strip() and not is_indented:
            fields = {"timestamp": stamp, "server": "", "event": "", "message": text}
        if not fields or (at := time_of(fields)) is None:
            level = text_level if is_indented else ""
            texts = [printable(text)] if selection.has(before, level) else []
            yield MergedLine(before, printable(pod), texts, False, level)
            continue
        level = _level_in_text(plain[3]) if plain else str(fields.get("level", ""))
        latest[pod] = at, level if plain else ""
        shown = fields if selection.with_routine else without_routine(fields)
        server = printable(str(fields.get("server", pod or GATEWAY) or pod))
        ready = server if fields.get("state") == "ready" else ""
        if shown is None or not selection.has(at, level):
            yield MergedLine(at, "", [], ready_server=ready)
            continue
        sentence = printable(_sentence(fields, is_text=bool(plain))) if level else ""
        line = MergedLine(at, server, sentence_lines(shown), True, level, sentence, False, ready)
        if "state" in shown and "what_to_do" in shown and not selection.with_routine:
            line = line._replace(without_advice=sentence_lines({**shown, "what_to_do": ""}))
        yield line


def _level_in_text(message: str) -> str:
    return next((level for level in WARNINGS if message.startswith(f"{level.upper()}: ")), "info")


def _sentence(fields: Mapping[str, Any], *, is_text: bool) -> str:
    message = str(fields.get("message", ""))
    if not is_text:
        return "" if fields["event"] == "audit" else message
    # A text log names no event. A line with details may be an audit line, unless it has a duration.
    sentence, *details = _FIRST_DETAIL.split(message, maxsplit=1)
    return "" if details and not DURATION.search(sentence) else sentence
