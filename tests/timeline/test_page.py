"""The page is one file that loads nothing, and text in it stays text."""

import base64
import hashlib
import json
import re

import pytest

from raftudp.timeline import page as module
from raftudp.timeline.details import Arrow, Details, LogEnd, MessageKind
from raftudp.timeline.events import Event
from raftudp.timeline.page import Note, Timeline, page

HOSTILE = (
    "</script><script>document.title='run'</script><!--<img src=x onerror=alert(1)>&amp;\u2028'\""
)
EVENTS = [
    Event(1_000, HOSTILE, "become_leader", HOSTILE, 2, 7),
    Event(2_000, "b", "grant_vote", HOSTILE, 2, 7, HOSTILE),
]


def data_of(text: str) -> dict[str, object]:
    """The data that the script reads."""
    (data,) = re.findall(r'<script type="application/json" id="data">(.*?)</script>', text)
    loaded: dict[str, object] = json.loads(data)
    return loaded


def test_text_stays_text() -> None:
    """No text of a log can end the element that it is in."""
    text = page(Timeline(HOSTILE, EVENTS, notes=[Note(1_000, HOSTILE)], comment=HOSTILE))
    assert text.count("<script") == text.count("</script>") == 2
    assert "<img" not in text and "<!--" not in text
    assert data_of(text)["servers"] == [HOSTILE, "b"]
    assert data_of(text)["comment"] == HOSTILE


def test_only_its_own_script_may_run() -> None:
    """The policy has the hash of the script, and allows no connection. Nothing is loaded."""
    text = page(Timeline("a title", EVENTS))
    script = text.rpartition("<script>")[2].partition("</script>")[0]
    digest = base64.b64encode(hashlib.sha256(script.encode()).digest()).decode()
    assert f"default-src 'none'; style-src 'unsafe-inline'; script-src 'sha256-{digest}'" in text
    assert set(re.findall(r"https?://[^\"']+", text)) == {"http://www.w3.org/2000/svg"}


@pytest.mark.parametrize(
    ("is_earliest", "total"), [(False, "3 min 3 s"), (True, "up to 3 min 3 s")]
)
def test_the_header_has_the_durations_of_the_story(is_earliest: bool, total: str) -> None:
    """They leave out the chart's margin. One outage with only a bound makes the sum a bound."""
    happened = [
        Event(0, "a", "become_leader", "", 2),
        Event(10_000_000, "a", "crashed", "", is_earliest=is_earliest),
        Event(190_000_000, "b", "become_leader", "", 3),
        Event(390_000_000, "b", "crashed", ""),
        Event(393_000_000, "c", "become_leader", "", 4),
    ]

    data = data_of(page(Timeline("a title", happened)))

    assert (data["length"], data["without_leader"]) == ("6 min 33 s", total)


def test_too_many_events(monkeypatch: pytest.MonkeyPatch) -> None:
    """Commits are left out first, then the oldest events. The page says so."""
    monkeypatch.setattr(module, "EVENTS_MAXIMUM", 2)
    frequent = [Event(time_us, "b", "commit", "a commit") for time_us in range(3_000, 3_009)]
    data = data_of(page(Timeline("a title", [*EVENTS, *frequent])))
    assert data["servers"] == [HOSTILE, "b"]
    assert "Commits are left out" in str(data["comment"])
    monkeypatch.setattr(module, "EVENTS_MAXIMUM", 1)
    data = data_of(page(Timeline("a title", EVENTS)))
    assert data["servers"] == ["b"]
    assert data["comment"] == "Only the last 1 events are shown."


def test_too_many_messages(monkeypatch: pytest.MonkeyPatch) -> None:
    """The oldest ones are left out, with the logs of their time. The page says so."""
    monkeypatch.setattr(module, "EVENTS_MAXIMUM", 2)
    times_us = (1_000, 1_100, 1_200)
    arrows = [Arrow(at, at + 9, "b", HOSTILE, MessageKind.ENTRIES, (), "x", "y") for at in times_us]
    details = Details(arrows, logs=[LogEnd(at, "b", 1, 0, ()) for at in times_us])
    data = data_of(page(Timeline("a title", EVENTS, details=details)))
    assert [row[0] for row in (*data["messages"], *data["logs"])] == [100, 200] * 2
    assert "only for the last 2 messages" in str(data["comment"])
