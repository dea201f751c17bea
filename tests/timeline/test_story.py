"""The sentences about elections, failures and recoveries."""

import pytest

from raftudp.timeline.story import Outage, duration_text, story
from tests.timeline.example_logs import events

A_LEADS = "0 a become_leader 2; 0 b follow 2 a; 0 c follow 2 a"


def sentences(script: str) -> list[str]:
    """The sentences after the first election."""
    happened = events(f"{A_LEADS}; {script}")
    return [sentence.text for sentence in story(happened, happened[-1].at_us).sentences[1:]]


def test_a_stopped_majority() -> None:
    """The time without a leader has its length, its reason and its place."""
    script = "9 b stopped; 10 a stopped; 13 b started; 14 c become_leader 3; 14 b grant_vote 3 c"
    assert sentences(script) == [
        "b was stopped",
        "a was stopped",
        "No leader for 4 s: a and b were stopped",
        "b started again after 4 s",
        "c was elected for term 3 by b and itself",
    ]
    assert set(story(events(f"{A_LEADS}; {script}"), 20_000_000).outages) == {
        Outage(None, 10_000_000, 14_000_000),
        Outage("b", 9_000_000, 13_000_000),
        Outage("a", 10_000_000, 20_000_000),
    }


@pytest.mark.parametrize(
    ("script", "expected"),
    [
        ("5 a crashed; 5.6 b become_leader 3", "0.6 s: a failed"),
        ("5 a crashed; 6 b follow 3 d", "1 s: a failed"),
        ("5 a paused; 6 b become_leader 3; 9 a resumed; 9 a step_down", "1 s: a was paused"),
        (
            "5 a quorum_unheard; 5 a step_down; 8 b become_leader 3",
            "4 s: a did not hear a majority",
        ),
        ("4 b killed; 5 a cut_off; 6 c pre_campaign", "1 s so far: a was cut off, b was killed"),
        ("5 a stopped; 5 b stopped; 65 c become_leader 3", "60 s: a and b were stopped"),
        ("5 a unreachable; 90 b become_leader 3", "2 s: a stopped answering"),
        ("5 c pre_campaign 2; 50 a commit 2", None),
        ("5 a unreachable; 50 b commit 2", None),
        ("5 a paused; 5.1 a resumed; 50 b pre_campaign 2", None),
        ("5 a transfer 2 b; 5 a step_down; 5.01 b become_leader 3", None),
        ("5 a stopped; 5.1 b stopped; 5.2 c stopped", None),
        ("5 b follow 3 c; 6 c become_leader 3; 7 a step_down; 50 c commit 3", None),
    ],
)
def test_times_without_a_leader(script: str, expected: str | None) -> None:
    """An outage of the cluster is reported only if the events show one."""
    found = [text for text in sentences(script) if text.startswith("No leader")]
    assert found == ([] if expected is None else [f"No leader for {expected}"])


def test_one_failure_is_one_sentence() -> None:
    """That the leader misses a stopped server is not told again."""
    script = "5 b stopped; 7 a member_silent 2 b; 9 b started; 9.5 a member_silent 2 b"
    assert sentences(script) == ["b was stopped", "b started again after 4 s"]
    assert sentences("7 a member_silent 2 b") == ["b stopped answering the leader"]


def test_a_recovery() -> None:
    """A lost quorum is told once, however many servers report it."""
    assert sentences("5 a quorum_lost; 6 b quorum_lost; 9 a adopt_epoch; 9 a become_leader 3") == [
        "Quorum lost: a majority of the members lost their data",
        "No leader for 4 s",
        "The cluster was recovered with the data of a",
        "a was elected for term 3",
    ]


@pytest.mark.parametrize(
    ("seconds", "text"),
    [
        (0, "1 ms"),
        (0.04, "40 ms"),
        (0.64, "0.6 s"),
        (4.2, "4 s"),
        (179.7, "3 min"),
        (393, "6 min 33 s"),
        (9_000, "2 h 30 min"),
        (10_790, "3 h"),
    ],
)
def test_durations(seconds: float, text: str) -> None:
    """They are rounded, and never zero. Minutes and hours have no fractions."""
    assert duration_text(round(seconds * 1e6)) == text


def test_the_outage_of_a_member_ends_with_its_removal() -> None:
    """Those of other members go on."""
    happened = events(f"{A_LEADS}; 5 b stopped; 6 c stopped; 9 a remove 2 b")
    outages = {one for one in story(happened, 20_000_000).outages if one[0]}
    assert outages == {Outage("b", 5_000_000, 9_000_000), Outage("c", 6_000_000, 20_000_000)}


@pytest.mark.parametrize(
    ("votes", "expected"),
    [
        ("5.9 c grant_vote 3 b; 6 b become_leader 3; 7 a grant_vote 3 b", " by c and itself"),
        ("5.8 c grant_vote 3 b; 5.9 a grant_vote 3 b; 6 b become_leader 3", " by c and itself"),
        ("6 b become_leader 3; 6.1 c grant_vote 3 b; 7 a grant_vote 3 b", " by c and itself"),
        ("5 a paused; 6 b become_leader 3; 7 a resumed; 7 a grant_vote 3 b", ""),
    ],
)
def test_only_the_votes_that_won_are_named(votes: str, expected: str) -> None:
    """A paused server votes when it resumes, and the winner does not wait for a surplus vote."""
    assert f"b was elected for term 3{expected}" in sentences(votes)


def test_five_servers_need_two_other_votes() -> None:
    votes = "5.1 e grant_vote 3 b; 5.2 c grant_vote 3 b; 5.3 d grant_vote 3 b; 6 b become_leader 3"
    assert sentences(votes)[-1] == "b was elected for term 3 by c, e and itself"


def test_removed_members_do_not_raise_the_majority() -> None:
    removals = "2 d started; 2 e started; 3 a remove 2 d; 4 a remove 2 e"
    votes = "5.1 c grant_vote 3 b; 5.2 a grant_vote 3 b; 6 b become_leader 3"

    assert "b was elected for term 3 by c and itself" in sentences(f"{removals}; {votes}")
