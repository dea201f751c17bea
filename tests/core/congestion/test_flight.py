"""When a datagram counts as lost."""

from itertools import chain

import pytest
from hypothesis import given
from hypothesis import strategies as st

from raftudp.core.congestion.flight import OVERTAKEN_BY, Flight, single
from raftudp.core.congestion.path import BACKOFF_US_MAXIMUM, NEVER, Path

RTT_US = 80_000


def flight_of(count: int) -> Flight:
    """So many datagrams were sent at time 0."""
    flight = Flight(Path(1_000))
    flight.path.note_round_trip(RTT_US)
    flight.sent(range(count), 1_000 * count, 0)
    return flight


def test_a_datagram_is_lost_once_enough_later_ones_have_arrived() -> None:
    """Not earlier, because datagrams overtake one another."""
    flight = flight_of(9)
    flight.arrived([range(1, OVERTAKEN_BY)], RTT_US)
    assert flight.take_lost(RTT_US) == []
    flight.arrived([single(OVERTAKEN_BY)], RTT_US)
    assert flight.take_lost(RTT_US) == [single(0)]
    assert flight.path.in_flight_bytes == 1_000 * sum(map(len, flight)) == 5_000


def test_a_datagram_that_one_overtook_is_lost_a_little_later() -> None:
    """The deadline says when."""
    flight = flight_of(2)
    flight.arrived([single(1)], RTT_US)
    due_us = flight.deadline_us()
    assert due_us == RTT_US * 9 // 8
    assert flight.take_lost(due_us - 1) == []
    assert flight.take_lost(due_us) == [single(0)]
    assert flight.deadline_us() == NEVER


def test_after_a_timeout_one_probe_leaves_and_its_answer_shows_the_rest() -> None:
    """The window is full, and the waits become longer up to a limit."""
    flight = flight_of(40)
    now_us = 0
    waits = []
    for _ in range(6):
        waits.append(flight.deadline_us() - now_us)
        now_us += waits[-1]
        assert flight.take_lost(now_us) == [single(39)]
        assert flight.path.may_send(now_us)
        flight.sent(single(39), 1_000, now_us, is_repeated=True)
        assert not flight.path.may_send(now_us)
    assert waits[1] == 2 * waits[0] and waits[-1] == BACKOFF_US_MAXIMUM
    flight.arrived([single(39)], now_us + RTT_US + 5)
    assert flight.take_lost(now_us + RTT_US + 5) == [range(39)]
    assert flight.path.rtt_us == RTT_US, "a repetition measures no round trip"


@pytest.mark.parametrize("timeouts", [1, 3])
def test_a_quick_answer_to_a_probe_shows_the_rest_too(timeouts: int) -> None:
    """After a pause of the receiver the smoothed round trip is far too long, and repetitions don't
    correct it. The rest must not be sent at one datagram for each timeout.
    """
    flight = flight_of(40)
    now_us = 0
    for _ in range(timeouts):
        now_us = flight.deadline_us()
        assert flight.take_lost(now_us) == [single(39)]
        flight.sent(single(39), 1_000, now_us, is_repeated=True)
    flight.arrived([single(39)], now_us + 1_000)
    assert flight.take_lost(now_us + 1_000) == [range(39)]


def test_a_late_first_copy_does_not_make_others_count_as_lost() -> None:
    """Its acknowledgement comes too early to be that of the repetition."""
    flight = flight_of(9)
    flight.arrived([range(1, 4)], RTT_US)
    assert flight.take_lost(RTT_US) == [single(0)]
    flight.sent(single(0), 1_000, RTT_US, is_repeated=True)
    flight.arrived([single(0)], RTT_US + 1_000)
    assert flight.take_lost(RTT_US + 1_000) == []


def test_a_transfer_that_ends_early_frees_the_window() -> None:
    """Its datagrams count neither as arrived nor as lost."""
    flight = flight_of(5)
    flight.forget(single(2))
    flight.clear()
    flight.arrived([single(1)], RTT_US)
    path = flight.path
    assert (path.in_flight_bytes, path.delivered_bytes, path.loss) == (0, 0, 0)


def test_an_acknowledgement_after_an_outage_does_not_slow_the_pace_for_long() -> None:
    """It measures a round trip of an hour. The next measurement corrects the pace too."""
    flight = flight_of(1)
    now_us = 3_600_000_000
    flight.arrived([single(0)], now_us)
    while flight.path.may_send(now_us):
        flight.sent(single(len(list(flight))), 1_000, now_us)
    flight.arrived(list(flight), now_us + RTT_US)
    assert flight.path.may_send(now_us + 2 * RTT_US)


@given(st.lists(st.tuples(st.integers(0, 30), st.integers(0, 6), st.integers(0, RTT_US // 4))))
def test_a_run_behaves_like_its_single_datagrams(answers: list[tuple[int, int, int]]) -> None:
    """The same ones are lost, at the same times, whichever parts of it are acknowledged."""
    whole = flight_of(30)
    singles = Flight(Path(1_000))
    now_us = RTT_US
    singles.path.note_round_trip(RTT_US)
    for key in range(30):
        singles.sent(single(key), 1_000, 0)
    for first, count, wait_us in answers:
        now_us += wait_us
        keys = [range(first, first + count)]
        assert whole.arrived(keys, now_us) == singles.arrived(keys, now_us)
        assert list(chain(*whole.take_lost(now_us))) == list(chain(*singles.take_lost(now_us)))
        assert whole.deadline_us() == singles.deadline_us()
        assert whole.path.in_flight_bytes == singles.path.in_flight_bytes
