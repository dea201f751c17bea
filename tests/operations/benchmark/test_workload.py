"""Which keys and operations the load generator chooses."""

from itertools import islice

import pytest
from hypothesis import given
from hypothesis import strategies as st

from raftudp.client.requests import Get
from raftudp.core.store.commands import Put
from raftudp.errors import ConfigurationError
from raftudp.operations.benchmark.workload import Workload


@given(st.integers(1, 40), st.integers(1, 2_000))
def test_keys_are_different_and_of_the_length_asked_for(key_bytes: int, keys: int) -> None:
    """Or it is said that there are not so many."""
    workload = Workload(key_bytes, 8, 0, keys)
    if keys > 10**key_bytes:
        with pytest.raises(ConfigurationError, match=f"--keys {10**key_bytes} or fewer"):
            workload.check()
        return
    workload.check()
    puts = workload.puts()
    assert len({put.key for put in puts}) == keys
    assert {len(put.key) for put in puts} == {key_bytes}
    assert {len(put.value) for put in puts} == {8}


def test_keys_tell_where_they_come_from() -> None:
    """So that they are no user's, and can be found again."""
    assert Workload(16, 64, 0, 10_000).key(42) == b"benchmark-000042"
    assert Workload(16, 64, 0, 1_000_000).key(999_999) == b"benchmark-999999"
    assert Workload(6, 64, 0, 10_000).key(42) == b"be0042"


def test_writes_go_through_all_keys_before_one_comes_again() -> None:
    """In another order than that of the keys."""
    workload = Workload(16, 64, 0, 100)
    puts = workload.puts()
    asked = list(islice(workload.operations(puts), 200))
    assert asked[:100] == asked[100:]
    assert len({operation.key for operation in asked}) == 100
    assert asked[:100] != sorted(asked[:100])


@pytest.mark.parametrize("share", [0.0, 0.1, 0.5, 1.0])
def test_the_share_of_reads_is_what_was_asked_for(share: float) -> None:
    """Close to it in the long run, and exact at both ends; all are linearizable."""
    workload = Workload(16, 64, share, 100)
    asked = list(islice(workload.operations(workload.puts()), 20_000))
    reads = [operation for operation in asked if isinstance(operation, Get)]
    assert abs(len(reads) / len(asked) - share) < (0.02 if 0 < share < 1 else 1e-9)
    assert not any(read.stale for read in reads)
    assert all(isinstance(each, Put | Get) for each in asked)
