"""Crashes, which no log line tells."""

from raftudp.timeline.crashes import with_crashes
from raftudp.timeline.events import Event
from tests.timeline.example_logs import events

ELECTION = (
    "0 a started; 0 b started; 0 c started; 1 a become_leader 2; 1.1 b follow 2 a; 1.1 c follow 2 a"
)


def crashes(*scripts: str) -> list[tuple[str, float]]:
    """The servers that crashed, and when, in seconds."""
    found = with_crashes(sorted(events("; ".join(scripts)), key=lambda one: one.at_us))
    return [(one.server, one.at_us / 1e6) for one in found if one.name == "crashed"]


def test_a_killed_process_logs_nothing() -> None:
    """It ended between its last line and its next start, and the leader noticed after 2 s."""
    killed = "0 a started; 0 b started; 1 a bind; 5 b member_silent -1 a"
    back = "8 a recovered; 8.1 a started; 9 a stopped; 9.5 a started"
    assert crashes(killed, back) == [("a", 3)]


def test_a_server_without_more_lines() -> None:
    """It has ended only if the leader says that it is silent, and not that it answers again."""
    started = "0 a started; 0 b started"
    silent = "5 b member_silent -1 a"
    assert not crashes(started)
    assert crashes(started, silent) == [("a", 3)]
    assert not crashes(started, silent, "6 b member_answers -1 a")


def test_the_leader_and_a_follower_die_together() -> None:
    """The third server has no leader from then on. The next leader notices b again much later."""
    told = [
        ELECTION,
        "4 b commit 2",
        *(f"{10.5 + number / 2} c pre_campaign 2" for number in range(24)),
        "22 b recovered 2; 22.1 b started; 22.5 c become_leader 3; 22.6 b follow 3 c",
        "24.5 c member_silent -1 a; 28 a started; 28.1 a follow 3 c; 28.2 c member_answers -1 a",
    ]
    assert crashes(*told) == [("a", 10.2), ("b", 10.2)]
    assert crashes(*told[:15]) == [("a", 10.2), ("b", 10.2)], "they never start again"


def test_a_campaign_beside_a_leader_says_nothing_about_others() -> None:
    """c was cut off for a moment, and b was killed later."""
    cut_off = "5 c pre_campaign 2; 6 a member_answers -1 c"
    killed = "20 a member_silent -1 b; 30 b started; 30.1 b follow 2 a"
    assert crashes(ELECTION, cut_off, killed) == [("b", 18)]


def test_a_short_restart_of_an_idle_server() -> None:
    """Its last line is old. The leader would have noticed a silence of more than two seconds."""
    assert crashes(ELECTION, "500 b started; 500.1 b follow 2 a") == [("b", 498)]


def test_clocks_that_differ() -> None:
    """b followed the new leader, and its clock is slow: its line seems to be older."""
    elected = "10 b update_term 3; 10.1 c pre_campaign 2; 10.2 c become_leader 3"
    silent = "12.2 c member_silent -1 a; 50 c member_silent -1 b"
    assert crashes(ELECTION, elected, silent) == [("a", 9.8), ("b", 48)]


class CountedEvent(Event):
    """Counts how often its time and term are read."""

    reads = 0

    @property
    def at_us(self) -> int:
        """The time."""
        CountedEvent.reads += 1
        return self[0]

    @property
    def term(self) -> int:
        """The term."""
        CountedEvent.reads += 1
        return self[4]


def reads(starts: int) -> int:
    """How many values are read for two servers that restart so often."""
    told = events("; ".join(f"{number} {'ab'[number % 2]} started" for number in range(starts)))
    CountedEvent.reads = 0
    found = with_crashes([CountedEvent(*one) for one in told])
    assert len([one for one in found if one.name == "crashed"]) == starts - 2
    return CountedEvent.reads


def test_many_restarts_take_linear_work() -> None:
    """A replica that restarts every minute does so 10,000 times in a week."""
    assert reads(800) < 3 * reads(400)


def test_the_removal_of_a_dead_member_is_no_sign_of_life() -> None:
    assert crashes(ELECTION, "12 a member_silent -1 c; 30 a remove 2 c") == [("c", 10)]


def test_a_damaged_line_that_names_no_member_is_about_nobody() -> None:
    restart = "1 b follow 3 b; 1 b started"
    assert crashes(restart, "1 a remove 3") == crashes(restart) == [("b", 1)]
