"""Encodes the changes that a replica sends to watches of a prefix. Many watches get the same bytes,
so the changes are encoded only once.

A `WatchPage` has a CBOR array of six arrays of equal length: the keys, the values (null for a
deletion), the revisions, the create revisions, the versions and the leases. Such columns can be
checked without a Python loop over the changes.
"""

from collections.abc import Sequence
from itertools import repeat
from types import NoneType
from typing import Final

from raftudp.core.store.keys.changes import KeyChange
from raftudp.errors import DecodeError
from raftudp.formats.encoding import cbor
from raftudp.limits import INTEGER_MAXIMUM, KEY_BYTES_MAXIMUM, VALUE_BYTES_MAXIMUM

_COLUMN_COUNT: Final = 6
_COLUMN_TYPES: Final = [tuple] * _COLUMN_COUNT


def encode_page(changes: Sequence[KeyChange]) -> bytes:
    """Encode changes in the order of their revisions, for a `WatchPage`."""
    if not changes:
        return b""
    columns = tuple(zip(*changes, strict=True))
    return cbor.encode(columns[:_COLUMN_COUNT])


def decode_page(data: bytes, after: int, up_to: int) -> tuple[KeyChange, ...]:
    """Decode a page of changes, or raise `DecodeError`. Revisions must be above `after` and at most
    `up_to`.
    """
    if not data:
        return ()

    columns = cbor.decode(data)
    if type(columns) is not tuple or list(map(type, columns)) != _COLUMN_TYPES:
        raise DecodeError("not a page of changes")

    keys, values, revisions, created, versions, leases = columns
    numbers = revisions + created + versions
    has_valid_shape = (
        set(map(len, columns)) == {len(keys)}
        and set(map(type, keys)) == {bytes}
        and set(map(type, values)) <= {bytes, NoneType}
        and set(map(type, numbers + leases)) == {int}
    )
    if not has_valid_shape:
        raise DecodeError("not a page of changes")

    written_values = filter(None, values)
    is_within_limits = (
        max(map(len, keys)) <= KEY_BYTES_MAXIMUM
        and max(map(len, written_values), default=0) <= VALUE_BYTES_MAXIMUM
        and 0 <= min(numbers) <= max(numbers) <= INTEGER_MAXIMUM
        and -INTEGER_MAXIMUM - 1 <= min(leases) <= max(leases) <= INTEGER_MAXIMUM
        and after < revisions[0] <= revisions[-1] <= up_to
    )
    is_in_order = sorted(revisions) == list(revisions)
    if not (is_within_limits and is_in_order):
        raise DecodeError("not a page of changes")

    return tuple(map(KeyChange, keys, values, revisions, created, versions, leases, repeat(None)))
