"""The story of the logs of ordinary failures."""

import io

import pytest

from raftudp.timeline.events import Event
from raftudp.timeline.lanes import spans
from raftudp.timeline.log_files import read_log
from raftudp.timeline.log_history import history_of
from raftudp.timeline.story import story
from tests.timeline.example_logs import events, line

ELECTION = events(
    "0 a started; 0 b started; 0 c started; 1 a become_leader 2; 1 b follow 2 a; 1 c follow 2 a"
)
C_IS_CUT_OFF = events(
    "10 c pre_campaign 2; 11.7 a member_silent -1 c; 12 c pre_campaign 2; 16 c pre_campaign 2"
)


def stood_still(server: str, second: int, duration_ms: int) -> Event:
    return Event(second * 1_000_000, server, "stood_still", "", duration_us=1_000 * duration_ms)


def slow_start(server: str, second: int) -> Event:
    text = line(0, server=server, event="started", election_timeout_ms="3000-6000")
    (started,) = read_log(io.BytesIO(text.encode())).events
    return started._replace(at_us=second * 1_000_000)


SLOW_ELECTION = [*(slow_start(server, 0) for server in "abc"), *ELECTION[3:]]


def problems(*logged: Event) -> list[str]:
    """The sentences about failures, returns, and times without a leader."""
    history = history_of(logged)
    sentences = story(history, history[-1].at_us).sentences
    return [one.text for one in sentences if "term" not in one.text]


def test_a_follower_that_is_cut_off_is_no_outage() -> None:
    assert problems(*ELECTION, *C_IS_CUT_OFF) == ["c stopped answering the leader"]


def test_logs_that_begin_after_the_election() -> None:
    earlier = events("5 b path_lossy")
    assert problems(*earlier, *C_IS_CUT_OFF) == ["c stopped answering the leader"]


@pytest.mark.parametrize(
    ("script", "expected"),
    [
        ("10 c pre_campaign 2; 11 c pre_campaign 2", []),
        ("10 c pre_campaign 2; 11.7 a member_silent -1 c", ["c stopped answering the leader"]),
    ],
)
def test_logs_that_end_early_blame_nobody(script: str, expected: list[str]) -> None:
    assert problems(*ELECTION, *events(script)) == expected


def test_a_follower_that_is_cut_off_after_a_planned_stop_blames_nobody() -> None:
    restart = events("20 c stopped; 21 c started; 22 c pre_campaign 2; 30 c pre_campaign 2")
    assert problems(*ELECTION, *restart) == ["c was stopped", "c started again after 1 s"]


def test_a_follower_that_restarts_while_it_is_cut_off_blames_nobody() -> None:
    restart = events("21 c started; 22 c pre_campaign 2; 30 c pre_campaign 2")
    told = problems(*ELECTION, *C_IS_CUT_OFF, *restart)
    assert [text for text in told if "failed" in text] == ["c failed at this time or later"]


def test_a_campaign_blames_only_voters() -> None:
    learner = Event(2_000_000, "b", "state", "", state="returning")
    alone = events("10 c pre_campaign 2; 15 c pre_campaign 2")
    assert problems(*ELECTION, learner, *alone) == [
        "a failed",
        "No leader for 5 s so far: a failed",
    ]


def test_a_leader_that_is_cut_off_and_returns() -> None:
    replaced = events(
        "10.3 b pre_campaign 2; 10.4 b become_leader 3; 10.4 c follow 3 b;"
        "11.2 a quorum_unheard 2; 11.2 a step_down 2; 18 a follow 3 b"
    )
    assert problems(*ELECTION, *replaced) == ["No leader for 0.4 s: the others did not hear a"]


def test_a_replaced_leader_blames_nobody() -> None:
    replaced = events("10 b become_leader 3; 10 c follow 3 b; 12.1 a member_silent -1 c")
    assert problems(*ELECTION, *replaced) == []


def test_a_report_about_the_previous_process_blames_nobody() -> None:
    restart = events("10 c stopped; 11 c started; 12 a member_silent -1 c")
    assert problems(*ELECTION, *restart) == ["c was stopped", "c started again after 1 s"]


