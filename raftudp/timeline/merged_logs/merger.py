"""Merges the lines of several servers into one text, in order of time."""

import heapq
from collections.abc import Callable, Iterator
from datetime import datetime
from itertools import count
from typing import Final, NamedTuple

from raftudp.limits import MERGED_LINES_MAXIMUM
from raftudp.timeline.merged_logs.lines import NO_TIME, MergedLine
from raftudp.timeline.merged_logs.repetitions import Repetitions
from raftudp.timeline.merged_logs.rows import Rows

PAST_WAIT_S: Final = 2.0
"""How long all output is delayed after a line arrives that is older than the start of `raftudp
logs`. Earlier lines may still follow, because `kubectl logs` fetches the existing logs one pod
after the other, with pauses.
"""
NEW_WAIT_S: Final = 0.5
"""The default delay before a log line is printed, so that a slightly earlier line from another
server can still be sorted before it.
"""
QUIET_S: Final = 10.0
"""The time without new lines to print after which all series of repeated lines are ended, and the
counts of their hidden repetitions are printed.
"""


class _HeldLine(NamedTuple):
    """A line that waits to be printed. Such lines are sorted by time, and then by arrival."""

    at: datetime
    number: int
    due_s: float
    line: MergedLine


class LogMerger:
    """Sorts the log lines of several servers by time as they arrive. A pipe may never end, so each
    line is delayed only briefly, in case an earlier line follows.
    """

    def __init__(
        self,
        started: datetime,
        *,
        folds: bool = True,
        has_colours: bool = False,
        columns: Callable[[], int] = lambda: 0,
        new_wait_s: float = NEW_WAIT_S,
    ) -> None:
        """Prepare the merging. A line dated before `started` delays all output by `PAST_WAIT_S`.
        With `folds`, repeated lines are replaced by a count.
        """
        self._started = started
        self._folds = folds
        self._new_wait_s = new_wait_s

        self._held: list[_HeldLine] = []
        self._numbers = count()
        self._past_ends_s = 0.0
        self._quiet_s = 0.0
        self._shown = NO_TIME
        self._ready: dict[str, datetime] = {}
        """Maps a server's name to the time of its latest log line with the state `ready`. Its
        earlier lines about states are printed without their advice, which is obsolete.
        """

        self._repetitions = Repetitions()
        self._rows = Rows(has_colours=has_colours, columns=columns)

    def add(self, line: MergedLine, now_s: float) -> None:
        if line.has_own_time and line.at < self._started:
            self.expect_past(now_s)
        self._rows.make_room_for(line.server)
        if server := line.ready_server:
            self._ready[server] = max(line.at, self._ready.get(server, NO_TIME))

        if line.texts:
            due_s = now_s + self._new_wait_s
            self._quiet_s = now_s + QUIET_S
            held = _HeldLine(line.at, next(self._numbers), due_s, line)
            heapq.heappush(self._held, held)

    def expect_past(self, now_s: float) -> None:
        """Hold back the output for the next `PAST_WAIT_S` seconds, because older log lines are
        about to arrive and must be printed first.
        """
        self._past_ends_s = now_s + PAST_WAIT_S

    def due(self, now_s: float) -> Iterator[str]:
        """Yield the formatted rows of the lines whose delay is over at `now_s`. Pass `math.inf` to
        flush all lines when the logs have ended.
        """
        for line in self._due_lines(now_s):
            yield from self._rows.of(line)

    def _due_lines(self, now_s: float) -> Iterator[MergedLine]:
        while self._held:
            due_s = max(self._past_ends_s, self._held[0].due_s)
            is_overfull = len(self._held) > MERGED_LINES_MAXIMUM
            if now_s < due_s and not is_overfull:
                break

            line = heapq.heappop(self._held).line
            if line.is_note:
                line = line._replace(at=max(line.at, self._shown))
            if line.without_advice and line.at < self._ready.get(line.server, NO_TIME):
                line = line._replace(texts=line.without_advice)
            self._shown = line.at

            if self._folds:
                yield from self._repetitions.fold(line)
            else:
                yield line

        if now_s >= self._quiet_s:
            yield from self._repetitions.counts()
