"""A key as the clients return it."""

from typing import NamedTuple


class Item(NamedTuple):
    """A key with its value."""

    key: bytes
    value: bytes
    revision: int
    """The log index of the key's last change."""
