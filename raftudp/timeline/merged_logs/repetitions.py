"""Replaces the repetitions of a line by one line that counts them."""

from collections.abc import Iterator
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import Final, NamedTuple

from raftudp.timeline.merged_logs.lines import DURATION, NO_TIME, MergedLine

SHOWN: Final = 2
"""The number of lines in a series of repeated log lines that are printed. Further ones are only
counted.
"""
PERIOD: Final = timedelta(minutes=1)
"""The longest time that one series of repeated log lines may span. A new series then begins, so
that a lasting problem is printed again.
"""
_RUNS_MAXIMUM: Final = 100


class _Likeness(NamedTuple):
    """What a log line has in common with its repetitions."""

    server: str
    level: str | None
    text: str
    """The line's sentence and advice, without their durations."""


@dataclass(slots=True)
class _Run:
    """A series of repeated log lines from one server. They differ only in the durations that they
    mention and in their `name=value` details.
    """

    began: datetime
    slowest: MergedLine
    """The example line that is printed with the count of hidden repetitions. It is the hidden line
    that mentions the longest duration. Until a line is hidden, it is one of the printed lines.
    """
    count: int = 0
    advice: set[str] = field(default_factory=set)
    """The indented continuation lines, without their durations, that were already printed for this
    series of repetitions. Only logs in text format fill this set.
    """


class Repetitions:
    """Folds repeated lines into counts. Lines must be given in order of time."""

    def __init__(self) -> None:
        self._runs: dict[_Likeness, _Run] = {}
        self._at = NO_TIME
        self._run: _Run | None = None
        """The series of repetitions to which the latest timestamped line belongs. None if there is
        no such line, or if it must never be hidden.
        """
        self._folded: list[MergedLine] = []
        """The latest log line and its indented continuation lines, if they were hidden as a
        repetition. Empty if they were shown.
        """

    def fold(self, line: MergedLine) -> Iterator[MergedLine]:
        """Yield a count for each series of repetitions that has ended. Then yield `line`, unless it
        is a repetition that is only counted.
        """
        if not line.has_own_time:
            yield from self._fold_other(line)
            return

        text = "\n".join([line.sentence or "", *line.texts[1:]])
        key = _Likeness(line.server, line.level, DURATION.sub("", text))

        # After other news of a server, the same sentence is news again: ready, not ready, ready.
        # A line with a duration is a measurement. It is no news, and news does not end its run.
        is_news = key not in self._runs and not _durations_ms(line)
        is_full = len(self._runs) >= _RUNS_MAXIMUM
        for other, run in list(self._runs.items()):
            is_outdated = is_news and other.server == line.server and not _durations_ms(run.slowest)
            if is_full or is_outdated or line.at - run.began >= PERIOD:
                yield from self._count(self._runs.pop(other))

        self._at = line.at
        self._run = None
        self._folded = []
        if line.sentence:
            self._run = run = self._runs.setdefault(key, _Run(line.at, line))
            run.count += 1
            self._folded = [line] if run.count > SHOWN else []
            is_first_hidden = run.count == SHOWN + 1
            if is_first_hidden or _longest_ms(line) > _longest_ms(run.slowest):
                run.slowest = line

        if not self._folded:
            yield line

    def _fold_other(self, line: MergedLine) -> Iterator[MergedLine]:
        """Yield or hide a line that has no timestamp. If the line has a log level, it is an
        indented continuation line of a text log, and is hidden together with the repeated line that
        it belongs to. If the continuation's text is new, both are shown instead.
        """
        if self._run and line.level:
            text = DURATION.sub("", line.texts[0])
            if self._folded and text in self._run.advice:
                self._folded.append(line)
                return

            self._run.advice.add(text)
            if self._folded:  # its advice is new, so it was no repetition
                self._run.count -= 1
                yield from self._folded
                self._folded = []

        yield line

    def counts(self) -> Iterator[MergedLine]:
        """End all series of repeated lines, and yield the lines that give their counts."""
        runs = self._runs
        self._runs = {}
        for run in runs.values():
            yield from self._count(run)

    def _count(self, run: _Run) -> Iterator[MergedLine]:
        count = run.count - SHOWN
        if count > 0:
            line = run.slowest
            which = ", the slowest" if count > 1 and _durations_ms(line) else ""
            text = f"({count} more since {run.began:%H:%M:%S}{which}) {line.texts[0]}"
            yield line._replace(at=self._at, texts=[text])


def _durations_ms(line: MergedLine) -> list[int]:
    """The durations that the line's sentence mentions."""
    if line.sentence is None:
        return []
    return [int(digits) for digits in DURATION.findall(line.sentence)]


def _longest_ms(line: MergedLine) -> int:
    return max(_durations_ms(line), default=0)