def test_a_server_that_was_paused_has_not_seen_the_crash() -> None:
    later = events("5 b stopped; 18.3 c pre_campaign 2; 21 c pre_campaign 2")
    told = problems(*ELECTION, *later, stood_still("c", 18, 8_000))
    assert any(text.startswith("No leader for up to 20 s so far") for text in told)


def test_a_paused_leader_that_nobody_can_replace() -> None:
    """The outage ends although there is no election."""
    during = events("5 b stopped; 10.4 c pre_campaign 2; 18.1 c follow 2 a; 60 a commit 2")
    logged = [*ELECTION, *during, stood_still("a", 18, 8_000)]

    assert problems(*logged) == [
        "b was stopped",
        "a was paused",
        "No leader for 8 s: a was paused, b was stopped",
        "a resumed after 8 s",
    ]
    roles = [span.role for span in spans(history_of(logged), 60_000_000) if span.server == "a"]
    assert roles == ["starting", "leader", "down", "leader"]


def test_a_paused_leader_has_one_outage() -> None:
    """A line of a server that still seems to follow does not end it."""
    told = problems(*ELECTION, *events("15 c path_lossy"), stood_still("a", 18, 8_000))
    assert told == ["a was paused", "No leader for 8 s: a was paused", "a resumed after 8 s"]


def test_a_pause_of_all_servers() -> None:
    paused = [stood_still(server, 18, 8_000) for server in "abc"]
    assert "No leader for 8 s: a, b and c were paused" in problems(*ELECTION, *paused)


def test_a_short_standstill_is_no_pause() -> None:
    assert problems(*ELECTION, stood_still("a", 18, 999)) == []


def test_the_duration_of_a_standstill_is_read() -> None:
    text = line(5, server="a", event="stood_still", duration_ms=1_500)
    (event,) = read_log(io.BytesIO(text.encode())).events
    assert event.duration_us == 1_500_000


def test_only_the_logs_of_the_present_containers() -> None:
    """The leader and a follower have crashed."""
    logged = events(
        "0 c started; 1 c follow 2 a; 10 c pre_campaign 2;"
        "23 a started; 23 b started; 24 c become_leader 3"
    )
    assert problems(*logged) == ["No leader for 14 s"]


@pytest.mark.parametrize("leader", ["2 a", "3 b"])
def test_the_log_of_one_follower_proves_no_outage(leader: str) -> None:
    logged = events(f"0 c started; 1 c follow 2 a; 10 c pre_campaign 2; 28 c follow {leader}")
    assert problems(*logged) == ["a was not heard for 18 s. Its log is missing"]


def test_an_election_proves_an_outage_without_the_former_leaders_log() -> None:
    logged = events("0 c started; 1 c follow 2 a; 10 c pre_campaign 2; 21 c become_leader 3")
    assert problems(*logged) == ["No leader for 11 s"]


@pytest.mark.parametrize("slow", ["a", "abc"])
@pytest.mark.parametrize("then", ["20 c pre_campaign 2", "21 c follow 2 a; 60 c commit 2"])
def test_a_leader_with_long_timeouts_reports_later(slow: str, then: str) -> None:
    starts = [slow_start(one.server, 0) if one.server in slow else one for one in ELECTION[:3]]
    logged = events(f"14 c pre_campaign 2; {then}")
    assert problems(*starts, *ELECTION[3:], *logged) == []


@pytest.mark.parametrize(
    "beginning",
    [
        SLOW_ELECTION,
        [*events("-9 a started; -9 b started; -5 a stopped"), slow_start("a", 0), *ELECTION[2:]],
    ],
    ids=["long from the start", "a restart with longer timeouts"],
)
def test_long_timeouts_date_a_crash_earlier(beginning: list[Event]) -> None:
    logged = [*beginning, *events("22 a member_silent -1 c"), slow_start("c", 26)]
    assert "c started again after 16 s" in problems(*logged)


def test_a_leader_that_loses_its_majority_dates_the_crashes() -> None:
    """It campaigns only after it has stepped down, long after it last heard the others."""
    alone = events("22 a quorum_unheard 2; 22 a step_down 2; 27 a pre_campaign 2")
    again = events("42 a pre_campaign 2; 42 a become_leader 3; 42 b follow 3 a")

    told = problems(*SLOW_ELECTION, *alone, slow_start("b", 39), *again)

    assert "b started again after 29 s" in told
    assert "No leader for 32 s: b and c failed" in told


