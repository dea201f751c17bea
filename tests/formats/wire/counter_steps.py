"""Random steps of a sender's counter, for tests of the replay window."""

from __future__ import annotations

from hypothesis import strategies as st

from raftudp.limits import REPLAY_WINDOW_BITS

steps = st.one_of(
    st.integers(-3, 12),
    st.integers(-REPLAY_WINDOW_BITS - 10, REPLAY_WINDOW_BITS + 10),
    st.integers(0, 2**40),
)
