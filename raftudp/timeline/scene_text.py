"""Formats a scripted scene of the simulator as text for a terminal."""

import textwrap
from collections.abc import Iterable, Iterator

from raftudp.timeline.details import Arrow, LogEnd, Mark
from raftudp.timeline.events import NOTHING
from raftudp.timeline.page import Timeline


def scene_lines(scene: Timeline) -> Iterator[str]:
    """Yield a scene as lines of text: for each step its explanation, its events and messages, and
    the servers' Raft logs if they have changed.
    """
    happened = [(arrow.ended_us, _arrow_line(arrow)) for arrow in scene.details.arrows]
    for event in scene.events:
        term = "" if event.term == NOTHING else f"term {event.term}"
        happened.append((event.at_us, f"  {event.server}  {term:8}{event.text}"))
    happened.sort(key=lambda each: each[0])

    ends_us = [*(note.at_us for note in scene.notes[1:]), scene.end_us]
    shown_logs: list[str] = []
    for note, end_us in zip(scene.notes, ends_us, strict=True):
        yield ""
        yield note.text
        yield from (line for at_us, line in happened if note.at_us < at_us <= end_us)

        logs = {log.server: log for log in scene.details.logs if log.at_us <= end_us}
        lines = [_log_line(logs[server]) for server in sorted(logs)]
        if lines != shown_logs:
            shown_logs = lines
            yield "  The logs, as term:entry. A bar follows the committed entries."
            yield from lines


def wrap_lines(lines: Iterable[str], width: int) -> Iterator[str]:
    """Break long lines between words. Each continuation keeps the indentation of its line."""
    for line in lines:
        indent = line.removesuffix(line.lstrip())
        yield textwrap.fill(
            line, width, subsequent_indent=indent, break_long_words=False, break_on_hyphens=False
        )


def _arrow_line(arrow: Arrow) -> str:
    lost = " (lost)" if Mark.LOST in arrow.marks else ""
    route = f"{arrow.sender} -> {arrow.receiver}"
    return f"  {route:11}{arrow.label}{lost}"


def _log_line(log: LogEnd) -> str:
    words = [f"{term}:{text}" for term, text in log.entries]
    committed_count = max(log.commit_index - log.first_index + 1, 0)
    words.insert(committed_count, "|")
    if log.first_index > 1:
        words.insert(0, "…")
    return f"    {log.server}  {' '.join(words)}"