def test_a_leader_that_follows_again_dates_a_crash_by_its_campaign() -> None:
    replaced = events("5 b become_leader 3; 6 a quorum_unheard 2; 6 a step_down 2; 8 a follow 3 b")
    crash = events("30.3 a pre_campaign 3; 36 b started; 37 a become_leader 4")
    assert "b started again after 6 s" in problems(*ELECTION, *replaced, *crash)


@pytest.mark.parametrize("election", [ELECTION, ELECTION[3:]], ids=["whole", "begins late"])
def test_longer_timeouts_do_not_change_earlier_outages(election: list[Event]) -> None:
    logged = events(
        "10.3 b pre_campaign 2; 10.4 b become_leader 3; 10.4 c follow 3 b; 99 c stopped"
    )
    assert "No leader for 0.4 s: a failed" in problems(*election, *logged, slow_start("c", 100))


def test_a_crash_that_nobody_saw() -> None:
    restart = events(
        "25 a started; 25 b started; 25 c started; 25.5 b pre_campaign 2; 26 b become_leader 3;"
        "26 a follow 3 b; 26 c follow 3 b; 40 b commit 3"
    )
    told = problems(*ELECTION, *restart)
    assert "No leader for up to 25 s: a, b and c failed" in told
    assert "a failed at this time or later" in told
    assert "a started again after up to 24 s" in told


def test_logs_that_overlap() -> None:
    assert problems(*ELECTION, *ELECTION, *events("9 a commit 2")) == []


def bars(*logged: Event) -> list[tuple[str, float, float]]:
    """Each server's outages in seconds, in a story that ends at second 99."""
    outages = story(history_of(logged), 99_000_000).outages
    return [(one.server, one.from_us / 1e6, one.to_us / 1e6) for one in outages if one.server]


def test_a_silence_begins_before_the_leader_reports_it() -> None:
    logged = [*ELECTION, *C_IS_CUT_OFF, *events("17.7 c follow 2 a")]
    assert problems(*logged)[-1] == "c hears a leader again after 8 s"
    assert bars(*logged) == [("c", 9.7, 17.7)]


def test_a_silence_ends_when_the_server_wins_an_election() -> None:
    won = events("16.3 b pre_campaign 2; 20 c become_leader 3; 20 b follow 3 c")
    assert bars(*ELECTION, *C_IS_CUT_OFF, *won) == [("c", 9.7, 20), ("a", 16, 99)]


def test_a_silence_ends_under_a_new_leader_without_the_servers_log() -> None:
    logged = events(
        "1 a become_leader 2; 1 b follow 2 a; 12 a member_silent -1 c;"
        "20 b become_leader 3; 20 a follow 3 b; 21 b cluster_whole 3"
    )
    assert bars(*logged) == [("c", 10, 21)]


@pytest.mark.parametrize(
    ("script", "expected"),
    [
        (
            (
                "5 b stopped; 10.3 c pre_campaign 2; 11.2 a quorum_unheard 2; 11.2 a step_down 2;"
                "11.6 a pre_campaign 2; 18 a become_leader 3; 18 c follow 3 a"
            ),
            "b was stopped, a and c did not reach each other",
        ),
        (
            "10.3 b pre_campaign 2; 10.4 c pre_campaign 2; 18 b become_leader 3; 18 c follow 3 b",
            "a failed, b and c did not reach each other",
        ),
    ],
)
def test_both_faults_that_cost_the_quorum_are_named(script: str, expected: str) -> None:
    """One server has ended, and c is cut off before a leader can report it."""
    assert f"No leader for 8 s: {expected}" in problems(*ELECTION, *events(script))


def test_a_paused_leader_hides_no_crash() -> None:
    """b would have campaigned as c did."""
    logged = events("10.3 c pre_campaign 2; 18 b started; 18.1 b follow 2 a; 18.1 c follow 2 a")
    assert bars(*ELECTION, *logged, stood_still("a", 18, 8_000)) == [("a", 10, 18), ("b", 10, 18)]
