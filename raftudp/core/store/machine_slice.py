"""The part of a snapshot that has a user's own state machine.

`core.store.slices` has the others.
"""

from typing import NamedTuple


class MachineSlice(NamedTuple):
    """One piece of the saved state of a user's state machine, in a snapshot or backup."""

    name: str
    version: int
    """The version of the state machine that the cluster uses. 0 means that `data` belongs to a
    backup that is being restored, not to the present state.
    """
    data: bytes
