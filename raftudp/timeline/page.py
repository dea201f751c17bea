"""Renders a timeline as a self-contained HTML page, which loads no other files."""

import html
import json
from collections.abc import Sequence
from enum import StrEnum, auto
from typing import Final, NamedTuple

from raftudp.timeline.bundle import bundle
from raftudp.timeline.chart_data import chart_data
from raftudp.timeline.details import Details, details_data
from raftudp.timeline.events import Event, Name
from raftudp.timeline.story import duration_text

EVENTS_MAXIMUM: Final = 100_000
"""The maximum number of events on a timeline page, so that a browser can still handle it. If there
are more, commits are left out, and then the oldest events. The same limit applies separately to the
messages between servers.
"""


class AxisUnit(StrEnum):
    """The unit of the chart's time axis."""

    TIME = auto()
    STEP = auto()
    """Each 1,000 microseconds stand for one step of a scripted scene."""


class Note(NamedTuple):
    """The explanation that the page shows for one step of a scripted simulation."""

    at_us: int
    text: str
    subject: str | None = None
    """The text of the Raft log entry that this step is about, which the page highlights in the
    servers' logs. None if there is none.
    """
    verdict: str | None = None
    """A sentence that the page shows in red before `text`; None if there is none."""
    continues: bool = False
    """Whether the chart keeps the previous step's period in view during this step, instead of
    showing only this step's.
    """


class Timeline(NamedTuple):
    """The content of a timeline page: its title, events, explanations and details."""

    title: str
    events: Sequence[Event]
    """The events of all servers, in order of time."""
    start_us: int | None = None
    """The Unix time, in microseconds, that corresponds to an `Event.at_us` of 0. If None, the page
    shows the time since the first event instead of the time of day.
    """
    notes: Sequence[Note] = ()
    unit: AxisUnit = AxisUnit.TIME
    comment: str = ""
    details: Details = Details()
    end_us: int = 0
    """The time at which the chart ends, on the scale of `Event.at_us`. With 0, it ends a little
    after the last event.
    """


def page(timeline: Timeline) -> str:
    """Render the timeline as an HTML document."""
    events, left_out = _most_important(timeline.events)
    details, left_out_too = _latest(timeline.details)
    comment = f"{timeline.comment} {left_out} {left_out_too}"

    first_us = events[0].at_us if events else 0
    last_us = events[-1].at_us if events else 0
    end_us = timeline.end_us or last_us
    margin_us = 0 if timeline.end_us else (end_us - first_us) // 50
    start_us = None if timeline.start_us is None else timeline.start_us + first_us
    servers = sorted({event.server for event in events})

    data = {
        **chart_data(events, servers, first_us, end_us, margin_us),
        **details_data(details, servers, first_us),
        "start": start_us,
        "length": duration_text(end_us - first_us),
        "unit": timeline.unit,
        "comment": comment.strip(),
        "notes": [_note_data(note, first_us) for note in timeline.notes],
    }

    files = ("page.css", "logs.js", "steps.js", "page.js")
    title = html.escape(timeline.title)
    return bundle(__package__, files, TITLE=title, DATA=_script_data(data)).html


def _note_data(note: Note, zero_us: int) -> tuple[object, ...]:
    """A note as `web/steps.js` reads it, with empty texts for those that are missing."""
    at_us = max(0, note.at_us - zero_us)
    return at_us, note.text, note.subject or "", note.verdict or "", note.continues


def _most_important(events: Sequence[Event]) -> tuple[Sequence[Event], str]:
    """Reduce the events to at most `EVENTS_MAXIMUM`, by dropping commits and then the oldest
    events. Returns the rest, and a sentence that says what was dropped, if anything.
    """
    if len(events) <= EVENTS_MAXIMUM:
        return events, ""
    rare = [event for event in events if event.name != Name.COMMIT]
    if len(rare) <= EVENTS_MAXIMUM:
        return rare, "Commits are left out, because there are too many."
    return rare[-EVENTS_MAXIMUM:], f"Only the last {EVENTS_MAXIMUM:,} events are shown."


def _latest(details: Details) -> tuple[Details, str]:
    """Limit the details to the period of the last `EVENTS_MAXIMUM` messages. Returns them, and a
    sentence that says so, which is empty if nothing was dropped.
    """
    if len(details.arrows) <= EVENTS_MAXIMUM:
        return details, ""
    arrows = details.arrows[-EVENTS_MAXIMUM:]
    ramps = [ramp for ramp in details.ramps if ramp.to_us >= arrows[0].sent_us]
    logs = [log for log in details.logs if log.at_us >= arrows[0].sent_us]
    sentence = f"Messages, timers and logs are shown only for the last {len(arrows):,} messages."
    return Details(arrows, ramps, logs), sentence


def _script_data(data: object) -> str:
    """Encode `data` as JSON for an HTML script element. `<`, `>` and `&` are escaped, so that no
    text can end the element or start a comment.
    """
    text = json.dumps(data, separators=(",", ":"))
    for character in "<>&":
        text = text.replace(character, f"\\u{ord(character):04x}")
    return text
