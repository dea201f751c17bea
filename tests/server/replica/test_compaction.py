"""How much of the log is kept."""

import pytest

from raftudp.server.replica.snapshots.compaction import Compaction

SMALL = [10] * 200
LARGE = [1_000] * 9


@pytest.mark.parametrize(
    ("sizes", "kept"), [(SMALL + LARGE, 4), (LARGE + SMALL, 202), ([9_000], 0)]
)
def test_the_latest_bytes_are_kept_whatever_the_sizes(sizes: list[int], kept: int) -> None:
    """One compaction leaves as many entries as fit the limit of bytes."""
    count = len(sizes)
    last = Compaction(entries=1_000, bytes=4_000).drop_up_to(
        1,
        count,
        count + 1,
        count,
        sum(sizes),
        bytes_after=lambda index: sum(sizes[index:]),
        count_maximum=count,
    )
    assert count - last == kept
