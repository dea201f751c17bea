"""Encodes the changes that a replica sends to watches of a prefix.

A CBOR array with one array for each revision: the revision, then each key and its new value, or
null if the key was deleted. In a `WatchPage`, the key's create revision, version and lease follow
each value. Many watches get the same bytes, so the changes are encoded only once.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import groupby
from operator import attrgetter

from raftudp.common.quick import new_tuple
from raftudp.encoding import cbor
from raftudp.encoding.fields import integer, key, stored_value
from raftudp.encoding.keyspace import signed
from raftudp.errors import DecodeError
from raftudp.store.keys.changes import KeyChange


def encode_changes(changes: Sequence[KeyChange], *, with_numbers: bool = False) -> bytes:
    """Encode changes in the order of their revisions."""
    numbers = ("create_revision", "version", "lease") if with_numbers else ()
    parts_of = attrgetter("key", "value", *numbers)
    return cbor.encode(
        tuple(
            (revision, *[part for change in together for part in parts_of(change)])
            for revision, together in groupby(changes, attrgetter("revision"))
        )
    )


def decode_changes(
    data: bytes, after: int, up_to: int, *, with_numbers: bool = False
) -> tuple[KeyChange, ...]:
    """Decode changes, or raise `DecodeError`. Empty data has none.

    All revisions must be above `after` and at most `up_to`, each higher than the one before.
    """
    decoded = cbor.decode(data) if data else ()
    if type(decoded) is not tuple:
        raise DecodeError("not a list of changes")
    width = 5 if with_numbers else 2
    changes: list[KeyChange] = []
    for together in decoded:
        if type(together) is not tuple or len(together) <= width or len(together) % width != 1:
            raise DecodeError("not the changes of a revision")
        after = integer(together[0], up_to, minimum=after + 1)
        for at in range(1, len(together), width):
            value, created, version, lease = together[at + 1], 0, 0, 0
            if value is not None:
                value = stored_value(value)
            if with_numbers:
                created, version = integer(together[at + 2]), integer(together[at + 3])
                lease = signed(together[at + 4])
            fields = (key(together[at]), value, after, created, version, lease, None)
            changes.append(new_tuple(KeyChange, fields))
    return tuple(changes)
