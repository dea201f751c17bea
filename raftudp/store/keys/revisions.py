"""The revisions that etcd's clients see: the log index of a change, plus an offset.

Log indexes can fall: a recovery may lose the latest entries, and a new cluster begins at 1. After
such an event the offset is raised, so that revisions don't fall. See raftudp/store/README.md.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from raftudp.limits import REVISION_MINIMUM_MAXIMUM

STEP: Final = 1 << 20
"""Revisions advance by at least this much for each event, also if the leader's clock is wrong."""
_CLOCK_START_US: Final = 1_735_689_600_000_000
"""The beginning of 2025. Revisions then stay below 10^14 for 30 years. Lua, which APISIX uses,
prints larger numbers in another form.
"""
_US_PER_REVISION: Final = 10


class Revisions(NamedTuple):
    """How log indexes become revisions, and which revisions can't be read any more."""

    epoch: int = 1
    """The recovery epoch for which the offset is high enough."""
    offset: int = 0
    floor: int = 0
    """The revisions up to here are from before the latest advance."""
    compacted: int = 0
    """Clients have given up the revisions below this one."""

    def advanced(self, index: int, minimum: int, epoch: int) -> Revisions:
        """After an advance at this log index. Its own revision is at least `minimum`."""
        stepped = index + self.offset + STEP * max(1, epoch - self.epoch)
        revision = max(stepped, minimum)
        return Revisions(max(epoch, self.epoch), revision - index, revision - 1, revision)


def revision_at(time_of_day_us: int) -> int:
    """A revision that no cluster has reached at this time, because logs grow more slowly."""
    return min(
        max(0, time_of_day_us - _CLOCK_START_US) // _US_PER_REVISION, REVISION_MINIMUM_MAXIMUM
    )
