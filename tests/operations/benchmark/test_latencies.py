"""What is kept of the operations' times says the truth about all of them."""

from itertools import pairwise
from math import ceil

from hypothesis import given
from hypothesis import strategies as st

from raftudp.operations.benchmark.latencies import BARS_MAXIMUM, SIGNIFICANT_BITS, Latencies

TIMES = st.lists(st.integers(0, 4_000_000_000), min_size=1, max_size=300)


def recorded(*times_us: int) -> Latencies:
    latencies = Latencies()
    for time_us in times_us:
        latencies.record(time_us)
    return latencies


def test_no_operations_have_no_percentile() -> None:
    """None, and not zero, which would be fast."""
    assert Latencies().percentile_us(0.5) is None
    assert Latencies().bars() == []


def test_percentiles_of_known_times() -> None:
    """The time within which that share ended, and no time between two recorded ones."""
    latencies = recorded(*range(1, 1_001))
    assert latencies.percentile_us(0.5) == 500
    assert latencies.percentile_us(0.99) == 990
    assert latencies.percentile_us(0.999) == 999
    assert latencies.percentile_us(1) == 1_000
    assert latencies.longest_us == 1_000


def test_a_single_slow_operation_shows_in_the_longest_only() -> None:
    """One of 2,000 is no p99.9; the longest is exact however long it is."""
    latencies = recorded(9_999_999)
    latencies.record(100, count=1_999)
    assert latencies.percentile_us(0.999) == 100
    assert latencies.longest_us == 9_999_999


@given(TIMES, st.sampled_from([0.001, 0.5, 0.99, 0.999, 1.0]))
def test_a_percentile_is_near_that_of_the_sorted_times(times: list[int], share: float) -> None:
    """Exact for short times, and less than a thousandth below for long ones."""
    exact = sorted(times)[max(ceil(share * len(times)), 1) - 1]
    kept = recorded(*times).percentile_us(share)
    assert kept is not None
    assert exact - exact / 2 ** (SIGNIFICANT_BITS - 1) <= kept <= exact
    if exact < 2**SIGNIFICANT_BITS:
        assert kept == exact


def test_memory_is_bounded_by_the_range_of_times() -> None:
    """A hundred thousand different times to ten seconds leave some thousands of numbers."""
    latencies = recorded(*range(0, 10_000_000, 100))
    assert latencies.count == 100_000
    assert len(latencies._counts) < 16_000


@given(TIMES)
def test_the_bars_hold_every_operation_once(times: list[int]) -> None:
    """In order, side by side, few; each short time, which is kept exactly, where it belongs."""
    bars = recorded(*times).bars()
    assert sum(bar.operations for bar in bars) == len(times)
    assert len(bars) <= BARS_MAXIMUM
    assert bars[0].operations > 0 < bars[-1].operations
    for before, after in pairwise(bars):
        assert before.below_us == after.from_us
    for bar in bars:
        here = [t for t in times if bar.from_us <= t and (not bar.below_us or t < bar.below_us)]
        if bar.below_us and bar.below_us < 2**SIGNIFICANT_BITS:
            assert bar.operations == len(here)


def test_bars_of_far_outliers_are_folded() -> None:
    """The outermost bar takes them in, and says that it is open to that side."""
    latencies = recorded(1, 2)
    latencies.record(900, count=100)
    latencies.record(1_500_000, count=100)
    latencies.record(5_000_000, count=3)
    bars = latencies.bars()
    assert len(bars) == BARS_MAXIMUM
    assert bars[0].from_us == 0
    assert bars[0].operations in {2, 102}
    assert bars[-1].below_us is None
    assert bars[-1].operations == 103
