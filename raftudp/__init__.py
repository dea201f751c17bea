"""raftudp: a key/value store whose replicas agree by Raft over plain UDP.

from raftudp import Client

with Client() as client:
    client.put("a", "1")
"""

import sys
from importlib import import_module
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from raftudp.client.async_client import AsyncClient
    from raftudp.client.blocking_client import Client
    from raftudp.client.deletion import DELETE, Deletion
    from raftudp.client.inspection.comparison import Comparison, ServerDigest
    from raftudp.client.keys.leases import AsyncLease, Lease
    from raftudp.client.keys.types import LeaseInfo
    from raftudp.client.locks.async_lock import AsyncLock
    from raftudp.client.locks.held_lock import AsyncHeld, Held, Lock
    from raftudp.client.locks.lock_progress import Holder
    from raftudp.client.queues.async_queue import AsyncJob, AsyncJobQueue
    from raftudp.client.queues.failed_jobs import JobFailure
    from raftudp.client.queues.job_queue import Job, JobQueue
    from raftudp.client.queues.queue_keys import JobCounts
    from raftudp.client.requests import ConditionalChange
    from raftudp.client.results import (
        Administered,
        Change,
        Deleted,
        Dump,
        FeatureLevel,
        Fetched,
        Found,
        Items,
        Listing,
        PrefixDeleted,
        Renewed,
        Reported,
        ServerReport,
        Swapped,
        Transacted,
        Written,
    )
    from raftudp.client.typed.async_view import AsyncTypedMirror, AsyncTypedView
    from raftudp.client.typed.typed_mirror import TypedMirror
    from raftudp.client.typed.typed_watches import AsyncTypedWatch, TypedChange, TypedWatch
    from raftudp.client.typed.view import TypedView
    from raftudp.client.watches.async_watches import AsyncMirror, AsyncWatch
    from raftudp.client.watches.mirror import Mirror
    from raftudp.client.watches.watch_iterator import Watch
    from raftudp.core.consensus.vocabulary import Cluster
    from raftudp.core.state_machines.protocol import Rejected, StateMachine
    from raftudp.core.store.keys.items import Item
    from raftudp.diagnosis.reports import Explanation, ServerExplanation
    from raftudp.errors import (
        CallRejected,
        ChangesLost,
        ClientError,
        Compacted,
        ConfigurationError,
        FoundingError,
        FutureRevision,
        InvalidRequest,
        InvalidValue,
        JobLost,
        KeyNotFound,
        LeaseExists,
        LeaseNotFound,
        LockHeld,
        LockLost,
        NoAnswer,
        NotDone,
        OutcomeUnknown,
        RaftudpError,
        RecoveryError,
        RestoreInProgress,
        SessionExpired,
        StoreFull,
    )
    from raftudp.formats.wire.admin_messages import DiagnosisAnswer, HistoryAnswer
    from raftudp.formats.wire.client_messages import StatusAnswer
    from raftudp.operations.local.local_cluster import LocalCluster
    from raftudp.version import __version__

if sys.platform == "win32":
    raise ImportError(
        "raftudp does not run on Windows: install it in WSL, or use a gateway that runs on Linux."
    )

