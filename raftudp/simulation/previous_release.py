"""The previous release, as far as the others can tell.

Its replicas and clients run the present code behind the product's translations. What that release
can't decode never reaches them. The rest of the simulator knows it only through this module.
"""

from __future__ import annotations

from typing import cast

from raftudp.compat import peers, releases
from raftudp.compat.clients import door, previous_replicas
from raftudp.compat.data import entries
from raftudp.compat.simulated import (
    LEVEL_OF_REVISIONS,
    LEVEL_OF_VERSIONS,
    PART_BYTES,
    PREVIOUS_VERSION,
    is_readable,
    level_needed,
)
from raftudp.consensus.messages import AddressedMessage, Message
from raftudp.disk.files import Files
from raftudp.disk.manifest import read_manifest
from raftudp.errors import DamageError
from raftudp.feature_level import FLOOR

__all__ = [
    "LEVEL_OF_REVISIONS",
    "LEVEL_OF_VERSIONS",
    "PART_BYTES",
    "PREVIOUS_VERSION",
    "door",
    "entries",
    "is_readable",
    "level_needed",
    "peers",
    "previous_replicas",
    "releases",
]


def can_start_on(files: Files) -> bool:
    """Whether it starts on this disk. It refuses one whose log has a higher level."""
    try:
        manifest = read_manifest(files)
    except DamageError:
        return True
    return manifest is None or manifest.level <= FLOOR


def packed(addressed: AddressedMessage) -> AddressedMessage:
    """A message between servers as it travels from or to that release."""
    return addressed._replace(message=cast("Message", peers.packed(addressed.message)))


def translated(addressed: AddressedMessage) -> AddressedMessage:
    """What arrives of such a message."""
    return addressed._replace(message=peers.unpacked(packed(addressed).message))
