"""The formats of backup files. The feature level of the cluster decides which one is written."""

from bisect import bisect_right
from typing import Final

from raftudp.common.old_data.levels import KEYSPACE, ONE_REVISION

_FORMAT_LEVELS: Final = (0, KEYSPACE, ONE_REVISION)
"""The lowest feature levels at which backups are written in the formats 1, 2 and 3. Because the
format depends on the level, an older version of raftudp can restore a backup if it supports the
cluster's level, and otherwise reports a clear error.
"""


def format_at(level: int) -> int:
    """The number of the backup format for a cluster at the feature level `level`."""
    return bisect_right(_FORMAT_LEVELS, level)


def revision_at(level: int, index: int, revision: int) -> int:
    """Return the revision that a backup reports: `revision`, or the log index `index` for backup
    format 1. That format stores no revision, because clients then used log indexes as revisions.
    """
    return revision if level >= KEYSPACE else index
