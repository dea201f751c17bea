"""Timers of a client: for one answer, for repetitions, and for the whole operation."""

from hypothesis import given
from hypothesis import strategies as st

from raftudp.client.session.timers import RETRY_US_MAXIMUM, RETRY_US_MINIMUM, Deadlines, RoundTrips

STEPS = st.lists(st.tuples(st.sampled_from(["add", "remove", "pass"]), st.integers(0, 20)))


def test_at_first_there_is_no_timer() -> None:
    """Nothing is due at any time."""
    deadlines = Deadlines()
    assert deadlines.next_us() is None
    assert deadlines.due(10**9) == []


def test_timers_with_the_same_time_end_in_order() -> None:
    """In the order of their submission, and after earlier ones."""
    deadlines = Deadlines()
    for handle, deadline_us in ((1, 70), (2, 50), (3, 70), (4, 60)):
        deadlines.add(handle, deadline_us)
    assert deadlines.due(49) == []
    assert deadlines.due(60) == [2, 4]
    assert deadlines.due(70) == [2, 4, 1, 3]
    deadlines.remove(1)
    assert deadlines.due(70) == [2, 4, 3]


@given(STEPS)
def test_the_next_deadline_is_the_earliest_one(steps: list[tuple[str, int]]) -> None:
    """Only operations that still wait count."""
    deadlines = Deadlines()
    waiting = dict[int, int]()
    for handle, (step, number) in enumerate(steps):
        if step == "add":
            deadlines.add(handle, number)
            waiting[handle] = number
        elif step == "remove" and waiting:
            ended = list(waiting)[number % len(waiting)]
            deadlines.remove(ended)
            del waiting[ended]
        due = [each for each, time in waiting.items() if time <= number]
        assert sorted(deadlines.due(number)) == due
        assert deadlines.next_us() == min(waiting.values(), default=None)
        assert list(deadlines) == list(waiting)


def test_completed_operations_use_no_memory() -> None:
    """A thousand operations that were answered leave nothing behind."""
    deadlines = Deadlines()
    for handle in range(1_000):
        deadlines.add(handle, handle // 10)
        deadlines.remove(handle)
        deadlines.next_us()
    assert not deadlines._times
    assert not deadlines._handles
    assert not deadlines._time_of


def test_fast_answers_shorten_the_wait() -> None:
    """But not below the minimum, which also applies before the first answer."""
    trips = RoundTrips()
    assert trips.timeout_us == RETRY_US_MINIMUM
    for _ in range(10):
        trips.note(300)
    assert trips.timeout_us == RETRY_US_MINIMUM


def test_slow_answers_extend_the_wait() -> None:
    """From the first one on. If their times vary little, the margin is smaller."""
    trips = RoundTrips()
    trips.note(200_000)
    assert trips.timeout_us == 800_000
    for _ in range(50):
        trips.note(200_000)
    shortest_wait_us = trips.timeout_us * 3 // 4
    assert 200_000 < shortest_wait_us <= 250_000


def test_a_single_late_answer_has_no_lasting_effect() -> None:
    """So the next silence is noticed as fast as before."""
    trips = RoundTrips()
    for _ in range(10):
        trips.note(1_000)
    trips.note(500_000)
    assert trips.timeout_us > RETRY_US_MINIMUM
    for _ in range(16):
        trips.note(1_000)
    assert trips.timeout_us == RETRY_US_MINIMUM


@given(st.lists(st.integers(0, 10_000_000)))
def test_the_wait_has_limits(trips_us: list[int]) -> None:
    """A maximum and a minimum, for any answers."""
    trips = RoundTrips()
    for each_us in trips_us:
        trips.note(each_us)
        assert RETRY_US_MINIMUM <= trips.timeout_us <= RETRY_US_MAXIMUM
