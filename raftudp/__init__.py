"""raftudp: a key/value store whose replicas agree by Raft over plain UDP.

from raftudp import Client

with Client() as client:
    client.put("a", "1")
"""

import sys
from importlib import import_module
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    # With `as`, type checkers and editors take a name as exported.
    from raftudp.client.async_client import AsyncClient as AsyncClient
    from raftudp.client.blocking_client import Client as Client
    from raftudp.client.deletion import DELETE as DELETE
    from raftudp.client.deletion import Deletion as Deletion
    from raftudp.client.inspection.comparison import Comparison as Comparison
    from raftudp.client.inspection.comparison import ServerDigest as ServerDigest
    from raftudp.client.keys.leases import AsyncLease as AsyncLease
    from raftudp.client.keys.leases import Lease as Lease
    from raftudp.client.keys.types import LeaseInfo as LeaseInfo
    from raftudp.client.locks.async_lock import AsyncLock as AsyncLock
    from raftudp.client.locks.held_lock import AsyncHeld as AsyncHeld
    from raftudp.client.locks.held_lock import Held as Held
    from raftudp.client.locks.held_lock import Lock as Lock
    from raftudp.client.locks.lock_progress import Holder as Holder
    from raftudp.client.queues.async_queue import AsyncJob as AsyncJob
    from raftudp.client.queues.async_queue import AsyncJobQueue as AsyncJobQueue
    from raftudp.client.queues.failed_jobs import JobFailure as JobFailure
    from raftudp.client.queues.job_queue import Job as Job
    from raftudp.client.queues.job_queue import JobQueue as JobQueue
    from raftudp.client.queues.queue_keys import JobCounts as JobCounts
    from raftudp.client.requests import ConditionalChange as ConditionalChange
    from raftudp.client.results import Administered as Administered
    from raftudp.client.results import Change as Change
    from raftudp.client.results import Deleted as Deleted
    from raftudp.client.results import Dump as Dump
    from raftudp.client.results import FeatureLevel as FeatureLevel
    from raftudp.client.results import Fetched as Fetched
    from raftudp.client.results import Found as Found
    from raftudp.client.results import Items as Items
    from raftudp.client.results import Listing as Listing
    from raftudp.client.results import PrefixDeleted as PrefixDeleted
    from raftudp.client.results import Renewed as Renewed
    from raftudp.client.results import Reported as Reported
    from raftudp.client.results import ServerReport as ServerReport
    from raftudp.client.results import Swapped as Swapped
    from raftudp.client.results import Transacted as Transacted
    from raftudp.client.results import Written as Written
    from raftudp.client.typed.async_view import AsyncTypedMirror as AsyncTypedMirror
    from raftudp.client.typed.async_view import AsyncTypedView as AsyncTypedView
    from raftudp.client.typed.typed_mirror import TypedMirror as TypedMirror
    from raftudp.client.typed.typed_watches import AsyncTypedWatch as AsyncTypedWatch
    from raftudp.client.typed.typed_watches import TypedChange as TypedChange
    from raftudp.client.typed.typed_watches import TypedWatch as TypedWatch
    from raftudp.client.typed.view import TypedView as TypedView
    from raftudp.client.watches.async_watches import AsyncMirror as AsyncMirror
    from raftudp.client.watches.async_watches import AsyncWatch as AsyncWatch
    from raftudp.client.watches.mirror import Mirror as Mirror
    from raftudp.client.watches.watch_iterator import Watch as Watch
    from raftudp.core.consensus.vocabulary import Cluster as Cluster
    from raftudp.core.state_machines.protocol import Rejected as Rejected
    from raftudp.core.state_machines.protocol import StateMachine as StateMachine
    from raftudp.core.store.keys.items import Item as Item
    from raftudp.diagnosis.reports import Explanation as Explanation
    from raftudp.diagnosis.reports import ServerExplanation as ServerExplanation
    from raftudp.errors import CallRejected as CallRejected
    from raftudp.errors import ChangesLost as ChangesLost
    from raftudp.errors import ClientError as ClientError
    from raftudp.errors import Compacted as Compacted
    from raftudp.errors import ConfigurationError as ConfigurationError
    from raftudp.errors import FoundingError as FoundingError
    from raftudp.errors import FutureRevision as FutureRevision
    from raftudp.errors import InvalidRequest as InvalidRequest
    from raftudp.errors import InvalidValue as InvalidValue
    from raftudp.errors import JobLost as JobLost
    from raftudp.errors import KeyNotFound as KeyNotFound
    from raftudp.errors import LeaseExists as LeaseExists
    from raftudp.errors import LeaseNotFound as LeaseNotFound
    from raftudp.errors import LockHeld as LockHeld
    from raftudp.errors import LockLost as LockLost
    from raftudp.errors import NoAnswer as NoAnswer
    from raftudp.errors import NotDone as NotDone
    from raftudp.errors import OutcomeUnknown as OutcomeUnknown
    from raftudp.errors import RaftudpError as RaftudpError
    from raftudp.errors import RecoveryError as RecoveryError
    from raftudp.errors import RestoreInProgress as RestoreInProgress
    from raftudp.errors import SessionExpired as SessionExpired
    from raftudp.errors import StoreFull as StoreFull
    from raftudp.formats.wire.admin_messages import DiagnosisAnswer as DiagnosisAnswer
    from raftudp.formats.wire.admin_messages import HistoryAnswer as HistoryAnswer
    from raftudp.formats.wire.client_messages import StatusAnswer as StatusAnswer
    from raftudp.operations.local.local_cluster import LocalCluster as LocalCluster
    from raftudp.version import __version__ as __version__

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

if not TYPE_CHECKING:  # a type checker can't evaluate it, and would find no exported name
    __all__ = [name for names in _EXPORTS.values() for name in names]


def __getattr__(name: str) -> object:
    """Import an exported name on its first use."""
    # A command must get ready for signals before slow imports, and `Client` must not load asyncio.
    for module, names in _EXPORTS.items():
        if name in names:
            globals()[name] = getattr(import_module(module), name)
            return globals()[name]
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")


def __dir__() -> list[str]:
    return sorted(set(globals()).union(*_EXPORTS.values()))
