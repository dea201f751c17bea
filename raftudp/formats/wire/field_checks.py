"""Builds the decoder of a message from the checks of its fields."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from operator import call
from typing import Any, TypeAlias, TypeVar

from raftudp.errors import DecodeError
from raftudp.formats.encoding.fields import array, each, integer, octets
from raftudp.limits import INTEGER_MAXIMUM

T = TypeVar("T")
RecordT = TypeVar("RecordT", bound=tuple[Any, ...])

Check: TypeAlias = Callable[[Any], T]
"""A function that returns a decoded value if it is valid, and raises `DecodeError` if not."""
DecoderRow: TypeAlias = tuple[type[T], Check[T]]
"""A message class, and the function that decodes its fields."""


def record(kind: type[RecordT], /, **checks: Check[object]) -> Check[RecordT]:
    """Build a check that validates an array and converts it to the named tuple `kind`.

    A field without an entry in `checks` must be an integer. Extra fields are ignored, and fields
    with a default may be missing, so that later versions can add fields to a message.
    """
    in_order = [checks.pop(field, integer) for field in vars(kind)["_fields"]]
    assert not checks, "each check is for a field"
    required = len(in_order) - len(vars(kind)["_field_defaults"])

    def decode(value: object) -> RecordT:
        if type(value) is not tuple or len(value) < required:
            raise DecodeError(f"not an array of at least {required}")
        fields: Any = map(call, in_order, value)
        return kind(*fields)

    return decode


def complete(kind: type[RecordT], /, **checks: Check[object]) -> Check[RecordT]:
    """Build a check like `record`, but one that also requires the fields that have a default."""
    decode = record(kind, **checks)
    count = len(vars(kind)["_fields"])
    return lambda value: decode(array(value[:count], count))


def row(
    kind: type[RecordT], finish: Check[RecordT] | None = None, /, **checks: Check[object]
) -> DecoderRow[RecordT]:
    """Build the decoder table's row for the message class `kind`, whose fields are checked as in
    `record`. `finish` gets the decoded message, and checks the rules that involve several fields.
    """
    decode = record(kind, **checks)
    return kind, decode if finish is None else lambda value: finish(decode(value))


def codes_in(*tables: Mapping[int, DecoderRow[Any]]) -> dict[type, int]:
    """The type code of each class in these tables."""
    return {kind: code for table in tables for code, (kind, _) in table.items()}


def in_range(minimum: int, maximum: int = INTEGER_MAXIMUM) -> Check[int]:
    """Build a check for an integer from `minimum` to `maximum`, both included."""
    return lambda value: integer(value, maximum, minimum)


def bytes_up_to(length_maximum: int) -> Check[bytes]:
    """Build a check for a byte string of at most `length_maximum` bytes."""
    return lambda value: octets(value, length_maximum)


def array_of(check: Check[T], length_maximum: int) -> Check[tuple[T, ...]]:
    """Build a check for an array of at most `length_maximum` elements that each pass `check`."""
    return lambda value: each(check, value, length_maximum)


def or_none(check: Check[T]) -> Check[T | None]:
    """Extend `check` so that it also accepts None."""
    return lambda value: None if value is None else check(value)


def or_empty(check: Check[str]) -> Check[str]:
    """Extend `check` so that it also accepts an empty text."""
    return lambda value: "" if value == "" else check(value)
