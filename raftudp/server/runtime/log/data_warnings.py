"""Tracks how close the store is to its data limit, so that each change of state is logged once."""

from enum import IntEnum
from typing import Final

NEARLY_FULL_PERCENT: Final = 80
NO_LONGER_PERCENT: Final = 75
"""The percentage of the data limit below which the store is no longer nearly full. It is less than
`NEARLY_FULL_PERCENT`, so that the state does not change with every write.
"""
ROOM_AGAIN_PERCENT: Final = 95
"""A full store counts as having room again when its data has shrunk to this percentage of the
size that it had when full."""


class Fullness(IntEnum):
    """How full the store is."""

    NORMAL = 0
    NEARLY_FULL = 1
    FULL = 2
    """The data has reached the limit, or a write was refused because it would."""


class DataWarnings:
    """Tracks whether the store is nearly full or full, and detects changes of that state."""

    def __init__(self) -> None:
        self.fullness = Fullness.NORMAL
        self._refused = self._bytes_maximum = 0
        self._full_at_bytes = 0
        """The estimated memory of the data at the latest update that found the limit reached or a
        write refused.
        """

    def update(self, memory_bytes: int, bytes_maximum: int, refused: int) -> bool:
        """Recompute `fullness`, and return whether it has changed. `refused` counts the refused
        writes since the start.
        """
        before = self.fullness
        has_refused = refused > self._refused
        # Writes that were refused under a lower limit say nothing about the new one.
        is_raised = 0 < self._bytes_maximum < bytes_maximum
        self._refused = refused
        self._bytes_maximum = bytes_maximum

        least_percent = NEARLY_FULL_PERCENT if before is Fullness.NORMAL else NO_LONGER_PERCENT
        if (has_refused and not is_raised) or memory_bytes >= bytes_maximum:
            self.fullness = Fullness.FULL
            self._full_at_bytes = memory_bytes
        elif (
            before is Fullness.FULL
            and not is_raised
            and memory_bytes * 100 > self._full_at_bytes * ROOM_AGAIN_PERCENT
        ):
            return False
        elif memory_bytes * 100 >= bytes_maximum * least_percent:
            self.fullness = Fullness.NEARLY_FULL
        else:
            self.fullness = Fullness.NORMAL
        return self.fullness is not before
