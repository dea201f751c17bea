"""Encodes a response as a list of byte strings, in protobuf or JSON, without first building one
message object that holds all its keys.

The *elements* of a field, such as its keys, are encoded one after the other and never joined into
one buffer.
"""

from typing import Final, NamedTuple, Protocol

import msgspec

from raftudp.core.store.keys.records import KeyValueFields, fields_in
from raftudp.gateways.etcd.protocol.json_messages import compact_json, fields_of
from raftudp.gateways.etcd.protocol.messages import Proto
from raftudp.gateways.etcd.protocol.streams import Encoded, JsonParts, Response

type Parts = list[bytes]
_LENGTH_DELIMITED: Final = 2
_SEPARATOR: Final = b","


class Field(NamedTuple):
    """A field of a response."""

    kind: Proto
    """The protobuf message class that has the field."""
    name: str
    number: int
    is_repeated: bool


def field_of(kind: Proto, name: str, *, is_repeated: bool = True) -> Field:
    """Look up the field `name` in the protobuf message class `kind`."""
    return Field(kind, name, kind.DESCRIPTOR.fields_by_name[name].number, is_repeated)


def fill_item(message: Proto, item: KeyValueFields) -> None:
    """Copy `item` into the empty protobuf `KeyValue` message `message`."""
    key, value, created, modified, version, lease = item
    message.key = key
    message.value = value
    message.create_revision = created
    message.mod_revision = modified
    message.version = version
    if lease:
        message.lease = lease


class JsonItem(msgspec.Struct, omit_defaults=True, gc=False):
    """A `KeyValue` in protobuf's JSON form. msgspec encodes the bytes in base64."""

    key: bytes
    create_revision: str | None = None
    mod_revision: str | None = None
    version: str | None = None
    value: bytes | None = None
    lease: str | None = None


def json_item(item: KeyValueFields) -> JsonItem:
    """Convert `item` for JSON, in which numbers are strings and empty fields are left out."""
    key, value, created, modified, version, lease = item
    return JsonItem(
        key,
        f"{created}" if created else None,
        f"{modified}" if modified else None,
        f"{version}" if version else None,
        value or None,
        f"{lease}" if lease else None,
    )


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
        message = field.kind()
        target = getattr(message, field.name)
        add = target.add if field.is_repeated else lambda: target
        for item in map(fields_in, keys, records, strict=True):
            fill_item(add(), item)
        return self.elements(field, message)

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
        items = list(map(json_item, map(fields_in, keys, records, strict=True)))
        if not items:
            return b""

        array = memoryview(msgspec.json.encode(items))
        return _SEPARATOR + array[1:-1]

    def elements(self, field: Field, message: Proto) -> bytes:
        array = compact_json(fields_of(message)[field.name])
        return _SEPARATOR + array[1:-1].encode()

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


PROTOBUF: Final[Format] = _Protobuf()
JSON: Final[Format] = _Json()
