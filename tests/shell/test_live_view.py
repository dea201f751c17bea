"""The contents of `status --live`."""

from datetime import datetime

import pytest

from raftudp.client.results import ServerReport
from raftudp.core.consensus.trace import Action
from raftudp.formats.wire.admin_messages import DiagnosisAnswer, Figure, HistoryAnswer, PastEvent
from raftudp_shell.printing.live_view import LiveView
from tests.shell.clusters import ADDRESSES, status_of, three_replicas, without_leader

NOON_S = datetime(2026, 7, 1, 12).timestamp()  # in local time, as it is shown
FIRST = ADDRESSES["ss-0"]
HEALTHY = status_of(three_replicas())
ONE_SILENT = status_of(three_replicas(stopped={"ss-2"}))


def update(
    view: LiveView, reports: list[ServerReport], after_s: float, served: int = 0, *events: PastEvent
) -> None:
    """The answers at this number of seconds after noon."""
    figures = (Figure("reads_served", served), Figure("writes_served", 10), Figure("new", 5))
    diagnoses = {FIRST: DiagnosisAnswer(1, (), "", figures)}
    histories = {FIRST: HistoryAnswer(1, 4, 1, (), events)}
    view.update(reports, diagnoses, histories, NOON_S + after_s)


def shown(view: LiveView, columns: int = 80, rows: int = 24) -> list[str]:
    return [line.text for line in view.lines(columns, rows)]


def test_a_row_for_each_server() -> None:
    """Rates are shown from the second answer on, for servers that report their counters."""
    view = LiveView()
    update(view, HEALTHY, 0, 100)
    update(view, ONE_SILENT, 2, 700)
    head, _, *table = shown(view)
    assert head == f"{'ss-0 is the leader of term 2.':<62} 12:00:02  q: quit"
    assert table[:4] == [
        "NAME  ROLE       TERM  COMMIT  LAG  RTT ms  OPS/s  STATE",
        "ss-0  leader        2       4    -       -    300  ready",
        "ss-1  follower      2       4    0     0.0      -  ready",
        "ss-2  no answer     -       -    -       -      -  -",
    ]


def test_the_latest_events() -> None:
    """Events that servers report, and those that this view notices itself.

    The latest is first, and no event is shown twice.
    """
    view = LiveView()
    elected = PastEvent(7_000_000, Action.BECOME_LEADER, 2, "", "")
    refused = PastEvent(6_000_000, Action.REFUSE_VOTE, 2, "ss-1", "its log is older")
    update(view, HEALTHY, 0, 0, elected, refused, PastEvent(1, "Unknown", 2, "", ""))
    update(view, ONE_SILENT, 3, 0, elected._replace(ago_us=10_300_000))
    update(view, HEALTHY, 5)
    lines = shown(view)
    assert lines[lines.index("LATEST EVENTS") + 1 :] == [
        "12:00:05  ss-2 answers again",
        "12:00:03  ss-2 does not answer",
        "11:59:54  ss-0 refuses to vote for ss-1: its log is older",
        "11:59:53  ss-0 is the leader of term 2",
    ]


def test_an_old_leader() -> None:
    """A server that restarts learns who leads.

    That is not the time of the election, which only the leader reports.
    """
    view = LiveView()
    follow = PastEvent(90_000_000, Action.FOLLOW, 2, "ss-1", "")
    update(view, HEALTHY, 0, 0, follow)
    update(view, HEALTHY, 1, 0, follow._replace(ago_us=500_000))
    assert shown(view)[-1] == "11:58:30  ss-0 follows ss-1, the leader of term 2"
    histories = {
        ADDRESSES["ss-1"]: HistoryAnswer(
            1, 4, 1, (), (PastEvent(99_000_000, Action.BECOME_LEADER, 2, "", ""),)
        )
    }
    view.update(HEALTHY, {}, histories, NOON_S)
    assert [line for line in shown(view) if "leader of term 2" in line][1:] == [
        "11:58:21  ss-1 is the leader of term 2"
    ]


def test_no_leader() -> None:
    """The view names the command that shows the reason."""
    view = LiveView()
    update(view, status_of(without_leader(three_replicas())), 0)
    assert shown(view)[0].startswith("There is no leader. 'why' shows the reason.")


@pytest.mark.parametrize(("columns", "rows"), [(80, 24), (60, 10), (20, 3), (1, 1)])
def test_it_fits_the_terminal(columns: int, rows: int) -> None:
    """No line wraps, nothing scrolls, and names can't control the terminal."""
    view = LiveView()
    events = [PastEvent(n, Action.REMOVE, n, f"\x1b[2Jserver-{n}", "") for n in range(30)]
    update(view, HEALTHY, 0, 0, *events)
    lines = shown(view, columns, rows)
    assert 0 < len(lines) <= rows
    assert max(map(len, lines)) <= columns
    assert not any("\x1b" in line for line in lines)


def test_a_server_that_is_ready_again_is_an_event() -> None:
    """It has answered all the time."""
    view = LiveView()
    update(view, status_of(three_replicas(emptied={"ss-1"})), 0)
    update(view, HEALTHY, 2)
    assert any(line.endswith("ss-1 is ready again") for line in shown(view))
