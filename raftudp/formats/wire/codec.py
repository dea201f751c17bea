"""Encodes and decodes all messages. Each is a CBOR array of its type code and its fields.

Encoding is one call of cbor2, because NamedTuples are tuples. Decoding checks the number, types and
ranges of the fields: any bytes give a valid message or a `DecodeError`. If the native module is
active, its `CODEC` encodes and decodes the most frequent messages. It returns None for all others,
which the Python code then handles.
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
from raftudp.formats.wire.native_codec import CODEC

T = TypeVar("T")


def encode_message(message: Message) -> bytes:
    """Encode a message between servers."""
    if CODEC is not None and (encoded := CODEC.encode(message)):
        return encoded

    code = code_of(type(message))
    return cbor.encode((code, *message))


def decode_message(data: bytes) -> Message:
    """Decode a message between servers, or raise `DecodeError`."""
    return _decode(Kind.SERVER, data, MESSAGES)


def encode_request(request: Request) -> bytes:
    """Encode a client's request."""
    if CODEC is not None and (encoded := CODEC.encode(request)):
        return encoded

    code = code_of(type(request))
    return cbor.encode((code, *fields_of(request)))


def decode_request(data: bytes) -> Request:
    """Decode a client's request, or raise `DecodeError`."""
    return _decode(Kind.REQUEST, data, REQUESTS)


def encode_answer(answer: Answer) -> bytes:
    """Encode a replica's answer."""
    if CODEC is not None and (encoded := CODEC.encode(answer)):
        return encoded

    code = code_of(type(answer))
    return cbor.encode((code, *answer))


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
    if CODEC is not None:
        decoded: T | None = CODEC.decode(kind, data)
        if decoded is not None:
            return decoded

    value = cbor.decode(data)
    if type(value) is not tuple or not value or type(value[0]) is not int:
        raise DecodeError("not an array with a message type")
    code = value[0]
    fields = value[1:]

    if code in table:
        _, decode = table[code]
        return decode(fields)

    # A client of a later version may send a new type of request. Its first field is the request's
    # number, with which the replica can refuse it.
    if kind is Kind.REQUEST and fields and code not in CODES.values():
        return cast("T", UnknownRequest(request=integer(fields[0])))
    raise DecodeError("unknown message type")
