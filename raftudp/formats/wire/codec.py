"""Encodes and decodes all messages. Each is a CBOR array of its type code and its fields.

Encoding is one call of cbor2, because NamedTuples are tuples. Decoding checks the number, types and
ranges of the fields: any bytes give a valid message or a `DecodeError`. If the native module is
active, it encodes and decodes the most frequent messages.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TypeVar, cast

from raftudp.core.consensus.messages import Message
from raftudp.errors import DecodeError, EncodeError
from raftudp.formats.encoding import cbor
from raftudp.formats.encoding.fields import integer
from raftudp.formats.wire.admin_decoders import fields_of
from raftudp.formats.wire.all_decoders import ANSWERS, CODES, MESSAGES, REQUESTS, TABLES
from raftudp.formats.wire.client_messages import Answer, Request, UnknownRequest
from raftudp.formats.wire.envelope import Kind
from raftudp.formats.wire.field_checks import DecoderRow
from raftudp.formats.wire.native_codec import CODEC, GROWN

T = TypeVar("T")


def encode_message(message: Message) -> bytes:
    """Encode a message between servers."""
    encoded = None if CODEC is None else CODEC.encode(message)
    return encoded or cbor.encode((code_of(type(message)), *message))


def decode_message(data: bytes) -> Message:
    """Decode a message between servers, or raise `DecodeError`."""
    return _decode(Kind.SERVER, data, MESSAGES)


def encode_request(request: Request) -> bytes:
    """Encode a client's request."""
    encoded = None if CODEC is None else CODEC.encode(request)
    return encoded or cbor.encode((code_of(type(request)), *fields_of(request)))


def decode_request(data: bytes) -> Request:
    """Decode a client's request, or raise `DecodeError`."""
    return _decode(Kind.REQUEST, data, REQUESTS)


def encode_answer(answer: Answer) -> bytes:
    """Encode a replica's answer."""
    encoded = None if CODEC is None else CODEC.encode(answer)
    if encoded is not None:
        return encoded
    # Clients up to version 0.6.0 accept no further field. For them it is empty, and is left out.
    fields: tuple[object, ...] = answer
    if type(answer) in GROWN:
        required = len(answer) - len(answer._field_defaults)
        while len(fields) > required and not fields[-1]:
            fields = fields[:-1]
    return cbor.encode((code_of(type(answer)), *fields))


def decode_answer(data: bytes) -> Answer:
    """Decode a replica's answer, or raise `DecodeError`."""
    return _decode(Kind.ANSWER, data, ANSWERS)


def decode_body(kind: Kind, data: bytes) -> object:
    """Decode the body of a datagram. None if it is not valid."""
    try:
        return _decode(kind, data, TABLES[kind])
    except DecodeError:
        return None


def code_of(message_class: type) -> int:
    """The type code of a class of messages."""
    if message_class not in CODES:
        raise EncodeError(f"{message_class.__name__} has no type code")
    return CODES[message_class]


def _decode(kind: Kind, data: bytes, table: Mapping[int, DecoderRow[T]]) -> T:
    decoded: T | None = None if CODEC is None else CODEC.decode(kind, data)
    if decoded is not None:
        return decoded
    value = cbor.decode(data)
    if type(value) is not tuple or not value or type(value[0]) is not int:
        raise DecodeError("not an array with a message type")
    if value[0] not in table:
        if kind is Kind.REQUEST and len(value) > 1 and value[0] not in CODES.values():
            return cast("T", UnknownRequest(integer(value[1])))
        raise DecodeError("unknown message type")
    _, decode = table[value[0]]
    return decode(value[1:])
