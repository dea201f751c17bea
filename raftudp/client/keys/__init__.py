"""`client.keys`: range, put, delete, transaction, watch and leases, for both clients.

Other parts of raftudp use these calls. They are not for applications, and can change.
"""

from raftudp.client.keys.calls import Keyspace, RangeWatch, blocking
from raftudp.client.keys.failures import (
    KeyNotFound,
    LeaseExists,
    ReservedKey,
)
from raftudp.client.keys.types import (
    DeleteRange,
    DeleteResult,
    Event,
    Events,
    LeaseInfo,
    LeaseList,
    PutKey,
    PutResult,
    Range,
    RangeResult,
    Txn,
    TxnResult,
)
from raftudp.errors import Compacted, FutureRevision, LeaseNotFound, StoreFull
from raftudp.store.keys.commands import Compare, Relation, Target
from raftudp.store.keys.records import KeyValue

__all__ = [
    "Compacted",
    "Compare",
    "DeleteRange",
    "DeleteResult",
    "Event",
    "Events",
    "FutureRevision",
    "KeyNotFound",
    "KeyValue",
    "Keyspace",
    "LeaseExists",
    "LeaseInfo",
    "LeaseList",
    "LeaseNotFound",
    "PutKey",
    "PutResult",
    "Range",
    "RangeResult",
    "RangeWatch",
    "Relation",
    "ReservedKey",
    "StoreFull",
    "Target",
    "Txn",
    "TxnResult",
    "blocking",
]
