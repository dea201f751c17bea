"""A set of integers as ranges."""

from itertools import chain, pairwise

from hypothesis import given
from hypothesis import strategies as st

from raftudp.core.congestion.ranges import Ranges

NUMBERS = st.builds(range, st.integers(0, 12), st.integers(0, 12))


@given(st.lists(st.tuples(st.booleans(), NUMBERS)))
def test_it_behaves_like_a_set(changes: list[tuple[bool, range]]) -> None:
    """Each change also says what it has changed."""
    ranges = Ranges()
    model = set[int]()
    for is_added, numbers in changes:
        changed = ranges.add(numbers) if is_added else ranges.remove(numbers)
        before = model
        model = model | set(numbers) if is_added else model - set(numbers)
        assert list(chain(*changed)) == sorted(before ^ model)
        assert list(chain(*ranges)) == [one for one in range(13) if one in ranges] == sorted(model)
        assert ranges.count == len(model) and ranges.first == next(iter(ranges), range(0))
        assert all(ranges) and all(one.stop < other.start for one, other in pairwise(ranges))
