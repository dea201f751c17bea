"""Earlier releases, as far as other replicas and clients can observe them.

Their replicas run the current code with other feature levels. They have the current protocol, so
their clients need no imitation.
"""

from typing import Final, NamedTuple

from raftudp.errors import DamageError
from raftudp.feature_level import (
    EXPLICIT_TTL,
    FIXED_EXPIRY,
    FLOOR,
    LASTING_TIMES,
    TIMED_TRANSACTIONS,
)
from raftudp.system.disk.files import Files
from raftudp.system.disk.manifest import read_manifest


class OldRelease(NamedTuple):
    """The release that the replicas run before they are upgraded."""

    version: str
    floor: int
    """The feature level to which its leaders raise their logs."""
    level: int
    """The highest feature level that it supports."""
    first_levels: tuple[int, ...]
    """The feature levels at which its clusters may begin."""

    def can_start_on(self, files: Files) -> bool:
        """Whether this release supports the feature level in this disk's manifest. Also True if
        the manifest is missing or damaged.
        """
        try:
            manifest = read_manifest(files)
        except DamageError:
            return True
        return manifest is None or manifest.level <= self.level


PREVIOUS_RELEASE: Final = OldRelease(
    version="0.14.0",
    floor=LASTING_TIMES,
    level=TIMED_TRANSACTIONS,
    first_levels=(LASTING_TIMES, FIXED_EXPIRY, EXPLICIT_TTL, TIMED_TRANSACTIONS),
)
"""The previous release. Its lower first levels stand for clusters that were upgraded to it."""
EARLY_RELEASE: Final = OldRelease(version="0.0.0", floor=0, level=FLOOR, first_levels=(0,))
"""A stand-in for the releases that wrote logs below the floor. It never raises the level."""
