"""The part of a snapshot that has a user's own state machine.

`core.store.slices` has the others.
"""

from typing import NamedTuple


class MachineSlice(NamedTuple):
    """The next piece of a user's own state machine."""

    name: str
    version: int
    """The version that the cluster uses. 0: a piece of a backup that is being restored."""
    data: bytes
