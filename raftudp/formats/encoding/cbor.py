"""Strict CBOR (RFC 8949): any input gives a plain value or a `DecodeError`.

Arrays are decoded as tuples. The decoder rejects tags, maps, indefinite lengths, trailing bytes and
nesting deeper than `CBOR_DEPTH_MAXIMUM`. It accepts integers, booleans, None, byte strings, text
and arrays.

It also accepts floats and "simple values", although no message contains them. Checking for them
here would need a second pass over each message. They still end in a `DecodeError`, because
`formats.encoding.fields` checks the exact type of every field.
"""

import os
from collections.abc import Mapping, Sequence
from functools import lru_cache
from typing import Any, NoReturn

import cbor2

from raftudp.errors import DecodeError, EncodeError
from raftudp.limits import CBOR_DEPTH_MAXIMUM


def _reject(*_: object) -> NoReturn:
    """Reject everything that cbor2 would decode to something other than a plain value."""
    raise DecodeError("CBOR tags and maps are not allowed")


class _RejectAllTags(dict[int, Any]):
    """A table of tag decoders for cbor2 that rejects every tag.

    Without it, cbor2 decodes the tags that it knows: dates, bignums, regular expressions, shared
    references and more.
    """

    def __contains__(self, _tag: object) -> bool:
        return True

    def __missing__(self, _tag: int) -> Any:
        return _reject

    def get(self, _tag: int, _default: Any = None) -> Any:
        """Return the decoder that rejects the tag."""
        return _reject


_REJECT_ALL_TAGS: Mapping[int, Any] = _RejectAllTags()
_ARRAY_HEAD = b"\x9a"
"""The first byte of an array whose length follows in four bytes."""
_BYTE_STRING = 0x40
"""The bit by which the head of a byte string differs from its length, encoded as an integer."""
_CACHED_MAXIMUM = 2_048
"""The size of each cache of encoded numbers. A value of the largest size has fewer pieces."""
_MARK = os.urandom(16)
_ENCODED_MARK = cbor2.dumps(_MARK)


def encode(value: object) -> bytes:
    """Encode integers, booleans, None, bytes, text, and tuples or lists of these.

    A NamedTuple is encoded as a tuple, and another object as the tuple of its `__match_args__`.
    Raises `EncodeError` for values that CBOR can't hold.
    """
    try:
        try:
            # cbor2 is a third faster without `default`, which only memberships need.
            return cbor2.dumps(value)
        except cbor2.CBOREncodeError:
            return cbor2.dumps(value, default=_encode_object)
    except (cbor2.CBOREncodeError, AttributeError, ValueError) as error:
        raise EncodeError(f"a value can't be written as CBOR: {error}") from error


def _encode_object(encoder: cbor2.CBOREncoder, value: Any) -> None:
    """Encode an object, such as a membership, as the tuple of its `__match_args__` fields. cbor2
    calls this hook for types that it doesn't know.
    """
    fields = [getattr(value, name) for name in value.__match_args__]
    encoder.encode(tuple(fields))


@lru_cache(_CACHED_MAXIMUM)
def encode_integer(number: int) -> bytes:
    """Encode an integer that is needed often."""
    return encode(number)


@lru_cache(_CACHED_MAXIMUM)
def byte_string_head(length: int) -> bytes:
    """The bytes that precede the content of a byte string."""
    first, *rest = encode(length)
    return bytes((first | _BYTE_STRING, *rest))


def decode(data: bytes | memoryview) -> object:
    """Decode a single value that takes up all of `data`, or raise `DecodeError`."""
    return decode_each((data,))[0]


def decode_each(items: Sequence[bytes | memoryview]) -> tuple[Any, ...]:
    """Decode one value from each item, with one call of cbor2. Raises `DecodeError` unless each
    item is exactly one value.

    A wrong length can't waste memory: cbor2 allocates at most 64 KiB in advance.
    """
    # cbor2 doesn't report trailing bytes, unless it reads from a stream, which takes twice as long.
    # So the items are decoded as an array, in which each stands between two copies of a random
    # secret. Missing or trailing bytes shift the copies, which shows the error.
    count = len(items)
    head = _ARRAY_HEAD + (1 + 2 * count).to_bytes(4)
    try:
        values: tuple[Any, ...] = cbor2.loads(
            _ENCODED_MARK.join((head, *items, b"")),
            tag_hook=_reject,
            object_hook=_reject,
            semantic_decoders=_REJECT_ALL_TAGS,
            max_depth=CBOR_DEPTH_MAXIMUM + 1,
            allow_indefinite=False,
            strict_hashable_types=True,
            immutable=True,
        )
    except Exception as error:
        raise DecodeError(f"invalid CBOR: {error}") from error

    if values[2::2] != (_MARK,) * count:
        raise DecodeError("the data is not exactly one CBOR value")
    return values[1::2]
