"""An election is drawn in the order in which it happened."""

from raftudp.timeline.causal_order import in_causal_order
from tests.timeline.example_logs import events

SECOND = 1_000_000


def test_the_win_is_after_the_vote_that_decides_it() -> None:
    """The leader's times are too early here. A vote that was not needed stays after the win."""
    told = events(
        "1 a timeout 3; 1.1 a become_leader 3; 1.15 a open 3; 1.2 b grant_vote 3 a;"
        "1.2 b follow 3 a; 1.5 c grant_vote 3 a"
    )
    assert [f"{e.server} {e.name}" for e in in_causal_order(told, 3, SECOND)] == [
        "a timeout",
        "b grant_vote",
        "a become_leader",
        "a open",
        "b follow",
        "c grant_vote",
    ]


def test_a_later_cluster_moves_nothing() -> None:
    """It has the same terms again."""
    told = events("1 a become_leader 2; 60 a timeout 2; 61 b grant_vote 2 a")
    assert in_causal_order(told, 3, SECOND) == told
