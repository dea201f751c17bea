"""Encodes the changes that a replica sends to watches of a prefix. Many watches get the same bytes,
so the changes are encoded only once.

A `WatchPage` has a CBOR array of six arrays of equal length: the keys, the values (null for a
deletion), the revisions, the create revisions, the versions and the leases. Such columns can be
checked without a Python loop over the changes.
"""

from collections.abc import Sequence
from itertools import repeat
from types import NoneType

from raftudp.core.store.keys.changes import KeyChange
from raftudp.errors import DecodeError
from raftudp.formats.encoding import cbor
from raftudp.limits import INTEGER_MAXIMUM, KEY_BYTES_MAXIMUM, VALUE_BYTES_MAXIMUM


def encode_page(changes: Sequence[KeyChange]) -> bytes:
    """Encode changes in the order of their revisions, for a `WatchPage`."""
    return cbor.encode(tuple(zip(*changes, strict=True))[:6]) if changes else b""


def decode_page(data: bytes, after: int, up_to: int) -> tuple[KeyChange, ...]:
    """Decode a page of changes, or raise `DecodeError`. Revisions must be above `after` and at most
    `up_to`.
    """
    if not data:
        return ()

    columns = cbor.decode(data)
    if type(columns) is not tuple or list(map(type, columns)) != [tuple] * 6:
        raise DecodeError("not a page of changes")

    keys, values, revisions, created, versions, leases = columns
    numbers = revisions + created + versions
    if not (
        set(map(len, columns)) == {len(keys)}
        and set(map(type, keys)) == {bytes}
        and set(map(type, values)) <= {bytes, NoneType}
        and set(map(type, numbers + leases)) == {int}
        and max(map(len, keys)) <= KEY_BYTES_MAXIMUM
        and max(map(len, filter(None, values)), default=0) <= VALUE_BYTES_MAXIMUM
        and 0 <= min(numbers) <= max(numbers) <= INTEGER_MAXIMUM
        and -INTEGER_MAXIMUM - 1 <= min(leases) <= max(leases) <= INTEGER_MAXIMUM
        and after < revisions[0] <= revisions[-1] <= up_to
        and sorted(revisions) == list(revisions)
    ):
        raise DecodeError("not a page of changes")

    return tuple(map(KeyChange, keys, values, revisions, created, versions, leases, repeat(None)))
