"""`keyspace_of(client)`: range, put, delete, transaction, watch and leases, for both clients.

Other parts of raftudp use these calls. They are not for applications, and can change.
"""

from raftudp.client.coroutines import blocking
from raftudp.client.keys.failures import (
    LeaseExists,
    LeaseForbidden,
    ReservedKey,
)
from raftudp.client.keys.keyspace import Keyspace, RangeWatch
from raftudp.client.keys.types import (
    LeaseInfo,
    LeaseList,
    Range,
    RangeResult,
    StepResult,
    TxnResult,
)
from raftudp.core.store.keys.commands import Compare, DeleteRange, PutKey, Relation, Target, Txn
from raftudp.core.store.keys.records import KeyValue
from raftudp.errors import Compacted, FutureRevision, KeyNotFound, LeaseNotFound, StoreFull

__all__ = [
    "Compacted",
    "Compare",
    "DeleteRange",
    "FutureRevision",
    "KeyNotFound",
    "KeyValue",
    "Keyspace",
    "LeaseExists",
    "LeaseForbidden",
    "LeaseInfo",
    "LeaseList",
    "LeaseNotFound",
    "PutKey",
    "Range",
    "RangeResult",
    "RangeWatch",
    "Relation",
    "ReservedKey",
    "StepResult",
    "StoreFull",
    "Target",
    "Txn",
    "TxnResult",
    "blocking",
]
