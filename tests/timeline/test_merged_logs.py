"""Logs as one text: its lines, their order, and how long they wait."""

from __future__ import annotations

import json
import math
from datetime import UTC, datetime

import pytest

from raftudp.server.runtime.log.text_lines import text_line
from raftudp.timeline import merged_logs
from raftudp.timeline.merged_logs import NEW_WAIT_S, PAST_WAIT_S, LogMerger, parsed

STARTED = datetime(2026, 1, 2, 3, 4, 30, tzinfo=UTC)


def line(second: int, **fields: object) -> str:
    at = f"2026-01-02T03:04:{second:02}Z"
    return json.dumps({"timestamp": at, "event": "state", "message": f"At {second}."} | fields)


def add(merger: LogMerger, now_s: float, *lines: str, with_routine: bool = False) -> LogMerger:
    for one in parsed(lines, with_routine=with_routine):
        merger.add(one, now_s)
    return merger


def shown(*lines: str, with_routine: bool = False) -> list[str]:
    return [*add(LogMerger(STARTED), 0, *lines, with_routine=with_routine).due(math.inf)]


def test_replicas_gateways_text_and_tracebacks_become_one_text() -> None:
    assert shown(
        line(3, server="ss-0", level="error", why="a\nb", what_to_do="wait", size=2),
        "Traceback \x1b[2J",
        "[pod/http-1/gateway] " + line(4, event="audit", keys=["k"]),
        line(1, server="ss-10", version="1"),
        text_line(json.loads(line(2, server="ss-2", level="warning"))),
    ) == [
        "-- 2026-01-02, times in UTC --",
        "03:04:01.000  ss-10   At 1.",
        "03:04:02.000  ss-2    WARNING: At 2.",
        "03:04:03.000  ss-0    ERROR: At 3. size=2",
        "                          Why: a",
        "                          b",
        "                          What to do: wait",
        "                      Traceback \\x1b[2J",
        "03:04:04.000  http-1  At 4. keys=['k']",
    ]


def test_routine_is_shown_on_request() -> None:
    lines = (
        line(1, event="membership"),
        line(2, level="debug"),
        line(3, level="info", what_to_do="a"),
    )
    assert (len(shown(*lines)), len(shown(*lines, with_routine=True))) == (2, 5)


@pytest.mark.parametrize("name", ["timestamp", "event", "level", "server", "message", "why"])
@pytest.mark.parametrize("value", [None, [{}], "\ud800\x07", "0001-01-01T00:00+09:00"])
def test_a_line_with_a_strange_field_is_shown(name: str, value: object) -> None:
    rows = shown(line(1, **{"level": "error", name: value}))
    assert rows and all(row.isprintable() for row in rows)


def test_the_past_waits_for_other_pods_and_new_lines_do_not_delay_it() -> None:
    merger = add(LogMerger(STARTED), 0, line(2))
    assert not [*add(merger, 1, line(1)).due(PAST_WAIT_S)]
    now_s = 1 + PAST_WAIT_S
    add(merger, now_s, line(41), line(40))
    assert [row[-3:] for row in merger.due(now_s)][1:] == [" 1.", " 2."]
    assert [row[-3:] for row in merger.due(now_s + NEW_WAIT_S)] == ["40.", "41."]
    assert "arrived late" in next(add(merger, 9, line(39)).due(math.inf))


def test_the_lines_that_wait_are_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(merged_logs, "MERGED_LINES_MAXIMUM", 2)
    merger = add(LogMerger(STARTED), 0, line(2), line(1))
    assert not [*merger.due(0)]
    assert [*add(merger, 0, line(3)).due(0)][-1].endswith("At 1.")


@pytest.mark.parametrize("prefix", ["", "[pod/ss-0/replica] "])
@pytest.mark.parametrize("stamp", ["2026-01-02T03:04:09.123456789Z ", "2026-01-02T04:04:09+01:00 "])
def test_the_timestamps_of_kubectl_change_nothing(prefix: str, stamp: str) -> None:
    text = text_line(json.loads(line(2, server="ss-0", what_to_do="wait")))
    lines = (line(3, server="ss-0"), *text.splitlines())
    expected = shown(*(prefix + one for one in lines))
    assert shown(*(prefix + stamp + one for one in lines)) == expected


def test_a_crash_at_the_start_has_the_time_of_kubectl() -> None:
    rows = shown("[pod/ss-1/replica] 2026-01-02T03:04:09Z Killed", line(1), line(10))
    assert rows[2].split() == ["03:04:09.000", "ss-1", "Killed"]
