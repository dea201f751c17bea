"""The longest iteration is remembered for a while."""

from raftudp.common.recent_maximum import WINDOW_US, RecentMaximum


def test_the_longest_is_kept_for_one_to_two_windows() -> None:
    """Shorter ones don't replace it, but later windows do."""
    longest = RecentMaximum(0)
    longest.note(30, 30)
    longest.note(10, 50)
    assert longest.value == 30
    longest.note(20, WINDOW_US + 20)
    assert longest.value == 30
    longest.note(19, 2 * WINDOW_US + 19)
    assert longest.value == 30, "it is less than a window since the second began"
    longest.note(9, 2 * WINDOW_US + 20)
    assert longest.value == 20
