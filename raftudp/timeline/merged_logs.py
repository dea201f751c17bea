"""Merges the logs of several servers into one aligned text, in order of time."""

from __future__ import annotations

import heapq
import re
from collections.abc import Iterable, Iterator
from datetime import UTC, date, datetime
from itertools import count
from typing import Final, NamedTuple

from raftudp.limits import MERGED_LINES_MAXIMUM
from raftudp.server.runtime.log.text_lines import (
    GATEWAY,
    INDENT,
    TEXT_LINE,
    printable,
    sentence_lines,
)
from raftudp.timeline.log_files import fields_of, time_of

ROUTINE: Final = frozenset(
    {"incarnation", "membership", "membership_in_force"}
    | {"path_measured", "segmentation_offload_refused"}
)
"""Events that add nothing to the story. The leader tells each change of the members."""
PAST_WAIT_S: Final = 2.0
"""`kubectl logs` fetches the past of one pod after the other, with pauses."""
NEW_WAIT_S: Final = 0.5
"""For a line that another pod wrote just before."""
NO_TIME: Final = datetime.min.replace(tzinfo=UTC)
_POD: Final = re.compile(r"(?:\[pod/([^/\s]+)/\S+\] )?(?:([\d-]{10}T[\d:.Z+-]+) )?(.*)", re.DOTALL)
"""What `kubectl logs` adds with `--prefix` and `--timestamps`, and the rest of the line."""


class MergedLine(NamedTuple):
    """A line of a log. Other output, such as a traceback, has the time of the line before it."""

    at: datetime
    server: str
    texts: list[str]
    """Empty for a line that is not shown."""
    has_own_time: bool = True


def parsed(lines: Iterable[str], *, with_routine: bool) -> Iterator[MergedLine]:
    """The lines of one file or pipe, which may come from several pods."""
    latest: dict[str, datetime] = {}
    for line in lines:
        pod, stamp, text = _POD.findall(line)[0]
        if plain := TEXT_LINE.match(text):
            server = (pod or GATEWAY) if plain[2] == GATEWAY else plain[2]
            fields = {"timestamp": plain[1], "server": server, "event": "", "message": plain[3]}
        else:
            fields = {**(fields_of(text) or fields_of(text, needs_server=False) or {})}
        if not fields and stamp and text.strip() and not text.startswith(INDENT):
            fields = {"timestamp": stamp, "server": "", "event": "", "message": text}
        if not fields or (at := time_of(fields)) is None:
            yield MergedLine(latest.get(pod, NO_TIME), printable(pod), [printable(text)], False)
            continue
        latest[pod] = at
        if not with_routine and fields.get("level") == "info":
            fields.pop("what_to_do", None)  # it is about a normal state, which is usually over
        if with_routine or not (fields["event"] in ROUTINE or fields.get("level") == "debug"):
            server = str(fields.get("server", pod or GATEWAY) or pod)
            yield MergedLine(at, printable(server), sentence_lines(fields))
        else:
            yield MergedLine(at, "", [])


class LogMerger:
    """Holds lines back while earlier ones can still arrive. A pipe may never end."""

    def __init__(self, started: datetime) -> None:
        """Lines from before `started` are the past."""
        self._started = started
        self._held: list[tuple[datetime, int, float, MergedLine]] = []
        self._numbers = count()
        self._past_ends_s = 0.0
        self._width = 0
        self._day: date = NO_TIME.date()
        self._shown = NO_TIME

    def add(self, line: MergedLine, now_s: float) -> None:
        if line.has_own_time and line.at < self._started:
            self._past_ends_s = now_s + PAST_WAIT_S
        self._width = max(self._width, len(line.server))
        if line.texts:
            heapq.heappush(self._held, (line.at, next(self._numbers), now_s + NEW_WAIT_S, line))

    def due(self, now_s: float) -> Iterator[str]:
        """The text of the lines that have waited long enough."""
        held = self._held
        while held and (
            now_s >= max(self._past_ends_s, held[0][2]) or len(held) > MERGED_LINES_MAXIMUM
        ):
            yield from self._rows(heapq.heappop(held)[3])

    def _rows(self, line: MergedLine) -> Iterator[str]:
        clock, server = "", line.server
        if line.has_own_time:
            if line.at < self._shown:
                yield "-- back in time: lines arrived late, or clocks differ --"
            if line.at.date() != self._day:
                yield f"-- {line.at.date()}, times in UTC --"
            self._shown, self._day = line.at, line.at.date()
            clock = line.at.time().isoformat("milliseconds")
        for text in line.texts:
            yield f"{clock:12}  {server:{self._width}}  {text}"
            clock = server = ""
