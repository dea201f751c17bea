"""Encodes a response as a list of byte strings, in protobuf or JSON, without first building one
message object that holds all its keys.

The *elements* of a field, such as its keys, are encoded one after the other and never joined into
one buffer.
"""

from __future__ import annotations

from binascii import b2a_base64
from typing import Final, NamedTuple, Protocol, TypeAlias

from raftudp.core.store.keys.records import KeyValue, key_value_of
from raftudp.gateways.etcd.protocol.json_messages import compact_json, fields_of
from raftudp.gateways.etcd.protocol.messages import Proto, pb
from raftudp.gateways.etcd.protocol.streams import Encoded, JsonParts, Response

Parts: TypeAlias = list[bytes]
_LENGTH_DELIMITED: Final = 2
_SEPARATOR: Final = b","


class Field(NamedTuple):
    """A field of a response."""

    name: str
    number: int
    is_repeated: bool


def field_of(kind: Proto, name: str, *, is_repeated: bool = True) -> Field:
    """Look up the field `name` in the protobuf message class `kind`."""
    return Field(name, kind.DESCRIPTOR.fields_by_name[name].number, is_repeated)


def fill_item(message: Proto, item: KeyValue) -> None:
    """Copy `item` into the protobuf `KeyValue` message `message`."""
    message.key = item.key
    message.value = item.value
    message.create_revision = item.create_revision
    message.mod_revision = item.mod_revision
    message.version = item.version
    message.lease = item.lease


class Format(Protocol):
    """The interface for encoding a response as a list of byte strings (`Parts`), in protobuf or
    JSON. Methods may modify a list that is passed to them.
    """

    def items(self, field: Field, keys: tuple[bytes, ...], records: tuple[bytes, ...], /) -> bytes:
        """Encode keys and their records as the KeyValue elements of the repeated field `field`."""

    def elements(self, field: Field, message: Proto, /) -> bytes:
        """Encode the elements of the repeated field `field`, the only field set in `message`."""

    def nested(self, field: Field, message: Parts, /) -> Parts:
        """Wrap an encoded message so that it becomes an element of `field`."""

    def whole(self, message: Proto, field: Field, elements: Parts, /) -> Parts:
        """Encode `message`, and add the encoded `elements` as `field`, which must be
        unset in it.
        """

    def response(self, kind: Proto, message: Parts, /) -> Response:
        """Wrap an encoded message of the class `kind` as a response that a call can send."""


def encode_key_values(number: int, keys: tuple[bytes, ...], records: tuple[bytes, ...]) -> bytes:
    """Encode keys and their records as protobuf KeyValue messages in the field `number`."""
    parts: Parts = []
    message = pb.KeyValue()
    for item in map(key_value_of, keys, records):
        fill_item(message, item)
        encoded = message.SerializeToString()
        parts += _head(number, len(encoded)), encoded
    return b"".join(parts)


def _head(number: int, size_bytes: int) -> bytes:
    """Encode the protobuf tag and length that precede a nested message. The field's `number` must
    be at most 15.
    """
    head = [number << 3 | _LENGTH_DELIMITED]
    while size_bytes > 0x7F:
        head.append(size_bytes & 0x7F | 0x80)
        size_bytes >>= 7
    return bytes((*head, size_bytes))


class _Protobuf(Format):
    # Fields may come in any order.

    def items(self, field: Field, keys: tuple[bytes, ...], records: tuple[bytes, ...]) -> bytes:
        return encode_key_values(field.number, keys, records)

    def elements(self, _field: Field, message: Proto, /) -> bytes:
        encoded: bytes = message.SerializeToString()
        return encoded

    def nested(self, field: Field, message: Parts) -> Parts:
        return [_head(field.number, sum(map(len, message))), *message]

    def whole(self, message: Proto, _field: Field, elements: Parts, /) -> Parts:
        return [message.SerializeToString(), *elements]

    def response(self, kind: Proto, message: Parts) -> Encoded:
        return Encoded(kind, message)


class _Json(Format):
    """Encodes answers as JSON, with the same fields as protobuf's own JSON encoder. Each encoded
    element of a field begins with a comma, which `whole` removes from the first element.
    """

    def items(self, _field: Field, keys: tuple[bytes, ...], records: tuple[bytes, ...], /) -> bytes:
        return b"".join(map(_item_in_json, map(key_value_of, keys, records)))

    def elements(self, field: Field, message: Proto) -> bytes:
        return _SEPARATOR + compact_json(fields_of(message)[field.name])[1:-1].encode()

    def nested(self, _field: Field, message: Parts, /) -> Parts:
        return [_SEPARATOR, *message]

    def whole(self, message: Proto, field: Field, elements: Parts) -> Parts:
        fields = fields_of(message)
        if not elements:
            return [compact_json(fields).encode()]

        before = ""
        after = ""
        for name, value in fields.items():
            if message.DESCRIPTOR.fields_by_name[name].number < field.number:
                before += f'"{name}":{compact_json(value)},'
            else:
                after += f',"{name}":{compact_json(value)}'

        opening, closing = ("[", "]") if field.is_repeated else ("", "")
        elements[0] = elements[0].removeprefix(_SEPARATOR)
        start = f'{{{before}"{field.name}":{opening}'
        end = f"{closing}{after}}}"
        return [start.encode(), *elements, end.encode()]

    def response(self, _kind: Proto, message: Parts, /) -> JsonParts:
        return JsonParts(message)


def _item_in_json(item: KeyValue) -> bytes:
    key, value, created, modified, version, lease = item
    return b',{"key":"%b"%b%b%b%b%b}' % (
        b2a_base64(key, newline=False),
        b',"create_revision":"%d"' % created if created else b"",
        b',"mod_revision":"%d"' % modified if modified else b"",
        b',"version":"%d"' % version if version else b"",
        b',"value":"%b"' % b2a_base64(value, newline=False) if value else b"",
        b',"lease":"%d"' % lease if lease else b"",
    )


PROTOBUF: Final[Format] = _Protobuf()
JSON: Final[Format] = _Json()
