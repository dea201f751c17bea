"""The metric that says how far back the history reaches."""

from raftudp.server.runtime.status.history_age import HistoryAge


def test_the_age_follows_the_oldest_change() -> None:
    """It is never too high, and needs few samples. Here one entry is applied each second."""
    age = HistoryAge()
    for second in range(50_000):
        assert age.seconds(0, second, second * 1_000_000) == second
    assert len(age._samples) < 1_000
    assert 9_500 <= age.seconds(40_000, 50_000, 50_000_000_000) <= 10_000
    assert age.seconds(0, 0, 50_001_000_000) == 0
