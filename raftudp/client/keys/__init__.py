"""The calls that etcd's API needs, for `raftudp.etcd`. They are not a public interface."""

from raftudp.client.keys.calls import Keyspace, RangeWatch
from raftudp.client.keys.failures import (
    Compacted,
    FutureRevision,
    KeyNotFound,
    LeaseExists,
    LeaseNotFound,
    ReservedKey,
)
from raftudp.client.keys.renewals import Renewals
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
from raftudp.errors import StoreFull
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
    "Renewals",
    "ReservedKey",
    "StoreFull",
    "Target",
    "Txn",
    "TxnResult",
]
