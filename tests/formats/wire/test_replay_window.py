"""The replay window accepts each counter once, in any order, down to its lower end."""

from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from raftudp.formats.wire import replay_window
from raftudp.formats.wire.replay_window import ReplayWindow
from raftudp.limits import REPLAY_WINDOW_BITS

steps = st.one_of(
    st.integers(-3, 12),
    st.integers(-REPLAY_WINDOW_BITS - 10, REPLAY_WINDOW_BITS + 10),
    st.integers(0, 2**40),
)


@given(st.integers(0, 20_000) | st.integers(0, 2**64 - 1), st.lists(steps, max_size=60))
def test_it_behaves_like_a_set_with_a_lower_end(first: int, moves: list[int]):
    """It behaves like a set of all counters that ignores those below the window."""
    window = ReplayWindow()
    seen: set[int] = set()
    counter = first
    for move in [0, *moves]:
        counter = max(0, counter + move)
        fresh = counter not in seen and counter > max(seen, default=0) - REPLAY_WINDOW_BITS
        assert window.accept(counter) == fresh
        seen.add(counter)


@pytest.mark.parametrize("bits", [8, REPLAY_WINDOW_BITS])
def test_stretches_and_gaps_of_the_size_of_the_window(bits: int, monkeypatch: pytest.MonkeyPatch):
    """The window stores the latest stretch of consecutive counters apart from older ones. After
    each, late counters arrive at the edges of the window and of earlier gaps.
    """
    monkeypatch.setattr(replay_window, "REPLAY_WINDOW_BITS", bits)
    chance = Random(1)
    lengths = [1, 1, 2, 3, bits // 2, bits - 2, bits - 1, bits, bits + 1]
    window = ReplayWindow()
    seen: set[int] = set()
    edges = [0]

    for _ in range(400_000 // (bits + 200)):
        first = edges[-1] + chance.choice([0, *lengths])
        end = first + chance.choice(lengths)
        assert all(map(window.accept, range(first, end)))
        seen.update(range(first, end))
        edges += [first, end]

        for edge in [end - bits, *edges[-6:]]:
            counter = min(max(0, edge + chance.randint(-2, 1)), end - 1)
            is_new = counter not in seen and counter >= end - bits
            assert window.accept(counter) == is_new
            seen.add(counter)


def test_the_window_at_its_end_and_one_past_it():
    """The oldest counter within the window is accepted once. The one below it never is."""
    window = ReplayWindow()
    newest = 3 * REPLAY_WINDOW_BITS + 5
    assert window.accept(newest)
    assert window.accept(newest - REPLAY_WINDOW_BITS + 1)
    assert not window.accept(newest - REPLAY_WINDOW_BITS + 1)
    assert not window.accept(newest - REPLAY_WINDOW_BITS)


def test_every_counter_in_reverse():
    """A full window of counters is accepted in reverse order, and rejected when repeated."""
    window = ReplayWindow()
    counters = range(REPLAY_WINDOW_BITS - 1, -1, -1)
    assert all(window.accept(counter) for counter in counters)
    assert not any(window.accept(counter) for counter in counters)


def test_the_window_moves_correctly():
    """Over several windows, each new counter is accepted and the oldest one in the window
    is known.
    """
    window = ReplayWindow()
    for counter in range(3 * REPLAY_WINDOW_BITS):
        assert window.accept(counter)
        assert not window.accept(max(0, counter - REPLAY_WINDOW_BITS + 1))
