"""The calls that etcd's API needs, for `raftudp.etcd`. They are not a public interface."""

from raftudp.client.keyspace.calls import Keyspace, RangeWatch
from raftudp.client.keyspace.failures import (
    Compacted,
    FutureRevision,
    KeyNotFound,
    LeaseExists,
    LeaseNotFound,
    ReservedKey,
)
from raftudp.client.keyspace.renewals import Renewals
from raftudp.client.keyspace.types import (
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
from raftudp.errors import StoreFull
from raftudp.store.key_records import KeyValue
from raftudp.store.keyspace_commands import Compare, Relation, Target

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
    "Renewals",
    "ReservedKey",
    "StoreFull",
    "Target",
    "Txn",
    "TxnResult",
]
