"""The calls of the API: their paths in gRPC and JSON, and the functions that answer them."""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from functools import cached_property
from typing import Final

from raftudp.gateways.etcd.context.etcd_caller import EtcdCaller
from raftudp.gateways.etcd.protocol.failures import Code, EtcdError
from raftudp.gateways.etcd.protocol.messages import Proto, pb
from raftudp.gateways.etcd.protocol.streams import MessageStream
from raftudp.gateways.etcd.services import (
    auth_service,
    cluster_service,
    health_service,
    kv_service,
    lease_service,
    lock_service,
    watch_service,
)
from raftudp.gateways.etcd.services.plans import Later, Plan

_PACKAGES: Final = {"Lock": "v3lockpb", "Election": "v3electionpb", "Health": "grpc.health.v1"}
"""The protobuf package of each service that is not in `etcdserverpb`."""


@dataclass(frozen=True)
class Method:
    """One method of the API. Exactly one of `answer`, `stream` and `plan` is set."""

    name: str
    """`SERVICE/METHOD`, as at the end of the path in gRPC."""
    json_paths: str
    """The method's paths in the JSON API, without the leading `/v3/` and separated by spaces. Empty
    if the method exists only in gRPC.
    """
    request: Proto
    """The protobuf class of the method's requests."""
    answer: Callable[[EtcdCaller, Proto], Awaitable[Proto]] | None = None
    stream: Callable[[EtcdCaller, MessageStream], Awaitable[None]] | None = None
    plan: Callable[[EtcdCaller, Proto], Plan | Later] | None = None
    needs_token: bool = True
    work_of: Callable[[Proto], int] | None = None
    """A function that estimates the units of work of a gRPC request, for a method with a `plan`. If
    None, such a request counts as `SMALL_CALL_WORK`.
    """
    waits: bool = False
    """Whether the method may wait indefinitely for its single response, as for a lock. Such a call
    counts against the limits on streams. Its `answer` returns a coroutine function that does the
    waiting, so that the request can be freed first.
    """
    is_impatient: bool = False
    """Whether a stream of this method that requires a leader ends as soon as the gateway is cut off
    from it, even during the check of its token.
    """
    needs_arrivals: bool = False
    """Whether the method's `stream` calls `MessageStream.take_arrival`."""

    @cached_property
    def is_lasting(self) -> bool:
        """Whether a call of this method may stay open for ever."""
        return self.waits or self.stream is not None

    @cached_property
    def path(self) -> str:
        """The path in gRPC. It also names the call in metrics and log lines."""
        return f"/{_PACKAGES.get(self.name.partition('/')[0], 'etcdserverpb')}.{self.name}"


