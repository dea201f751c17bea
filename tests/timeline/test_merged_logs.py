"""Logs as one text: its lines, their order, and how long they wait."""

import json
import math
from collections.abc import Callable
from datetime import UTC, datetime

import pytest

from raftudp.formats.wire.replica_states import NOT_INITIALISED
from raftudp.server.runtime.log.text_lines import text_line
from raftudp.timeline.merged_logs.lines import Selection, parsed
from raftudp.timeline.merged_logs.merger import NEW_WAIT_S, PAST_WAIT_S, LogMerger
from tests.timeline.example_logs import line

STARTED = datetime(2026, 1, 2, 3, 4, 30, tzinfo=UTC)


def add(merger: LogMerger, now_s: float, *lines: str, with_routine: bool = False) -> LogMerger:
    for one in parsed(lines, Selection(with_routine)):
        merger.add(one, now_s)
    return merger


def shown(*lines: str, with_routine: bool = False) -> list[str]:
    return list(add(LogMerger(STARTED), 0, *lines, with_routine=with_routine).due(math.inf))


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
    assert not list(add(merger, 1, line(1)).due(PAST_WAIT_S))
    now_s = 1 + PAST_WAIT_S
    add(merger, now_s, line(41), line(40))
    assert [row[-3:] for row in merger.due(now_s)][1:] == [" 1.", " 2."]
    assert [row[-3:] for row in merger.due(now_s + NEW_WAIT_S)] == ["40.", "41."]
    assert "arrived late" in next(add(merger, 9, line(39)).due(math.inf))


def test_the_lines_that_wait_are_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("raftudp.timeline.merged_logs.merger.MERGED_LINES_MAXIMUM", 2)
    merger = add(LogMerger(STARTED), 0, line(2), line(1))
    assert not list(merger.due(0))
    assert list(add(merger, 0, line(3)).due(0))[-1].endswith("At 1.")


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


@pytest.mark.parametrize(
    "wrap",
    [
        "ss-0-1  | {}".format,
        "\x1b[36mss-0-1  | \x1b[0m2026-01-02T03:04:09.1Z {}".format,
        "raft \x1b[32mss-0\x1b[0m servidor {}".format,
        "Jan 02 03:04:09 host raftudp[7]: {}".format,
        "2026-01-02T03:04:09+0000 host raftudp[7]: {}".format,
        lambda text: json.dumps({"MESSAGE": text}),
    ],
)
def test_text_behind_a_prefix_is_sorted_and_no_key_replaces_a_line(
    wrap: Callable[[str], str],
) -> None:
    key = line(9, server="ss-9")
    audit = text_line(json.loads(line(2, server="ss-0", event="audit", keys=[key], what=key)))
    lines = [*audit.splitlines(), text_line(json.loads(line(1, server="ss-0")))]
    expected = [row.split() for row in shown(*lines)]
    assert [row[:1] for row in expected[1:]] == [["03:04:01.000"], ["03:04:02.000"], ["What:"]]
    rows = [row.split() for row in shown(*map(wrap, lines))]
    assert rows[:3] == expected[:3] and rows[3][-len(expected[3]) :] == expected[3]


def test_no_key_replaces_a_line_of_the_formats_json_and_console() -> None:
    key = line(9, server="ss-9")
    assert "gateway  At 1." in shown(line(1, event="audit", level="info", keys=key))[1]
    note, row = shown(f"2026-01-02T03:04:01Z [info     ] A write. keys=['{key}']")
    assert "A write." in row and "2026-01-02" in note
    assert "not sorted" in shown("01/02 03:04 A write.")[0]


@pytest.mark.parametrize("is_text", [False, True])
def test_repetitions_are_counted_but_changes_and_audit_lines_are_not(is_text: bool) -> None:
    def texts(*all_fields: dict[str, object]) -> list[str]:
        lines = [line(1, server="a", level="info", **fields) for fields in all_fields]
        if is_text:
            lines = [row for one in lines for row in text_line(json.loads(one)).splitlines()]
        return [row[17:] for row in shown(*lines)[1:]]

    assert texts(*({"message": f"Slow: {ms} ms."} for ms in (1, 2, 3, 9, 4))) == [
        "Slow: 1 ms.",
        "Slow: 2 ms.",
        "(3 more since 03:04:01, the slowest) Slow: 9 ms.",
    ]
    assert texts(*({"message": state} for state in "ABABABAB")) == list("ABABABAB")
    mixed = texts(*({"message": one} for state in "ABCD" for one in ("In 1 ms.", state)))
    assert mixed[3:] == [*"BCD", "(2 more since 03:04:01, the slowest) In 1 ms."]
    advised = texts(*({"state": NOT_INITIALISED, "what_to_do": one} for one in "aaab"))
    assert any(text.endswith("What to do: b") for text in advised)
    assert len(texts(*({"event": "audit", "keys": [key]} for key in "kkkkk"))) == 5


def test_the_actions_of_administrators_are_not_counted_as_repetitions() -> None:
    action = line(1, server="a", level="info", event="admin_action", message="Accepted.")
    assert sum("Accepted." in row for row in shown(*[action] * 5)) == 5


@pytest.mark.parametrize(
    ("selection", "advised"),
    [(Selection(), "bc"), (Selection(level="warning"), "bc"), (Selection(True), "abc")],
)
def test_advice_is_obsolete_once_its_server_is_ready(selection: Selection, advised: str) -> None:
    lines = (
        line(1, server="ss-0", level="warning", state=NOT_INITIALISED, what_to_do="a"),
        line(2, server="ss-1", level="warning", state=NOT_INITIALISED, what_to_do="b"),
        line(3, server="ss-0", level="info", state="ready"),
        line(4, server="ss-0", level="error", state="quorum-lost", what_to_do="c"),
    )
    merger = LogMerger(STARTED)
    for one in parsed(lines, selection):
        merger.add(one, 0)
    assert [row[-1] for row in merger.due(math.inf) if "What to do" in row] == list(advised)


def test_no_level_hides_indented_output_after_a_json_line() -> None:
    """Only a line of text can be continued. This may be a traceback."""
    lines = [line(1, server="ss-0", level="info"), "    raise Error"]
    assert [one.texts for one in parsed(lines, Selection(level="warning"))] == [[], lines[1:]]
