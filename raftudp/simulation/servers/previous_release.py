"""The previous release, as far as other replicas and clients can observe it.

Its replicas run the current code, and support the feature levels up to `FLOOR`. It has the current
protocol, so its clients need no imitation.
"""

from typing import Final

from raftudp.errors import DamageError
from raftudp.feature_level import FLOOR
from raftudp.system.disk.files import Files
from raftudp.system.disk.manifest import read_manifest

PREVIOUS_VERSION: Final = "0.11.13"
PREVIOUS_FLOOR: Final = 9
"""The feature level to which leaders of the previous release raise their logs."""


def can_start_on(files: Files) -> bool:
    """Whether the previous release supports the feature level in this disk's manifest. Also True
    if the manifest is missing or damaged.
    """
    try:
        manifest = read_manifest(files)
    except DamageError:
        return True
    return manifest is None or manifest.level <= FLOOR