_EXPORTS = {
    "raftudp.client.async_client": ("AsyncClient",),
    "raftudp.client.blocking_client": ("Client",),
    "raftudp.client.deletion": ("DELETE", "Deletion"),
    "raftudp.client.inspection.comparison": ("Comparison", "ServerDigest"),
    "raftudp.client.keys.leases": ("AsyncLease", "Lease"),
    "raftudp.client.keys.types": ("LeaseInfo",),
    "raftudp.client.locks.async_lock": ("AsyncLock",),
    "raftudp.client.locks.held_lock": ("AsyncHeld", "Held", "Lock"),
    "raftudp.client.locks.lock_progress": ("Holder",),
    "raftudp.client.queues.async_queue": ("AsyncJob", "AsyncJobQueue"),
    "raftudp.client.queues.failed_jobs": ("JobFailure",),
    "raftudp.client.queues.job_queue": ("Job", "JobQueue"),
    "raftudp.client.queues.queue_keys": ("JobCounts",),
    "raftudp.client.requests": ("ConditionalChange",),
    "raftudp.client.results": (
        "Administered",
        "Change",
        "Deleted",
        "Dump",
        "FeatureLevel",
        "Fetched",
        "Found",
        "Items",
        "Listing",
        "PrefixDeleted",
        "Renewed",
        "Reported",
        "ServerReport",
        "Swapped",
        "Transacted",
        "Written",
    ),
    "raftudp.client.typed.async_view": ("AsyncTypedMirror", "AsyncTypedView"),
    "raftudp.client.typed.typed_mirror": ("TypedMirror",),
    "raftudp.client.typed.typed_watches": ("AsyncTypedWatch", "TypedChange", "TypedWatch"),
    "raftudp.client.typed.view": ("TypedView",),
    "raftudp.client.watches.async_watches": ("AsyncMirror", "AsyncWatch"),
    "raftudp.client.watches.mirror": ("Mirror",),
    "raftudp.client.watches.watch_iterator": ("Watch",),
    "raftudp.core.consensus.vocabulary": ("Cluster",),
    "raftudp.core.state_machines.protocol": ("Rejected", "StateMachine"),
    "raftudp.core.store.keys.items": ("Item",),
    "raftudp.diagnosis.reports": ("Explanation", "ServerExplanation"),
    "raftudp.errors": (
        "CallRejected",
        "ChangesLost",
        "ClientError",
        "Compacted",
        "ConfigurationError",
        "FoundingError",
        "FutureRevision",
        "InvalidRequest",
        "InvalidValue",
        "JobLost",
        "KeyNotFound",
        "LeaseExists",
        "LeaseNotFound",
        "LockHeld",
        "LockLost",
        "NoAnswer",
        "NotDone",
        "OutcomeUnknown",
        "RaftudpError",
        "RecoveryError",
        "RestoreInProgress",
        "SessionExpired",
        "StoreFull",
    ),
    "raftudp.formats.wire.admin_messages": ("DiagnosisAnswer", "HistoryAnswer"),
    "raftudp.formats.wire.client_messages": ("StatusAnswer",),
    "raftudp.operations.local.local_cluster": ("LocalCluster",),
    "raftudp.version": ("__version__",),
}
"""The exported names, by the module that defines them."""

# Type checkers and editors read only a literal list.
__all__ = [
    "DELETE",
    "Administered",
    "AsyncClient",
    "AsyncHeld",
    "AsyncJob",
    "AsyncJobQueue",
    "AsyncLease",
    "AsyncLock",
    "AsyncMirror",
    "AsyncTypedMirror",
    "AsyncTypedView",
    "AsyncTypedWatch",
    "AsyncWatch",
    "CallRejected",
    "Change",
    "ChangesLost",
    "Client",
    "ClientError",
    "Cluster",
    "Compacted",
    "Comparison",
    "ConditionalChange",
    "ConfigurationError",
    "Deleted",
    "Deletion",
    "DiagnosisAnswer",
    "Dump",
    "Explanation",
    "FeatureLevel",
    "Fetched",
    "Found",
    "FoundingError",
    "FutureRevision",
    "Held",
    "HistoryAnswer",
    "Holder",
    "InvalidRequest",
    "InvalidValue",
    "Item",
    "Items",
    "Job",
    "JobCounts",
    "JobFailure",
    "JobLost",
    "JobQueue",
    "KeyNotFound",
    "Lease",
    "LeaseExists",
    "LeaseInfo",
    "LeaseNotFound",
    "Listing",
    "LocalCluster",
    "Lock",
    "LockHeld",
    "LockLost",
    "Mirror",
    "NoAnswer",
    "NotDone",
    "OutcomeUnknown",
    "PrefixDeleted",
    "RaftudpError",
    "RecoveryError",
    "Rejected",
    "Renewed",
    "Reported",
    "RestoreInProgress",
    "ServerDigest",
    "ServerExplanation",
    "ServerReport",
    "SessionExpired",
    "StateMachine",
    "StatusAnswer",
    "StoreFull",
    "Swapped",
    "Transacted",
    "TypedChange",
    "TypedMirror",
    "TypedView",
    "TypedWatch",
    "Watch",
    "Written",
    "__version__",
]

if not TYPE_CHECKING:  # a type checker that sees `__getattr__` accepts any misspelt name

    def __getattr__(name: str) -> object:
        """Import an exported name on its first use.

        A command must get ready for signals before slow imports, and `Client` must not load
        asyncio.
        """
        for module, names in _EXPORTS.items():
            if name in names:
                globals()[name] = getattr(import_module(module), name)
                return globals()[name]
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")


def __dir__() -> list[str]:
    names = set(globals())
    names.update(*_EXPORTS.values())
    return sorted(names)
