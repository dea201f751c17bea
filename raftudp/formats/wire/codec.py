"""Encodes and decodes all messages. Each is a CBOR array of its type code and its fields.

Encoding is one call of cbor2, because NamedTuples are tuples. The pieces of a run share that call.
Decoding checks the number, types and ranges of the fields: any bytes give a valid message or a
`DecodeError`.
"""

from collections.abc import Mapping
from typing import Any, Final, cast

from raftudp.core.congestion.runs import Run
from raftudp.core.consensus.messages import Message
from raftudp.core.consensus.replication_messages import AppendEntries
from raftudp.errors import DecodeError, EncodeError
from raftudp.formats.encoding import cbor
from raftudp.formats.encoding.field_checks import DecoderRow
from raftudp.formats.encoding.fields import integer
from raftudp.formats.wire.admin_decoders import action_fields
from raftudp.formats.wire.admin_messages import Admin
from raftudp.formats.wire.all_decoders import ANSWERS, CODES, MESSAGES, NUMBER_AT, REQUESTS
from raftudp.formats.wire.client_messages import (
    Answer,
    CalledBatch,
    ConfirmedRead,
    EventsAnswer,
    PartsArrived,
    Read,
    ReadAnswer,
    Request,
    UnknownRequest,
    WriteAnswer,
)

_RECORDS_AT: Final[dict[type, int]] = {
    AppendEntries: -1,
    Read: -1,
    WriteAnswer: -1,
    ReadAnswer: -2,
    CalledBatch: -1,
    EventsAnswer: -1,
    PartsArrived: -1,
}
"""The frequent messages that have an array of named tuples, with that field's place from the end.
They become plain tuples, because cbor2 tests each named tuple against several abstract classes.
"""


def encode_message(message: Message | Request | Answer) -> bytes:
    """Encode a message between servers, a client's request or a replica's answer."""
    kind = type(message)
    if kind not in CODES:
        raise EncodeError(f"{kind.__name__} has no type code")

    fields: list[Any] = [CODES[kind], *message]
    if kind in _RECORDS_AT:
        place = _RECORDS_AT[kind]
        fields[place] = list(map(tuple, fields[place]))
    elif type(message) is Admin:
        fields[-1] = action_fields(message.action)
    elif type(message) is ConfirmedRead:
        fields[-1] = [CODES[type(message.read)], *message.read]
    return cbor.encode(fields)


def encode_pieces(content: Message | Request | Answer | Run) -> list[bytes]:
    """Encode the body of each datagram of a run, or the only one of a message."""
    if not isinstance(content, Run):
        return [encode_message(content)]

    message, piece_bytes = content
    kind = type(message)
    number = message.number
    data = message.data

    # The pieces share the fields before and after the number, so these are encoded once.
    empty = cbor.encode((CODES[kind], *message[:-1], b""))
    fields_after = message[NUMBER_AT[kind] + 1 : -1]
    after = b"".join(map(cbor.encode_integer, fields_after))
    from_number_on = cbor.encode_integer(number) + after + cbor.byte_string_head(0)
    before = empty.removesuffix(from_number_on)

    bodies = []
    head = cbor.byte_string_head(piece_bytes)
    for at in range(0, len(data), piece_bytes):
        piece = data[at : at + piece_bytes]
        if len(piece) < piece_bytes:
            head = cbor.byte_string_head(len(piece))
        encoded_number = cbor.encode_integer(number)
        bodies.append(before + encoded_number + after + head + piece)
        number += 1
    return bodies


def decode_message(data: bytes) -> Message:
    """Decode a message between servers, or raise `DecodeError`."""
    return message_from(cbor.decode(data), MESSAGES)


def decode_request(data: bytes) -> Request:
    """Decode a client's request, or raise `DecodeError`."""
    return message_from(cbor.decode(data), REQUESTS)


def decode_answer(data: bytes) -> Answer:
    """Decode a replica's answer, or raise `DecodeError`."""
    return message_from(cbor.decode(data), ANSWERS)


def message_from[T](value: object, table: Mapping[int, DecoderRow[T]]) -> T:
    """Check a decoded array as one of the messages in `table`, or raise `DecodeError`."""
    if type(value) is not tuple or not value or type(value[0]) is not int:
        raise DecodeError("not an array with a message type")
    code = value[0]

    if code in table:
        _, decode = table[code]
        return decode(value[1:])

    # A client of a later version may send a new type of request. Its first field is the request's
    # number, with which the replica can refuse it.
    if table is REQUESTS and len(value) > 1 and code not in CODES.values():
        return cast("T", UnknownRequest(request=integer(value[1])))
    raise DecodeError("unknown message type")
