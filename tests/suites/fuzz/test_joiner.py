"""The fuzz target `blocks`, without atheris: valid reads with some bytes changed."""

from hypothesis import given
from hypothesis import strategies as st

from tests.suites.fuzz.joiner_checks import check_reads, valid_reads

BYTES = st.sampled_from([0, 1, 2, 3, 64, 65, 0xB7, 255])
"""Values that mean something in the head of a fragment."""


@given(valid_reads(), st.lists(st.tuples(st.integers(0, 2_000), BYTES), max_size=12))
def test_the_joiner_keeps_its_rules_for_damaged_reads(
    valid: bytes, changes: list[tuple[int, int]]
) -> None:
    data = bytearray(valid)
    for position, value in changes:
        data[position % len(data)] = value

    check_reads(bytes(data))
