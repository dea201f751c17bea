"""The changes that watches receive, as bytes."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from raftudp.core.store.keys.changes import KeyChange
from raftudp.errors import DecodeError
from raftudp.formats.encoding import cbor
from raftudp.formats.encoding.changes import decode_page, encode_page
from raftudp.formats.wire.codec import encode_answer
from raftudp.formats.wire.compat.messages import WatchAnswer
from raftudp.limits import (
    COMMAND_BYTES_MAXIMUM,
    INTEGER_MAXIMUM,
    KEY_BYTES_MAXIMUM,
    MESSAGE_BYTES_MAXIMUM,
    VALUE_BYTES_MAXIMUM,
)
from raftudp.server.replica.compat.changes import decode_changes, encode_changes

TRANSACTION_KEYS = 4_096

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
    """Deletions, empty values and several changes with one revision too. The released form has no
    numbers of keys.
    """
    assert decode_page(encode_page(some), 0, 9) == tuple(some)
    plain = tuple(KeyChange(*change[:3]) for change in some)
    assert decode_changes(encode_changes(some), 0, 9) == plain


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


@pytest.mark.parametrize(
    "value",
    [
        7,
        (7,),
        ((),) * 6,
        ((),),
        ((5,),),
        ((5, b"k"),),
        ((5, b"k", b"v", b"l"),),
        ((5, "k", b"v"),),
        ((5, b"k", 1),),
        ((2, b"k", b"v"),),
        ((10, b"k", b"v"),),
        ((5, b"k", b"v"), (5, b"l", b"v")),
        ((6, b"k", b"v"), (5, b"l", b"v")),
    ],
)
def test_what_is_not_new_and_in_order_is_refused(value: object) -> None:
    """A watch never sees a change that it had, or that is out of order."""
    with pytest.raises(DecodeError):
        decode_changes(cbor.encode(value), 2, 9)
    with pytest.raises(DecodeError):
        decode_page(cbor.encode(value), 2, 9)


def test_the_changes_of_the_largest_command_fit_a_message() -> None:
    """They are never separated, so they may be as large as a command."""
    key_bytes = COMMAND_BYTES_MAXIMUM // TRANSACTION_KEYS - 3
    many = [KeyChange(bytes(key_bytes), None, INTEGER_MAXIMUM)] * TRANSACTION_KEYS
    two = [KeyChange(bytes(KEY_BYTES_MAXIMUM // 2), bytes(VALUE_BYTES_MAXIMUM), 5)] * 2
    for some in (many, two):
        answer = WatchAnswer(INTEGER_MAXIMUM, 0, INTEGER_MAXIMUM, True, encode_changes(some))
        assert len(encode_answer(answer)) <= MESSAGE_BYTES_MAXIMUM