METHODS: Final = (
    Method("KV/Range", "kv/range", pb.RangeRequest, plan=kv_service.read_range),
    Method("KV/Put", "kv/put", pb.PutRequest, plan=kv_service.put),
    Method("KV/DeleteRange", "kv/deleterange", pb.DeleteRangeRequest, plan=kv_service.delete_range),
    Method("KV/Txn", "kv/txn", pb.TxnRequest, plan=kv_service.transact, work_of=kv_service.work_of),
    Method("KV/Compact", "kv/compaction", pb.CompactionRequest, kv_service.compact),
    Method(
        "Watch/Watch", "watch", pb.WatchRequest, stream=watch_service.watch, needs_arrivals=True
    ),
    Method("Lease/LeaseGrant", "lease/grant", pb.LeaseGrantRequest, lease_service.grant),
    Method(
        "Lease/LeaseRevoke",
        "lease/revoke kv/lease/revoke",
        pb.LeaseRevokeRequest,
        lease_service.revoke,
    ),
    Method(
        "Lease/LeaseKeepAlive",
        "lease/keepalive",
        pb.LeaseKeepAliveRequest,
        stream=lease_service.keep_alive,
        is_impatient=True,
    ),
    Method(
        "Lease/LeaseTimeToLive",
        "lease/timetolive kv/lease/timetolive",
        pb.LeaseTimeToLiveRequest,
        lease_service.time_to_live,
    ),
    Method(
        "Lease/LeaseLeases",
        "lease/leases kv/lease/leases",
        pb.LeaseLeasesRequest,
        lease_service.list_leases,
    ),
    Method(
        "Cluster/MemberList",
        "cluster/member/list",
        pb.MemberListRequest,
        cluster_service.list_members,
        needs_token=False,
    ),
    Method("Maintenance/Status", "maintenance/status", pb.StatusRequest, cluster_service.status),
    Method("Maintenance/Alarm", "maintenance/alarm", pb.AlarmRequest, cluster_service.alarm),
    Method(
        "Maintenance/Defragment",
        "maintenance/defragment",
        pb.DefragmentRequest,
        cluster_service.defragment,
    ),
    Method("Maintenance/Hash", "maintenance/hash", pb.HashRequest, cluster_service.hash_all),
    Method("Maintenance/HashKV", "maintenance/hashkv", pb.HashKVRequest, cluster_service.hash_keys),
    Method("Lock/Lock", "lock/lock", pb.LockRequest, lock_service.lock, waits=True),
    Method("Lock/Unlock", "lock/unlock", pb.UnlockRequest, lock_service.unlock),
    Method(
        "Election/Campaign",
        "election/campaign",
        pb.CampaignRequest,
        lock_service.campaign,
        waits=True,
    ),
    Method("Election/Proclaim", "election/proclaim", pb.ProclaimRequest, lock_service.proclaim),
    Method("Election/Leader", "election/leader", pb.LeaderRequest, lock_service.read_leader),
    Method("Election/Observe", "election/observe", pb.LeaderRequest, stream=lock_service.observe),
    Method("Election/Resign", "election/resign", pb.ResignRequest, lock_service.resign),
    Method("Health/Check", "", pb.HealthCheckRequest, health_service.check, needs_token=False),
    Method("Health/List", "", pb.HealthListRequest, health_service.list_all, needs_token=False),
    Method(
        "Health/Watch", "", pb.HealthCheckRequest, stream=health_service.watch, needs_token=False
    ),
    Method(
        "Auth/Authenticate",
        "auth/authenticate",
        pb.AuthenticateRequest,
        auth_service.authenticate,
        needs_token=False,
    ),
    Method(
        "Auth/AuthStatus",
        "auth/status",
        pb.AuthStatusRequest,
        auth_service.status,
        needs_token=False,
    ),
)
_BY_GRPC_PATH: Final = {one.path.encode(): one for one in METHODS}
BY_JSON_PATH: Final = {
    f"/{version}/{path}": one
    for one in METHODS
    for path in one.json_paths.split()
    for version in ("v3", "v3beta", "v3alpha")
}

_ADVICE: Final = (
    ("auth", "declare users in the gateway's --users-file, or create tokens with `raftudp access`"),
    ("member", "use `raftudp member add` and `raftudp member remove`"),
    ("snapshot", "use `raftudp backup`"),
    ("leader", "use `raftudp leader transfer`"),
    ("downgrade", "see the page on upgrades in raftudp's manual"),
    ("rangestream", "use Range, or `etcdctl get` without --stream. Kubernetes does so by itself"),
    ("/v2", "only etcd's v3 API is served. Set the client to version 3"),
)
"""Pairs of a substring of a request path (in lower case) and advice. The error for an unimplemented
call includes the advice of the first pair that matches its path.
"""


def grpc_method(path: bytes) -> Method:
    """The `Method` with this gRPC path. Raises EtcdError if the method is not implemented."""
    if (method := _BY_GRPC_PATH.get(path)) is None:
        raise unimplemented(path.decode("latin-1"))
    return method


def unimplemented(path: str) -> EtcdError:
    """The error for a path that is not served. It says what to use instead."""
    found = (advice for word, advice in _ADVICE if word in path.lower())
    advice = next(found, "the page on etcd in raftudp's manual lists all calls")
    return EtcdError(Code.UNIMPLEMENTED, f"raftudp does not have this call of etcd: {advice}")
