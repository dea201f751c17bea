"""The checks of a message's fields: exact types, limits, defaults and further fields."""

from typing import NamedTuple

import cbor2
import pytest

from raftudp import limits
from raftudp.core.store.commands import Outcome
from raftudp.errors import DecodeError
from raftudp.formats.encoding import cbor
from raftudp.formats.encoding import field_checks as checks
from raftudp.formats.encoding.fields import name
from raftudp.formats.wire.envelope import Kind
from tests.formats.wire.checked_decoding import is_exactly
from tests.formats.wire.one_at_a_time import DECODERS

ID = b"i" * 16
pytestmark = pytest.mark.every_python


class Inner(NamedTuple):
    number: int
    is_set: bool = False


class Outer(NamedTuple):
    key: bytes
    outcome: Outcome
    inners: tuple[Inner, ...]
    server: str = ""
    extra: Inner | None = None
    last: Inner = Inner(7)


INNER = checks.record(Inner, is_set=checks.BOOLEAN)
_, decode_outer = checks.row(
    Outer,
    key=checks.bytes_up_to(3),
    outcome=checks.Form(Outcome),
    inners=checks.array_of(INNER, 2),
    server=name,
    extra=checks.or_none(INNER),
    last=INNER,
)
FIELDS = (b"key", 0, ((1, True),), "ss-0", (2, True), (3, True))
WHOLE = Outer(b"key", Outcome(0), (Inner(1, True),), "ss-0", Inner(2, True), Inner(3, True))


@pytest.mark.parametrize("count", [3, 4, 5, 6])
def test_missing_fields_get_their_defaults(count: int) -> None:
    """A default need not pass its field's check."""
    decoded = decode_outer(FIELDS[:count])
    assert decoded == Outer(*WHOLE[:count])
    assert is_exactly(decoded, Outer)


@pytest.mark.parametrize("count", [0, 1, 2])
def test_a_field_without_a_default_is_required(count: int) -> None:
    with pytest.raises(DecodeError):
        decode_outer(FIELDS[:count])


def test_a_complete_row_requires_all_fields() -> None:
    _, decode = checks.complete_row(Inner, is_set=checks.BOOLEAN)
    assert decode((1, True)) == Inner(1, True)
    with pytest.raises(DecodeError):
        decode((1,))


def test_further_fields_are_ignored_at_each_level() -> None:
    fields = (b"key", 0, ((1, True, "more"),), "ss-0", (2, True, ()), (3, True, 1.5), None, b"")
    assert decode_outer(fields) == WHOLE


@pytest.mark.parametrize(
    ("place", "wrong"),
    [
        *((0, wrong) for wrong in ("a2V5", "", b"four", (1,), 1, None)),
        *((1, wrong) for wrong in (False, 0.0, "0", "DONE", -1, len(Outcome), None)),
        *((2, wrong) for wrong in (b"", "", None, (1,), ((),), ((1,),) * 3, (b"\1",))),
        *((2, ((wrong,),)) for wrong in (True, 1.0, "1", -1, 2**63, cbor2.CBORSimpleValue(1))),
        *((2, ((1, wrong),)) for wrong in (0, 1, "true", None)),
        *((3, wrong) for wrong in (b"ss-0", "\n", None)),
        *((4, wrong) for wrong in (0, (), cbor2.undefined)),
        (5, None),
    ],
)
def test_a_value_is_never_converted_to_another_type(place: int, wrong: object) -> None:
    """For example, a text is not read as bytes in base64."""
    with pytest.raises(DecodeError):
        decode_outer((*FIELDS[:place], wrong, *FIELDS[place + 1 :]))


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
        (Kind.REQUEST, True, (21, ID, 1, (b"",) * limits.COMMANDS_PER_REQUEST_MAXIMUM)),
        (Kind.REQUEST, False, (21, ID, 1, (b"",) * (limits.COMMANDS_PER_REQUEST_MAXIMUM + 1))),
        (Kind.REQUEST, True, (22, False, ((1, bytes(limits.KEY_BYTES_MAXIMUM)),))),
        (Kind.REQUEST, False, (22, False, ((1, bytes(limits.KEY_BYTES_MAXIMUM + 1)),))),
        (Kind.REQUEST, True, (21, ID, limits.INTEGER_MAXIMUM, ())),
        (Kind.REQUEST, False, (21, ID, limits.INTEGER_MAXIMUM + 1, ())),
        (Kind.ANSWER, True, (41, ID, ((1, len(Outcome) - 1, 1),))),
        (Kind.ANSWER, False, (41, ID, ((1, len(Outcome), 1),))),
        (Kind.ANSWER, True, (43, 1, ((1, bytes(limits.VALUE_BYTES_MAXIMUM), 1),), None)),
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
def test_a_message_is_valid_up_to_its_limits(kind: Kind, is_valid: bool, message: tuple) -> None:
    data = cbor.encode(message)
    if is_valid:
        decoded = DECODERS[kind](data)
        assert is_exactly(decoded, type(decoded))
        assert decoded == message[1:]
    else:
        with pytest.raises(DecodeError):
            DECODERS[kind](data)
