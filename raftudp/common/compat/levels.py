"""The feature levels up to 6. Old logs, snapshots and backups have them."""

from __future__ import annotations

from typing import Final

TRANSACTIONS: Final = 1
"""From this level on, the log may have transactions."""
TIMES_TO_LIVE: Final = 2
"""From this level on, keys may have a time to live."""
MACHINES: Final = 3
"""From this level on, the log may have commands for a user's own state machine."""
SKIPS: Final = 4
"""From this level on, the log may have SKIP entries."""
KEYSPACE: Final = 5
"""From this level on, the log may have the commands of `core.store.keys.commands`, and keys count
their versions.
"""
ONE_REVISION: Final = 6
"""From this level on, all commands and answers have revisions in place of log indexes. Keys and
values may be larger, and commands may check the rights on a lease's keys.
"""
WHOLE_COMMANDS: Final = ONE_REVISION
"""From this level on, a command of any size is one entry."""
