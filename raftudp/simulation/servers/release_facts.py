"""Facts about earlier releases: their feature levels and the messages that they decode. They are
stated here independently of the product's compatibility code, which the simulator checks.
"""

from __future__ import annotations

from typing import Any, Final

from raftudp.core.congestion.runs import Run
from raftudp.core.store.commands import (
    ExpireKey,
    Operation,
    PutWithTtl,
    RenewTtl,
    Transaction,
)
from raftudp.core.store.keys.commands import DECLARATIONS, KEYSPACE_OPERATIONS, AdvanceEpoch
from raftudp.core.store.restores.commands import RESTORE_OPERATIONS

PREVIOUS_CLIENT_NAME: Final = "p4"
PREVIOUS_VERSION: Final = "0.10.0"
PREVIOUS_FLOOR: Final = 8
"""The feature level to which leaders of the previous release raise their logs."""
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
_LEVELS: Final[dict[type, int]] = {
    Transaction: 1,
    **dict.fromkeys((PutWithTtl, RenewTtl, ExpireKey), 2),
    **dict.fromkeys(KEYSPACE_OPERATIONS, 5),
    **dict.fromkeys(RESTORE_OPERATIONS, 7),
    **{kind: one.level for kind, one in DECLARATIONS.items() if one.level},
}
_FIELDS: Final = {
    "AddressAnswer": 2,
    "AddressRequest": 2,
    "Admin": 3,
    "AdminAnswer": 1,
    "Ask": 3,
    "AskAnswer": 4,
    "Backup": 3,
    "BackupBlock": 5,
    "BackupNoted": 1,
    "BackupSaved": 2,
    "Called": 5,
    "CalledBatch": 1,
    "ChallengeAnswer": 2,
    "ChallengeRequest": 1,
    "DiagnosisAnswer": 4,
    "DiagnosisRequest": 1,
    "DigestAnswer": 5,
    "DigestRequest": 2,
    "EventsAnswer": 5,
    "Hello": 1,
    "HelloAnswer": 6,
    "HistoryAnswer": 5,
    "HistoryRequest": 4,
    "LeaseAnswer": 7,
    "LeaseCheck": 3,
    "LeaseRequest": 3,
    "LeasesAnswer": 5,
    "LeasesRequest": 2,
    "LifetimeAnswer": 3,
    "LifetimeRequest": 2,
    "LockTurn": 1,
    "LockWait": 4,
    "MemberBackup": 3,
    "Part": 5,
    "PartsArrived": 1,
    "RangePage": 8,
    "RangePages": 7,
    "Read": 2,
    "ReadAnswer": 2,
    "RenewLeases": 2,
    "RenewalAnswer": 3,
    "RequestRefused": 4,
    "RestoreAnswer": 5,
    "RestoreRequest": 1,
    "SessionOpened": 4,
    "Status": 1,
    "StatusAnswer": 19,
    "TxnAnswer": 2,
    "TxnRequest": 3,
    "Watch": 8,
    "WatchPage": 5,
    "Write": 3,
    "WriteAnswer": 2,
    "WriteRefused": 5,
}
"""The number of fields of each request and answer that release 0.10.0 knows, by class name."""


def as_read(message: Any) -> Any:
    """A request or answer without the fields that 0.10.0 ignores. None if that release does not
    know the type of the message.
    """
    if isinstance(message, Run):
        return message
    count = _FIELDS.get(type(message).__name__)
    return None if count is None else type(message)(*message[:count])


def level_needed(operation: Operation) -> int:
    """The feature level of an operation. In a log with a lower level, this operation has no
    effect.
    """
    if isinstance(operation, AdvanceEpoch) and operation.confirmed is not None:
        return 6
    return _LEVELS.get(type(operation), 0)
