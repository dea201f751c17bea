"""What the simulator knows of earlier releases. It checks the rest of this folder, so it shares no
rule with it.
"""

from __future__ import annotations

from typing import Any, Final

from raftudp.store.commands import (
    ExpireKey,
    Operation,
    Outcome,
    PutWithTtl,
    RenewTtl,
    Transaction,
)
from raftudp.store.keys.changes import Loss
from raftudp.store.keys.commands import DECLARATIONS, KEYSPACE_OPERATIONS, AdvanceEpoch
from raftudp.store.restores.commands import RESTORE_OPERATIONS
from raftudp.wire.client_messages import RefusalReason, WriteAnswer

PREVIOUS_VERSION: Final = "0.6.0"
PART_BYTES: Final = 768
"""A larger command was several entries."""
LEVEL_OF_VERSIONS: Final = 5
"""From this level on, keys count their versions."""
LEVEL_OF_REVISIONS: Final = 6
"""Below this level, clients were told log indexes."""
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
    "Called": 5,
    "ChallengeAnswer": 2,
    "ChallengeRequest": 1,
    "ContinueWatch": 4,
    "DiagnosisAnswer": 4,
    "DiagnosisRequest": 1,
    "DigestAnswer": 5,
    "DigestRequest": 2,
    "EventsAnswer": 5,
    "EventsRequest": 7,
    "Hello": 1,
    "HelloAnswer": 4,
    "HistoryAnswer": 5,
    "HistoryRequest": 3,
    "LeaseAnswer": 7,
    "LeaseRequest": 3,
    "LeasesAnswer": 5,
    "LeasesRequest": 2,
    "LifetimeAnswer": 2,
    "LifetimeRequest": 2,
    "List": 5,
    "ListAnswer": 4,
    "ListPage": 6,
    "ListPages": 6,
    "LockTurn": 1,
    "Part": 5,
    "PartsArrived": 1,
    "PartsReceived": 3,
    "RangeAnswer": 4,
    "RangePage": 8,
    "RangePages": 7,
    "RangeRequest": 5,
    "Read": 2,
    "ReadAnswer": 2,
    "RenewalAnswer": 3,
    "RequestRefused": 3,
    "Status": 1,
    "StatusAnswer": 19,
    "TxnAnswer": 2,
    "TxnRequest": 3,
    "WatchAnswer": 5,
    "WatchPage": 5,
    "WatchRequest": 4,
    "Write": 3,
    "WriteAnswer": 2,
    "WriteRefused": 5,
}
"""The requests and answers of 0.6.0, with the number of their fields."""
_LATER_REASONS: Final = (
    RefusalReason.STORE_FULL,
    RefusalReason.RESTORING,
    RefusalReason.UNKNOWN_REQUEST,
    RefusalReason.UNKNOWN,
)


def is_readable(message: Any) -> bool:
    """Whether 0.6.0 knows this request or answer. An empty further field is not sent."""
    count = _FIELDS.get(type(message).__name__)
    if count is None or any(message[count:]):
        return False
    if isinstance(message, WriteAnswer):
        return all(one.outcome is not Outcome.RESTORING for one in message.results)
    if getattr(message, "loss", None) is Loss.RESTORED:
        return False
    return getattr(message, "reason", None) not in _LATER_REASONS


def level_needed(operation: Operation) -> int:
    """In a log with a lower level, this operation has no effect."""
    if isinstance(operation, AdvanceEpoch) and operation.confirmed is not None:
        return 6
    return _LEVELS.get(type(operation), 0)
