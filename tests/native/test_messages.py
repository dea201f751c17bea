"""The native module decodes and encodes messages as the Python code does."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from raftudp import limits
from raftudp.core.store.commands import Outcome
from raftudp.errors import DecodeError
from raftudp.formats.encoding import cbor
from raftudp.formats.wire import client_messages as w
from raftudp.formats.wire import codec
from raftudp.formats.wire.envelope import Kind
from raftudp.formats.wire.native_codec import CODEC
from tests.native.message_cases import COMMON, FAMILIES, PROCESS, check

pytestmark = pytest.mark.skipif(CODEC is None, reason="the native module is not active")


@pytest.fixture(autouse=True, scope="module")
def python_code() -> Iterator[None]:
    """The functions of `codec` are the reference, so they must not use the module."""
    with pytest.MonkeyPatch.context() as patched:
        patched.setattr(codec, "CODEC", None)
        yield


@pytest.mark.parametrize(("kind", "message"), COMMON)
def test_common_messages_are_decoded(kind: Kind, message: Any) -> None:
    """The native module handles each common message itself."""
    assert check(kind, FAMILIES[kind][0](message))


@pytest.mark.parametrize("kind", Kind)
@given(data=st.data())
def test_each_message_is_encoded_and_decoded_in_the_same_way(kind: Kind, data: st.DataObject):
    """Any valid message has the same bytes, and is decoded to the same value or left to Python."""
    assert CODEC is not None
    encode, _, messages = FAMILIES[kind]
    message = data.draw(messages)
    encoded = encode(message)
    assert CODEC.encode(message) in (None, encoded)
    check(kind, encoded)


@pytest.mark.parametrize(("kind", "message"), COMMON)
@given(data=st.data())
def test_damaged_messages_are_decoded_in_the_same_way(
    kind: Kind, message: Any, data: st.DataObject
):
    """What the native module accepts, the Python code accepts with the same result."""
    damaged = bytearray(FAMILIES[kind][0](message))
    for _ in range(data.draw(st.integers(1, 3))):
        position = data.draw(st.integers(0, len(damaged) - 1))
        replacement = data.draw(st.binary(max_size=9))
        damaged[position : position + data.draw(st.integers(0, 9))] = replacement or b"\x00"
    check(kind, bytes(damaged))


@pytest.mark.parametrize("kind", Kind)
@given(body=st.binary(max_size=60))
@example(body=b"")
def test_random_bytes_are_decoded_in_the_same_way(kind: Kind, body: bytes):
    """No bytes make the native module accept what the Python code rejects."""
    check(kind, body)


def range_page(total: int, keys: list[bytes], records: list[bytes], start: bytes = b"") -> object:
    return 86, 1, 0, 7, 9, start, (total, tuple(keys), tuple(records)), False, True


KEYS = limits.LIST_ITEMS_MAXIMUM
KEY = limits.KEY_BYTES_MAXIMUM
VALUE = limits.VALUE_BYTES_MAXIMUM
PIECES = limits.ENTRY_PIECES_MAXIMUM
RUNS = limits.ENTRY_RUNS_MAXIMUM
BITS_BYTES = -(-limits.PARTS_MAXIMUM // 8)
TRANSFERS = limits.TRANSFERS_PER_ACKNOWLEDGEMENT_MAXIMUM


@pytest.mark.parametrize(
    ("kind", "is_valid", "message"),
    [
        (Kind.REQUEST, True, (21, PROCESS, 1, (b"",) * limits.COMMANDS_PER_REQUEST_MAXIMUM)),
        (Kind.REQUEST, False, (21, PROCESS, 1, (b"",) * (limits.COMMANDS_PER_REQUEST_MAXIMUM + 1))),
        (Kind.REQUEST, True, (22, False, ((1, bytes(limits.KEY_BYTES_MAXIMUM)),))),
        (Kind.REQUEST, False, (22, False, ((1, bytes(limits.KEY_BYTES_MAXIMUM + 1)),))),
        (Kind.REQUEST, True, (21, PROCESS, limits.INTEGER_MAXIMUM, ())),
        (Kind.REQUEST, False, (21, PROCESS, limits.INTEGER_MAXIMUM + 1, ())),
        (Kind.ANSWER, True, (41, PROCESS, ((1, len(Outcome) - 1, 1),))),
        (Kind.ANSWER, False, (41, PROCESS, ((1, len(Outcome), 1),))),
        (Kind.ANSWER, True, (43, 1, ((1, bytes(limits.VALUE_BYTES_MAXIMUM), 1),))),
        (Kind.ANSWER, False, (43, 1, ((1, bytes(limits.VALUE_BYTES_MAXIMUM + 1), 1),))),
        (Kind.ANSWER, True, (30, 1, 0, limits.PARTS_MAXIMUM, limits.MESSAGE_BYTES_MAXIMUM, b"")),
        (Kind.ANSWER, False, (30, 1, 0, limits.PARTS_MAXIMUM + 1, 1, b"")),
        (Kind.ANSWER, False, (30, 1, 0, 1, limits.MESSAGE_BYTES_MAXIMUM + 1, b"")),
        (Kind.ANSWER, False, (30, 1, 0, 1, 1, bytes(limits.DATAGRAM_BYTES_MAXIMUM + 1))),
        (Kind.ANSWER, False, (30, 1, 0, 1, 0, b"")),
        (Kind.ANSWER, False, (30, 1, 1, 1, 1, b"")),
        (Kind.ANSWER, True, range_page(KEYS, [b""] * KEYS, [bytes(8)] * KEYS)),
        (Kind.ANSWER, False, range_page(KEYS + 1, [b""] * (KEYS + 1), [bytes(8)] * (KEYS + 1))),
        (Kind.ANSWER, True, range_page(1, [bytes(KEY)], [bytes(40 + VALUE)], bytes(KEY + 1))),
        (Kind.ANSWER, False, range_page(1, [bytes(KEY + 1)], [bytes(8)])),
        (Kind.ANSWER, False, range_page(1, [b""], [bytes(41 + VALUE)])),
        (Kind.ANSWER, False, range_page(1, [b""], [bytes(8)], bytes(KEY + 2))),
        (Kind.ANSWER, False, range_page(1, [b""], [bytes(7)])),
        (Kind.ANSWER, False, range_page(1, [b""], [b"\x40" + bytes(38)])),
        (Kind.ANSWER, False, range_page(0, [b""], [bytes(8)])),
        (Kind.ANSWER, False, range_page(1, [b""], [])),
        (Kind.SERVER, True, (1, 5, 1, 9, 4, 8, ((4, 1, bytes(limits.COMMAND_BYTES_MAXIMUM)),))),
        (
            Kind.SERVER,
            False,
            (1, 5, 1, 9, 4, 8, ((4, 1, bytes(limits.COMMAND_BYTES_MAXIMUM + 1)),)),
        ),
        (Kind.SERVER, True, (91, 5, 1, 9, 4, 8, 4, 7, 4, 1, b"end")),
        (Kind.SERVER, False, (91, 5, 1, 9, 4, 8, 3, 7, 4, 1, b"end")),
        (Kind.SERVER, False, (91, 5, 1, 9, 4, 8, 6, 7, 4, 1, b"end")),
        (Kind.SERVER, False, (91, 5, 1, 9, 4, 8, 4, 7, 4, 0, b"end")),
        (Kind.SERVER, False, (91, 5, 1, 9, 4, 8, 4, 8, 4, 2, b"")),
        (Kind.SERVER, False, (91, 5, 1, 9, 4, 8, 4, 0, 0, 0, b"")),
        (Kind.SERVER, False, (91, 5, 1, 9, 4, 8, 4, 4, 4, 2**62, b"data")),
        (Kind.SERVER, False, (91, 5, 1, limits.INTEGER_MAXIMUM, 4, 8, 4, 7, 4, 1, b"end")),
        (Kind.SERVER, True, (91, 5, 1, 9, 4, 8, 4, PIECES, 1, PIECES - 1, b"x")),
        (Kind.SERVER, False, (91, 5, 1, 9, 4, 8, 4, PIECES + 1, 1, 0, b"x")),
        (Kind.SERVER, True, (92, 5, 1, 9, 4, (*range(2 * RUNS - 1), PIECES))),
        (Kind.SERVER, False, (92, 5, 1, 9, 4, tuple(range(2 * RUNS + 2)))),
        (Kind.SERVER, False, (92, 5, 1, 9, 4, (0, PIECES + 1))),
        (Kind.SERVER, False, (92, 5, 1, 9, 4, (0, 1, 1, 2))),
        (Kind.SERVER, False, (92, 5, 1, 9, 4, (0,))),
        (Kind.SERVER, False, (92, 5, 1, 9, 0, ())),
        (Kind.ANSWER, True, (60, ((1, bytes(BITS_BYTES)),) * TRANSFERS)),
        (Kind.ANSWER, False, (60, ((1, bytes(BITS_BYTES + 1)),))),
        (Kind.ANSWER, False, (60, ((1, b""),) * (TRANSFERS + 1))),
        (Kind.SERVER, False, (1, 5, 1, 9, 4, 8, ((3, 1, b""),))),
        (Kind.SERVER, False, (1, 5, 1, 9, 4, 8, ((6, 1, b""),))),
        (Kind.SERVER, False, (1, 5, 1, limits.INTEGER_MAXIMUM, 4, 8, ((5, 1, b""),))),
    ],
)
def test_limits_are_the_same(kind: Kind, is_valid: bool, message: object) -> None:
    """A message at a limit is decoded. One past it is left to the Python code, which rejects it."""
    data = cbor.encode(message)
    assert check(kind, data) == is_valid
    if not is_valid:
        with pytest.raises(DecodeError):
            FAMILIES[kind][1](data)


def test_a_value_that_only_python_encodes_is_left_to_it() -> None:
    """Negative and large numbers, floats and other objects are not encoded wrongly."""
    assert CODEC is not None
    for value in (-1, 2**63, 1.5, [1], {1: 2}, "\ud800"):
        assert CODEC.encode(w.Hello(value)) is None
    assert CODEC.encode(w.Hello(2**63 - 1)) == cbor.encode((20, 2**63 - 1))
    assert CODEC.encode((1, 2)) is None
