"""Facts about logs at old feature levels. They are stated here independently of the product's code
for old data, which the simulator checks.
"""

from typing import Final

from raftudp.core.store.commands import (
    ExpireKey,
    Operation,
    PutWithTtl,
    RenewTtl,
    Transaction,
)
from raftudp.core.store.keys.commands import (
    KEYSPACE_DECLARATIONS,
    KEYSPACE_OPERATIONS,
    AdvanceEpoch,
    Txn,
)
from raftudp.core.store.restores.commands import RESTORE_OPERATIONS

PART_BYTES: Final = 768
"""The size of a command's parts in old logs, where a larger command was several entries."""
LEVEL_OF_VERSIONS: Final = 5
"""The lowest feature level at which each key has a version, which counts the writes to the key."""
LEVEL_OF_REVISIONS: Final = 6
"""The lowest feature level at which clients get today's revisions. Below it, they got log indexes
as revisions.
"""
LEVEL_OF_WINDOWS: Final = 10
"""The lowest feature level at which a counter that expires needs no lease. Below it, such a counter
gets a lease.
"""
LEVEL_OF_FIXED_EXPIRY: Final = 11
"""The lowest feature level at which no increment restarts a time to live. Below it, an increment
without a time of its own restarts the time that a put has set.
"""
LEVEL_OF_EXPLICIT_TTL: Final = 12
"""The lowest feature level at which an increment without a time of its own fails for a key that has
a time to live.
"""
LEVEL_OF_TIMED_TRANSACTIONS: Final = 13
"""The lowest feature level at which a transaction can have a time to live."""
LEVEL_OF_TIME_PER_KEY: Final = 14
"""The lowest feature level at which each put of a transaction can have its own time to live."""
_LEVELS: Final[dict[type, int]] = {
    Transaction: 1,
    **dict.fromkeys((PutWithTtl, RenewTtl, ExpireKey), 2),
    **dict.fromkeys(KEYSPACE_OPERATIONS, 5),
    **dict.fromkeys(RESTORE_OPERATIONS, 7),
    **{kind: one.level for kind, one in KEYSPACE_DECLARATIONS.items() if one.level},
}


def level_needed(operation: Operation) -> int:
    """The feature level of an operation. In a log with a lower level, this operation has no
    effect.
    """
    if isinstance(operation, AdvanceEpoch) and operation.confirmed is not None:
        return 6
    if isinstance(operation, Transaction) and operation.ttls_ms:
        return LEVEL_OF_TIME_PER_KEY
    if isinstance(operation, Transaction | Txn) and operation.ttl_ms:
        return LEVEL_OF_TIMED_TRANSACTIONS
    return _LEVELS.get(type(operation), 0)
