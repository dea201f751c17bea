"""Simulates the previous release, as far as other replicas and clients can observe it.

Replicas and clients of that release run the current code, limited to the old feature levels. They
never receive messages or fields that the old release cannot decode. The rest of the simulator knows
the previous release only through this module.
"""

from __future__ import annotations

from typing import Any

from raftudp.core.store.compat import entries
from raftudp.errors import DamageError
from raftudp.feature_level import FLOOR
from raftudp.formats.wire.client_messages import UnknownRequest
from raftudp.simulation.servers.release_facts import (
    LEVEL_OF_REVISIONS,
    LEVEL_OF_VERSIONS,
    LEVEL_OF_WINDOWS,
    PART_BYTES,
    PREVIOUS_CLIENT_NAME,
    PREVIOUS_FLOOR,
    PREVIOUS_VERSION,
    as_read,
    level_needed,
)
from raftudp.system.disk.files import Files
from raftudp.system.disk.manifest import read_manifest

__all__ = [
    "LEVEL_OF_REVISIONS",
    "LEVEL_OF_VERSIONS",
    "LEVEL_OF_WINDOWS",
    "PART_BYTES",
    "PREVIOUS_CLIENT_NAME",
    "PREVIOUS_FLOOR",
    "PREVIOUS_VERSION",
    "as_read",
    "entries",
    "level_needed",
]


def request_as_read(request: Any) -> Any:
    """The request as a replica of the previous release decodes it."""
    return as_read(request) or UnknownRequest(request.request)


def can_start_on(files: Files) -> bool:
    """Whether the previous release supports the feature level in this disk's manifest. Also True
    if the manifest is missing or damaged.
    """
    try:
        manifest = read_manifest(files)
    except DamageError:
        return True
    return manifest is None or manifest.level <= FLOOR
