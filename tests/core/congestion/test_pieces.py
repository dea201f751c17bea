"""What the sender and the receiver of numbered pieces know."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from raftudp.core.congestion.pieces import Joiner, PieceProgress


@given(st.binary(min_size=1, max_size=60), st.integers(1, 9), st.data())
def test_overlapping_runs_join_to_the_body(body: bytes, size: int, data: st.DataObject):
    """Each piece is new exactly once."""
    joiner = Joiner(len(body), size)
    new = []
    starts = data.draw(st.permutations(range(joiner.count)))
    for start in starts:
        stop = data.draw(st.integers(start + 1, joiner.count))
        assert joiner.is_complete == (len(new) == joiner.count)
        for numbers in joiner.add(range(start, stop), body[start * size : stop * size]):
            new += numbers
    assert sorted(new) == sorted(starts)
    assert joiner.body() == body


@pytest.mark.parametrize(
    ("numbers", "size_bytes"),
    [(range(2), 19), (range(2), 21), (range(1, 3), 20), (range(2, 4), 5), (range(1, 1), 0)],
)
def test_pieces_of_another_size_or_beyond_the_end_do_not_fit(numbers: range, size_bytes: int):
    """Only the last piece is shorter."""
    joiner = Joiner(25, 10)
    assert joiner.fits(range(1, 3), 15)
    assert not joiner.fits(numbers, size_bytes)


def test_only_sent_pieces_are_acknowledged_and_these_are_not_sent_again():
    """An acknowledgement may come after its piece has counted as lost."""
    progress = PieceProgress(10)
    assert progress.take_new(8) == range(8)
    progress.lost.add(range(1, 6))
    assert progress.acknowledge(range(4, 99)) == [range(4, 8)]
    assert [progress.take_lost(2), progress.take_lost(2)] == [range(1, 3), range(3, 4)]
    assert progress.take_new(8) == range(8, 10)
    assert not progress.is_complete
    assert progress.acknowledge(range(10)) == [range(4), range(8, 10)]
    assert progress.is_complete
