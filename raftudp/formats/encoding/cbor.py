"""Strict CBOR (RFC 8949): any input gives a plain value or a `DecodeError`.

Arrays are decoded as tuples. The decoder rejects tags, maps, indefinite lengths, trailing bytes and
nesting deeper than `CBOR_DEPTH_MAXIMUM`. It accepts integers, booleans, None, byte strings, text
and arrays.

It also accepts floats and "simple values", although no message contains them. Checking for them
here would need a second pass over each message. They still end in a `DecodeError`, because
`formats.encoding.fields` checks the exact type of every field.
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from typing import Any, NoReturn

import cbor2

from raftudp.errors import DecodeError, EncodeError
from raftudp.limits import CBOR_DEPTH_MAXIMUM
from raftudp.native import encode_cbor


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
_PAIR_HEAD = b"\x82"
_MARK_HEAD = b"\x50"
_MARK = os.urandom(16)


def encode(value: object) -> bytes:
    """Encode integers, booleans, None, bytes, text, and tuples of these.

    A NamedTuple is encoded as a tuple, and another object as the tuple of its `__match_args__`.
    Raises `EncodeError` for values that CBOR can't hold.
    """
    if encode_cbor is not None and (encoded := encode_cbor(value)) is not None:
        return encoded
    try:
        return _encode_with_cbor2(value)
    except (cbor2.CBOREncodeError, AttributeError, ValueError) as error:
        raise EncodeError(f"a value can't be written as CBOR: {error}") from error


def _encode_with_cbor2(value: object) -> bytes:
    try:
        # cbor2 is a third faster without `default`, which only memberships need.
        return cbor2.dumps(value)
    except cbor2.CBOREncodeError:
        return cbor2.dumps(value, default=_encode_object)


def _encode_object(encoder: cbor2.CBOREncoder, value: Any) -> None:
    """Encode an object, such as a membership, as the tuple of its `__match_args__` fields. cbor2
    calls this hook for types that it doesn't know.
    """
    encoder.encode(tuple([getattr(value, name) for name in value.__match_args__]))


def decode(data: bytes | memoryview) -> object:
    """Decode a single value that takes up all of `data`, or raise `DecodeError`.

    A wrong length can't waste memory: cbor2 allocates at most 64 KiB in advance.
    """
    # cbor2 doesn't report trailing bytes, unless it reads from a stream, which takes twice as long.
    # So `data` is decoded as the first element of a pair. The second element is a random value that
    # nobody else knows. If bytes are missing or left over, the second element is different.
    try:
        value, end = cbor2.loads(
            b"".join((_PAIR_HEAD, data, _MARK_HEAD, _MARK)),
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

    if type(end) is not bytes or end != _MARK:
        raise DecodeError("the data is not exactly one CBOR value")
    decoded: object = value
    return decoded
