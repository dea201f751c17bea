"""The feature levels up to 6. Old logs, snapshots and backups have them."""

from typing import Final

TRANSACTIONS: Final = 1
"""The feature level from which the log may have transactions."""
TIMES_TO_LIVE: Final = 2
"""The feature level from which keys may have a time to live."""
MACHINES: Final = 3
"""The feature level from which the log may have commands for a user's own state machine."""
SKIPS: Final = 4
"""The feature level from which the log may have SKIP entries. They skip a command for which a
user's own state machine lacks memory.
"""
KEYSPACE: Final = 5
"""The feature level from which the log may have the commands of `core.store.keys.commands`, and
keys count their versions.
"""
ONE_REVISION: Final = 6
"""The feature level from which all commands and answers have revisions in place of log indexes.
Keys and values may be larger, and commands may check the rights on a lease's keys.
"""
WHOLE_COMMANDS: Final = ONE_REVISION
"""The feature level from which a command of any size is one log entry."""
