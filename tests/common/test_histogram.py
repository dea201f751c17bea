"""Durations: each request is counted in one bucket."""

from raftudp.common.histogram import BOUNDS_US, Durations


def test_a_bound_belongs_to_the_bucket_below_it() -> None:
    """As Prometheus has it: `le` is less or equal."""
    durations = Durations()
    durations.note(BOUNDS_US[0])
    durations.note(BOUNDS_US[0] + 1, times=2)
    durations.note(BOUNDS_US[-1] + 1)
    counts, sum_us = durations.histogram()
    assert counts == (1, 2, *[0] * (len(BOUNDS_US) - 2), 1)
    assert sum_us == 3 * BOUNDS_US[0] + 2 + BOUNDS_US[-1] + 1
