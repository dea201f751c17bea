"""What clients know of the history: a change, and a place between two changes."""

from typing import NamedTuple


class KeyChange(NamedTuple):
    """One change of a key."""

    key: bytes
    value: bytes | None
    """None if the key was deleted."""
    revision: int
    """The log index of the change. Changes of one command have the same revision."""


class Place(NamedTuple):
    """A place in the history. It is the same on all replicas."""

    after: int
    """It is after all changes up to this revision."""
    entries: int = 0
    """And after so many entries of the next revision."""
    key: bytes | None = None
    """If the next entry is a deleted range: and after its keys up to this one."""
