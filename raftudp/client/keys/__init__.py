"""`keyspace_of(client)`: range, put, delete, transaction, watch and leases, for both clients.

Other parts of raftudp use these calls. They are not for applications, and can change.
"""

from typing import TYPE_CHECKING

from raftudp.client.coroutines import blocking
from raftudp.core.store.keys.commands import Compare, DeleteRange, PutKey, Relation, Target, Txn
from raftudp.core.store.keys.records import KeyValue
from raftudp.errors import (
    Compacted,
    FutureRevision,
    KeyNotFound,
    LeaseExists,
    LeaseNotFound,
    StoreFull,
)

if TYPE_CHECKING:
    from raftudp.client.keys.batch_watches import RangeWatch
    from raftudp.client.keys.failures import LeaseForbidden, ReservedKey
    from raftudp.client.keys.keyspace import Keyspace
    from raftudp.client.keys.types import (
        LeaseInfo,
        LeaseList,
        Range,
        RangeResult,
        StepResult,
        TxnResult,
    )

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

if not TYPE_CHECKING:  # type checkers would accept any name

    def __getattr__(name: str) -> object:
        # Python locks a module before its package. If the package imported its modules, two threads
        # that make their first calls at the same time could wait for each other.
        if name in __all__:
            from raftudp.client.keys import failures, keyspace, types

            globals()[name] = (vars(keyspace) | vars(failures) | vars(types))[name]
            return globals()[name]
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
