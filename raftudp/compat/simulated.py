"""What the simulator knows of earlier releases. It checks the rest of this folder, so it shares no
rule with it.
"""

from __future__ import annotations

from typing import Final

from raftudp.store.commands import ExpireLease, Operation, PutLeased, RenewLease, Transaction
from raftudp.store.keys.commands import KEYSPACE_OPERATIONS, AdvanceEpoch

PREVIOUS_VERSION: Final = "0.6.0"
PART_BYTES: Final = 768
"""A larger command was several entries."""
LEVEL_OF_VERSIONS: Final = 5
"""From this level on, keys count their versions."""
LEVEL_OF_REVISIONS: Final = 6
"""Below this level, clients were told log indexes."""
_LEVELS: Final[dict[type, int]] = {
    Transaction: 1,
    **dict.fromkeys((PutLeased, RenewLease, ExpireLease), 2),
    **dict.fromkeys(KEYSPACE_OPERATIONS, 5),
}


def level_needed(operation: Operation) -> int:
    """In a log with a lower level, this operation has no effect."""
    if isinstance(operation, AdvanceEpoch) and operation.confirmed is not None:
        return 6
    return _LEVELS.get(type(operation), 0)
