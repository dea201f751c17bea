"""Feature levels: what the entries of a log may contain.

A level is an entry of the log. Behind it, commands may be used that the previous release does not
know. See raftudp/core/consensus/README.md#feature-levels.

To add a level, add its constant, raise `LEVEL_SUPPORTED`, and name the level in the `Declaration`
of each new command. The log gets it when a client asks for it. `client.session.feature_gate` does
so before the first of these commands, except an `Increment`. A new cluster gets the highest level
of all its members.
"""

from __future__ import annotations

from typing import Final

FLOOR: Final = 9
"""The highest level of the previous release. A leader raises its log to this level."""
SERVING_LEVEL: Final = 6
"""From this level on, a log has today's revisions and limits, and a replica serves clients. It does
not rise with the floor: a leader of the previous release may keep its log below that.
"""
BACKUP_LEVEL: Final = 6
"""The highest level that a backup names. Later levels have added nothing that a backup needs."""
RESTORES: Final = 7
"""The level that adds the commands of `core.store.restores`."""
KEPT_LEASES: Final = 8
"""The level from which a restore can keep the living leases with their keys, and the keys of some
prefixes.
"""
COUNTERS: Final = 9
"""The level that adds `Increment`. That command never raises the level, because the client can do
without it.
"""
LASTING_TIMES: Final = 10
"""The level from which long times to live outlast a leader, and the time of a counter belongs to
its key. No command of a client needs this level.
"""
LEVEL_SUPPORTED: Final = LASTING_TIMES
"""The highest level that this version can read."""
