"""The roles of servers."""

from raftudp.timeline.events import Event, LaneRole
from raftudp.timeline.lanes import (
    cuts,
    spans,
)


def event(
    at_us: int, name: str, term: int = -1, server: str = "a", other: str | None = None
) -> Event:
    return Event(at_us, server, name, name, term, other=other)


def test_roles() -> None:
    """Each change of the role or the term begins a new span, and the last one ends at the end."""
    told = [
        event(0, "started"),
        event(10, "bind", 1),
        event(20, "timeout", 2),
        event(30, "become_leader", 2),
        event(35, "cut_off"),
        event(40, "update_term", 3),
        event(50, "crashed"),
        event(60, "started"),
        event(65, "follow", 3),
        event(70, "state")._replace(state="ready"),
    ]
    expected = [
        (0, 10, LaneRole.STARTING, 0),
        (10, 20, LaneRole.FOLLOWER, 1),
        (20, 30, LaneRole.CANDIDATE, 2),
        (30, 40, LaneRole.LEADER, 2),
        (40, 50, LaneRole.FOLLOWER, 3),
        (50, 60, LaneRole.DOWN, 3),
        (60, 65, LaneRole.STARTING, 0),
        (65, 70, LaneRole.JOINING, 3),
        (70, 99, LaneRole.FOLLOWER, 3),
    ]
    assert [span[1:] for span in spans(told, 99)] == expected


def test_a_pre_vote_is_no_candidacy() -> None:
    """A candidate has a new term. A pre-vote ends with a vote for another server too."""
    told = [
        event(0, "follow", 2),
        event(10, "pre_campaign", 2),
        event(20, "grant_vote", 2, other="b"),
        event(30, "pre_campaign", 2),
        event(40, "timeout", 3),
    ]
    assert [(span.role, span.term) for span in spans(told, 99)] == [
        *[(LaneRole.FOLLOWER, 2), (LaneRole.PRE_CANDIDATE, 2)] * 2,
        (LaneRole.CANDIDATE, 3),
    ]


def test_cuts() -> None:
    """A cut lasts until it is healed, or to the end."""
    told = [event(0, "healed"), event(1, "cut_off"), event(5, "healed"), event(7, "link_cut")]
    assert cuts(told, 99) == [("a", 1, 5, "cut off"), ("a", 7, 99, "a link is cut")]


def test_a_server_that_logs_again_is_not_down() -> None:
    """The line about its start is missing."""
    told = [event(0, "crashed"), event(10, "state")._replace(state="ready")]
    assert [span.role for span in spans(told, 99)] == [LaneRole.DOWN, LaneRole.FOLLOWER]
