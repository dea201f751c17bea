"""The types that describe the history to clients: a change of a key, a position between two
changes, and the reason why changes are missing.
"""

from enum import IntEnum
from typing import NamedTuple

from raftudp.core.store.keys.commands import StoredEvent
from raftudp.core.store.keys.records import KeyValue, key_value_of


class KeyChange(NamedTuple):
    """One change of a key. The numbers after `revision` are 0 for a deletion."""

    key: bytes
    value: bytes | None
    """The new value; None if the key was deleted."""
    revision: int
    """The revision of the change. Changes of one command have the same revision."""
    create_revision: int = 0
    version: int = 0
    lease: int = 0
    previous: KeyValue | None = None
    """The key as it was before the change, if it existed and the watch has asked for that."""


class Place(NamedTuple):
    """A position between two changes in the history of keys. It is the same on all replicas."""

    after: int
    """The last revision whose changes are all before this position. Inside the store it is given as
    a log index.
    """
    entries: int = 0
    """The number of history entries of the next revision that are before this position. An entry is
    the change of one key, or the deletion of a large range.
    """
    key: bytes | None = None
    """The last key before this position, if the position is inside the deletion of a large range;
    otherwise None.
    """


class Loss(IntEnum):
    """Why a replica does not have the changes that a watch needs."""

    NONE = 0
    DROPPED = 1
    """Later changes have pushed the needed ones out of the replica's history."""
    NOT_APPLIED = 2
    """The replica was started after the changes, or has got them as part of a snapshot."""
    DELETED_RANGE = 3
    """The replica's history has no room for the keys of a deleted range."""
    RESTORED = 4
    """A restore has replaced the data."""


def change_of(event: StoredEvent) -> KeyChange:
    """Decode a stored event into a `KeyChange`."""
    revision, key, record, previous = event
    before = key_value_of(key, previous) if previous else None
    if not record:
        return KeyChange(
            key,
            value=None,
            revision=revision,
            create_revision=0,
            version=0,
            lease=0,
            previous=before,
        )

    _, value, create_revision, _, version, lease = key_value_of(key, record)
    return KeyChange(
        key=key,
        value=value,
        revision=revision,
        create_revision=create_revision,
        version=version,
        lease=lease,
        previous=before,
    )
