"""Checks for the fields of messages and records.

Each function returns the decoded value if it is valid, and raises `DecodeError` if not. Types must
match exactly (`type(value) is int`), so True is not accepted as a number, nor a float as an index.
"""

import re
from collections.abc import Callable
from typing import Any

from raftudp.core.consensus.vocabulary import ANY_INSTANCE
from raftudp.errors import DecodeError
from raftudp.limits import (
    ADDRESS_BYTES_MAXIMUM,
    IDENTIFIER_BYTES,
    INTEGER_MAXIMUM,
    KEY_BYTES_MAXIMUM,
    NAME_BYTES_MAXIMUM,
    VALUE_BYTES_MAXIMUM,
)

_NAME = re.compile(rf"[A-Za-z0-9._-]{{1,{NAME_BYTES_MAXIMUM}}}")


def is_name(text: str) -> bool:
    """Whether `text` is a valid replica name.

    A name has 1 to `NAME_BYTES_MAXIMUM` letters, digits, dots, dashes and underscores.
    """
    return _NAME.fullmatch(text) is not None


def array(value: object, length: int) -> tuple[Any, ...]:
    """An array of exactly `length` elements."""
    if type(value) is not tuple or len(value) != length:
        raise DecodeError(f"not an array of {length}")
    return value


def array_up_to(value: object, length_maximum: int) -> tuple[Any, ...]:
    """An array of at most `length_maximum` elements."""
    if type(value) is not tuple or len(value) > length_maximum:
        raise DecodeError(f"not an array of up to {length_maximum}")
    return value


def each[T](take: Callable[[object], T], value: object, length_maximum: int) -> tuple[T, ...]:
    """An array of at most `length_maximum` elements, each checked by `take`."""
    return tuple([take(element) for element in array_up_to(value, length_maximum)])


def integer(value: object, maximum: int = INTEGER_MAXIMUM, minimum: int = 0) -> int:
    """An integer from `minimum` to `maximum`, both included."""
    if type(value) is not int or not minimum <= value <= maximum:
        raise DecodeError(f"not an integer from {minimum} to {maximum}")
    return value


def boolean(value: object) -> bool:
    if type(value) is not bool:
        raise DecodeError("not a boolean")
    return value


def octets(value: object, length_maximum: int) -> bytes:
    """A byte string of at most `length_maximum` bytes."""
    if type(value) is not bytes or len(value) > length_maximum:
        raise DecodeError(f"not a byte string of up to {length_maximum}")
    return value


def identifier(value: object) -> bytes:
    """Check that a value is a byte string of exactly `IDENTIFIER_BYTES` bytes."""
    if type(value) is not bytes or len(value) != IDENTIFIER_BYTES:
        raise DecodeError("not an identifier")
    return value


def instance_id(value: object) -> bytes:
    """Check that a value is the ID of one specific instance. `ANY_INSTANCE` is rejected."""
    if value == ANY_INSTANCE:
        raise DecodeError("the instance ID is missing")
    return identifier(value)


def text(value: object, bytes_maximum: int) -> str:
    """Printable text of at most `bytes_maximum` bytes in UTF-8."""
    if type(value) is not str or len(value.encode()) > bytes_maximum or not value.isprintable():
        raise DecodeError(f"not printable text of up to {bytes_maximum} bytes")
    return value


def name(value: object) -> str:
    """Check that a value is a valid replica name."""
    if type(value) is not str or not is_name(value):
        raise DecodeError("not a name")
    return value


def address(value: object) -> str:
    """A `host:port`. Only the form is checked, the name is not resolved."""
    checked = text(value, ADDRESS_BYTES_MAXIMUM)
    host, _, port = checked.rpartition(":")
    if not host or not port.isdecimal() or " " in checked:
        raise DecodeError("not a host:port")
    return checked


def key(value: object) -> bytes:
    """Check that a value is a valid key: a byte string of at most `KEY_BYTES_MAXIMUM` bytes."""
    return octets(value, KEY_BYTES_MAXIMUM)


def stored_value(value: object) -> bytes:
    """Check that a value is a byte string of at most `VALUE_BYTES_MAXIMUM` bytes."""
    return octets(value, VALUE_BYTES_MAXIMUM)
