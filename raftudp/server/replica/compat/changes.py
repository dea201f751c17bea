"""Encodes and decodes the changes in a `WatchAnswer`.

Each revision is one array: the revision, followed by each changed key and its value.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import groupby

from raftudp.core.store.keys.changes import KeyChange
from raftudp.errors import DecodeError
from raftudp.formats.encoding import cbor
from raftudp.formats.encoding.fields import integer, key, stored_value


def encode_changes(changes: Sequence[KeyChange]) -> bytes:
    """Encode changes in the order of their revisions, for a `WatchAnswer`."""
    return cbor.encode(
        tuple(
            (revision, *(part for change in together for part in change[:2]))
            for revision, together in groupby(changes, lambda change: change.revision)
        )
    )


def decode_changes(data: bytes, after: int, up_to: int) -> tuple[KeyChange, ...]:
    """Decode changes, or raise `DecodeError`.

    All revisions must be above `after` and at most `up_to`, each higher than the one before.
    """
    decoded = cbor.decode(data)
    if type(decoded) is not tuple:
        raise DecodeError("not a list of changes")
    changes: list[KeyChange] = []
    for together in decoded:
        if type(together) is not tuple or len(together) < 3 or len(together) % 2 == 0:
            raise DecodeError("not the changes of a revision")
        after = integer(together[0], up_to, minimum=after + 1)
        changes += [
            KeyChange(key(changed), None if value is None else stored_value(value), after)
            for changed, value in zip(together[1::2], together[2::2], strict=True)
        ]
    return tuple(changes)
