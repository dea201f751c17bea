"""The previous release, as far as the others can tell."""

from __future__ import annotations

from raftudp.compat.simulated import (
    LEVEL_OF_REVISIONS,
    LEVEL_OF_VERSIONS,
    PART_BYTES,
    PREVIOUS_VERSION,
    level_needed,
)
from raftudp.disk.files import Files
from raftudp.disk.manifest import read_manifest
from raftudp.errors import DamageError
from raftudp.feature_level import FLOOR

__all__ = [
    "LEVEL_OF_REVISIONS",
    "LEVEL_OF_VERSIONS",
    "PART_BYTES",
    "PREVIOUS_VERSION",
    "level_needed",
]


def can_start_on(files: Files) -> bool:
    """Whether it starts on this disk. It refuses one whose log has a higher level."""
    try:
        manifest = read_manifest(files)
    except DamageError:
        return True
    return manifest is None or manifest.level <= FLOOR
