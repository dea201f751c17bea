"""Converts between messages and protobuf's JSON form, as etcd's own JSON API does.

protobuf's own converter for Python is slow, and it guesses: it skips characters that are not
base64, takes `true` or 1.5 for an enum, rounds large numbers, and keeps the last of two values.
"""

import json
import re
from binascii import a2b_base64, b2a_base64
from collections.abc import Callable, Iterable
from decimal import Decimal
from functools import cache, partial
from typing import Any, Final, NamedTuple, NoReturn

from google.protobuf.descriptor import Descriptor, FieldDescriptor

from raftudp.gateways.etcd.protocol.messages import Proto

DEPTH_MAXIMUM: Final = 100
"""Maximum nesting depth of messages, as in protobuf's binary form."""
_ENUM_NUMBERS: Final = range(-(2**31), 2**31)
_NUMBER: Final = re.compile(r"-?(0|[1-9][0-9]*)(\.[0-9]+)?([eE][+-]?[0-9]+)?")
_FROM_URL_ALPHABET: Final = str.maketrans("-_+/", "+/!!")


def _refuse_constant(name: str) -> NoReturn:
    raise ValueError(f"{name} is not JSON")


def _decimal(text: str) -> Decimal:
    try:
        return Decimal(text)
    except ArithmeticError:
        raise ValueError("a number is too large") from None


compact_json: Final = json.JSONEncoder(separators=(",", ":")).encode
"""Writes JSON without spaces, as etcd does, because scripts search its answers as text."""
DECODER: Final = json.JSONDecoder(
    object_pairs_hook=tuple, parse_float=_decimal, parse_constant=_refuse_constant
)
"""A JSON decoder that loses nothing: an object is a tuple of pairs, and no number is rounded."""


def message_from(decoded: object, kind: Proto) -> Proto:
    """Build a protobuf message of the class `kind` from JSON that `DECODER` has decoded. Raises
    ValueError if the JSON does not fit that class.

    Unknown fields and unknown names in enums are ignored, because newer clients may send them.
    """
    return kind(**_arguments(decoded, kind.DESCRIPTOR, 1))


class _Field(NamedTuple):
    name: str
    is_repeated: bool
    is_choice: bool
    kind: Any
    """The descriptor of the field's message type, or for a scalar field, the function that converts
    its JSON value.
    """


def _arguments(pairs: object, kind: Descriptor, depth: int) -> dict[str, Any]:
    if not isinstance(pairs, tuple):
        raise ValueError(f"a {kind.name} must be a JSON object")  # noqa: TRY004  # it is input
    if depth > DEPTH_MAXIMUM:
        raise ValueError(f"objects are nested more than {DEPTH_MAXIMUM} deep")

    fields = _fields_by_name(kind)
    choice = None
    arguments: dict[str, Any] = {}
    for name, value in pairs:
        if (field := fields.get(name)) is None:
            continue
        if field.name in arguments:
            raise ValueError(f"`{name}` is given twice")
        if value is None:
            arguments[field.name] = None
            continue

        if field.is_choice:
            if choice is not None:
                raise ValueError(f"give only one of `{choice}` and `{name}`")
            choice = name

        if not field.is_repeated:
            arguments[field.name] = _value(value, field, depth)
        elif isinstance(value, list):
            values = [_value(each, field, depth) for each in value]
            arguments[field.name] = [each for each in values if each is not None]
        else:
            raise ValueError(f"`{name}` must be a list")
    return arguments


def _value(value: object, field: _Field, depth: int) -> object:
    if not callable(field.kind):
        return _arguments(value, field.kind, depth + 1)
    try:
        return field.kind(value)
    except ValueError as error:
        raise ValueError(f"`{field.name}` {error}") from None


@cache
def _fields_by_name(kind: Descriptor) -> dict[str, _Field]:
    """The fields of a message, under both their names, such as `range_end` and `rangeEnd`."""
    fields = {}
    for each in kind.fields:
        is_choice = each.containing_oneof is not None
        field = _Field(each.name, each.is_repeated, is_choice, each.message_type or _reader(each))
        fields[each.name] = fields[each.json_name] = field
    return fields


def _reader(field: FieldDescriptor) -> Callable[[object], object]:
    if field.enum_type is not None:
        return partial(_enum, {each.name: each.number for each in field.enum_type.values})
    readers: dict[int, Callable[[object], object]] = {
        field.TYPE_BYTES: _bytes,
        field.TYPE_INT64: partial(_integer, range(-(2**63), 2**63)),
        field.TYPE_UINT64: partial(_integer, range(2**64)),
        field.TYPE_UINT32: partial(_integer, range(2**32)),
        field.TYPE_BOOL: partial(_plain, bool, "true or false"),
        field.TYPE_STRING: partial(_plain, str, "a string"),
    }
    return readers[field.type]


def _plain(kind: type, description: str, value: object) -> object:
    if type(value) is not kind:
        raise ValueError(f"must be {description}")
    return value


def _integer(valid: range, value: object) -> int:
    """Parse an integer. It may have quotation marks, and any form of a JSON number."""
    if type(value) is str and _NUMBER.fullmatch(value):
        value = _decimal(value)

    if type(value) is Decimal:
        is_in_range = valid[0] <= value <= valid[-1]
        if is_in_range and value == int(value):
            value = int(value)

    if type(value) is not int or value not in valid:
        raise ValueError(f"must be an integer from {valid[0]} to {valid[-1]}")
    return value


def _enum(numbers: dict[str, int], value: object) -> int | None:
    if type(value) is str:
        return numbers.get(value)
    return _integer(_ENUM_NUMBERS, value)


def _bytes(value: object) -> bytes:
    """Decode base64. Either alphabet is valid, with whole padding or without any, and with line
    breaks.
    """
    if type(value) is str:
        text = value.replace("\r", "").replace("\n", "")
        digits = text.removesuffix("=").removesuffix("=")
        if "-" in digits or "_" in digits:
            digits = digits.translate(_FROM_URL_ALPHABET)

        has_valid_padding = len(digits) == len(text) or len(text) % 4 == 0
        if has_valid_padding and "=" not in digits:
            padding = "=" * (-len(digits) % 4)
            try:
                return a2b_base64(digits + padding, strict_mode=True)
            except ValueError:
                pass
    raise ValueError("is not base64. Encode it, for example with `base64`")


def fields_of(message: Proto) -> dict[str, Any]:
    """Convert a protobuf message to a dictionary for `compact_json`. Fields with their default
    value are left out.
    """
    fields = {}
    for field, value in message.ListFields():
        name, write = _writer(field)
        fields[name] = write(value)
    return fields


@cache
def _writer(field: FieldDescriptor) -> tuple[str, Callable[[Any], object]]:
    write: Callable[[Any], object]
    if field.enum_type is not None:
        names = {each.number: each.name for each in field.enum_type.values}
        write = partial(_name_or_number, names)
    else:
        others: dict[int, Callable[[Any], object]] = {
            field.TYPE_MESSAGE: fields_of,
            field.TYPE_BYTES: _base64,
            field.TYPE_BOOL: bool,
            field.TYPE_UINT32: int,
        }
        write = others.get(field.type, str)  # integers of 64 bits are strings too

    def write_all(values: Iterable[Any]) -> list[object]:
        return list(map(write, values))

    if field.is_repeated:
        return field.name, write_all
    return field.name, write


def _name_or_number(names: dict[int, str], number: int) -> str | int:
    return names.get(number, number)


def _base64(value: bytes) -> str:
    return b2a_base64(value, newline=False).decode()
