"""raftudp: a key/value store whose replicas agree by Raft over plain UDP.

from raftudp import Client

with Client() as client:
    client.put("a", "1")
"""

from __future__ import annotations

import sys
from importlib import import_module
from typing import TYPE_CHECKING

from raftudp.common.compat.moved_modules import MovedModules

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

sys.meta_path.append(MovedModules())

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

_HOMES = (
    "raftudp.errors",
    "raftudp.core.state_machines.protocol",
    "raftudp.client.blocking_client",
    "raftudp.client.deletion",
    "raftudp.client.results",
    "raftudp.client.requests",
    "raftudp.core.consensus.vocabulary",
    "raftudp.diagnosis.reports",
    "raftudp.client.locks.lock_progress",
    "raftudp.client.keys.types",
    "raftudp.client.locks.held_lock",
    "raftudp.client.keys.leases",
    "raftudp.client.watches.watch_iterator",
    "raftudp.client.watches.mirror",
    "raftudp.formats.wire.admin_messages",
    "raftudp.client.inspection.comparison",
    "raftudp.version",
    "raftudp.client.watches.async_watches",
    "raftudp.client.async_client",
    "raftudp.operations.local.local_cluster",
)
"""They are loaded in this order until one has the name, so the cheap ones are first."""
_TYPED_HOMES = (
    "raftudp.errors",
    "raftudp.client.typed.typed_watches",
    "raftudp.client.typed.view",
    "raftudp.client.queues.job_queue",
    "raftudp.client.typed.async_view",
    "raftudp.client.queues.async_queue",
)
"""The same for views and queues. Other programs must not load msgspec, and these not asyncio."""


def __getattr__(name: str) -> object:
    """Import an exported name on its first use."""
    # Import what is asked for when it is: a program gets ready for signals before it loads all.
    if name in __all__:
        is_typed = name.removeprefix("Async").startswith(("Typed", "Job"))
        for home in map(import_module, _TYPED_HOMES if is_typed else _HOMES):
            if hasattr(home, name):
                globals()[name] = getattr(home, name)
                return globals()[name]
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")


def __dir__() -> list[str]:
    return sorted({*globals(), *__all__})
