"""The changes that watches receive, as bytes."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from raftudp.core.store.keys.changes import KeyChange, Loss, Place
from raftudp.errors import DecodeError
from raftudp.formats.encoding import cbor
from raftudp.formats.encoding.changes import decode_page, encode_page
from raftudp.formats.wire.client_messages import WatchPage
from raftudp.formats.wire.codec import encode_message
from raftudp.limits import (
    INTEGER_MAXIMUM,
    KEY_BYTES_MAXIMUM,
    MESSAGE_BYTES_MAXIMUM,
    VALUE_BYTES_MAXIMUM,
)

small = st.binary(max_size=9)
numbers = st.integers(0, INTEGER_MAXIMUM)
leases = st.integers(-INTEGER_MAXIMUM, INTEGER_MAXIMUM)
changes = st.lists(
    st.builds(
        KeyChange, small, st.none() | small, st.integers(1, 9), numbers, numbers, leases, st.none()
    )
).map(lambda some: sorted(some, key=lambda change: change.revision))


@given(changes)
def test_changes_survive_encoding(some: list[KeyChange]) -> None:
    """Deletions, empty values and several changes with one revision too."""
    assert decode_page(encode_page(some), 0, 9) == tuple(some)


@pytest.mark.parametrize(
    ("column", "wrong"),
    [
        (0, (b"a",)),
        (0, (b"a", None)),
        (0, (b"a", bytes(KEY_BYTES_MAXIMUM + 1))),
        (1, (None, 0)),
        (1, (None, bytes(VALUE_BYTES_MAXIMUM + 1))),
        (2, (2, 5)),
        (2, (5, 10)),
        (2, (6, 5)),
        (3, (0, -1)),
        (4, (0, True)),
        (4, (0, 2**63)),
        (5, (0, 2**63)),
        (5, b"ab"),
    ],
    ids=lambda value: str(value)[:20],
)
def test_a_page_with_an_invalid_column_is_refused(column: int, wrong: object) -> None:
    """Also if its revisions are not new, or not in order."""
    columns: list[object] = [(b"a", b"b"), (None, b""), (5, 5), (0, 3), (0, 1), (0, -7)]
    assert len(decode_page(cbor.encode(tuple(columns)), 2, 9)) == 2
    columns[column] = wrong
    with pytest.raises(DecodeError):
        decode_page(cbor.encode(tuple(columns)), 2, 9)


@pytest.mark.parametrize("value", [7, (7,), ((),) * 6, ((),), ((5, b"k", b"v"),)])
def test_what_is_not_six_columns_of_changes_is_refused(value: object) -> None:
    """An answer without changes has no page at all."""
    with pytest.raises(DecodeError):
        decode_page(cbor.encode(value), 2, 9)


def test_the_largest_change_fits_a_message() -> None:
    """A page may end within a revision, but never within a change."""
    most = INTEGER_MAXIMUM
    key = bytes(KEY_BYTES_MAXIMUM)
    change = KeyChange(key, bytes(VALUE_BYTES_MAXIMUM), most, most, most, most)
    answer = WatchPage(most, Loss.NONE, most, Place(most, most, key), encode_page([change]))
    assert len(encode_message(answer)) <= MESSAGE_BYTES_MAXIMUM
