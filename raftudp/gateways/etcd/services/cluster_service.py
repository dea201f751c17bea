"""The services Cluster and Maintenance: what callers learn about the cluster."""

from typing import Final, NamedTuple

from raftudp.core.store.keys.intervals import NO_END
from raftudp.diagnosis.figures import measurements_of
from raftudp.diagnosis.measurements import Measurements
from raftudp.formats.wire.client_messages import StatusAnswer
from raftudp.formats.wire.replica_states import LEADER
from raftudp.gateways.etcd.context.etcd_caller import MEMBER_ID, EtcdCaller
from raftudp.gateways.etcd.protocol.failures import Code, EtcdError
from raftudp.gateways.etcd.protocol.messages import Proto, pb
from raftudp.gateways.shared.access.rights import Right

VERSION: Final = "3.5.24"
"""The etcd version that the gateway reports. Clients choose their features by this number.

See raftudp/gateways/etcd/README.md#the-reported-version.
"""
CLUSTER_VERSION: Final = "3.5.0"
SIZE_MINIMUM: Final = 1
"""The smallest `dbSize`, in bytes, that `Status` reports, as when the store is empty or its size is
unknown or hidden from the caller. It is not 0, because newer versions of etcdctl divide by it.
"""


class _Replica(NamedTuple):
    """What one replica reports."""

    leader_status: StatusAnswer | None
    """The replica's status if it is the leader, and otherwise None."""
    measured: Measurements


async def _ask_replica(caller: EtcdCaller) -> _Replica:
    """Fetch the status and memory use of the leader, or the memory use of another replica if no
    leader answers.
    """
    client = caller.gateway.client
    answers = {report.server: report.answer for report in await client.status() if report.answer}
    if not answers:
        return _Replica(None, Measurements())

    def rank(address: str) -> tuple[bool, int]:
        return answers[address].role == LEADER, answers[address].term

    address = max(answers, key=rank)
    answer = answers[address]
    leader_status = answer if answer.role == LEADER else None

    diagnoses = await client.ask_diagnosis([address])
    return _Replica(leader_status, measurements_of(diagnoses.get(address)))


async def list_members(caller: EtcdCaller, _request: Proto) -> Proto:
    """Cluster.MemberList: return a single member with the gateways' URLs. Clients connect to the
    listed URLs, so the replicas' addresses are not listed.

    The call needs no token, because Patroni makes it before authenticating. The answer reveals only
    the gateways' URLs and the cluster's ID.
    """
    urls = await caller.shared.member_urls.for_caller(caller.origin.url)
    response = caller.response(pb.MemberListResponse, 0)
    response.members.add(ID=MEMBER_ID, name="raftudp", peerURLs=urls, clientURLs=urls)
    return response


async def status(caller: EtcdCaller, _request: Proto) -> Proto:
    """Maintenance.Status: report the version, the leader and errors. The data size, the Raft term
    and the log indexes are reported only to callers with the right `status`.
    """
    response = caller.response(pb.StatusResponse, await caller.space.revision(stale=True))
    replica = await _ask_replica(caller)
    may_see = Right.STATUS in caller.token.rights.others

    response.version = VERSION
    response.dbSizeQuota = replica.measured.data_bytes_maximum or 0
    used_bytes = replica.measured.data_memory_bytes if may_see else None
    response.dbSize = response.dbSizeInUse = used_bytes or SIZE_MINIMUM

    if (leader := replica.leader_status) is None:
        response.errors.append("etcdserver: no leader")
        return response

    response.leader = MEMBER_ID
    if replica.measured.is_store_full:
        response.errors.append(f"memberID:{MEMBER_ID} alarm:NOSPACE ")
    if may_see:
        response.raftTerm = response.header.raft_term
        response.raftIndex = leader.commit_index
        response.raftAppliedIndex = leader.last_applied
    return response


async def alarm(caller: EtcdCaller, request: Proto) -> Proto:
    """Maintenance.Alarm: report NOSPACE while the store is full. There is no other alarm, and
    callers can't raise or clear it.
    """
    if request.action == pb.AlarmAction.ACTIVATE:
        raise EtcdError(Code.UNIMPLEMENTED, "raftudp: alarms begin and end by themselves")
    response = caller.response(pb.AlarmResponse, await caller.space.revision())
    if request.action != pb.AlarmAction.GET:
        return response

    replica = await _ask_replica(caller)
    if replica.measured.is_store_full:
        response.alarms.add(memberID=MEMBER_ID, alarm=pb.AlarmType.NOSPACE)
    return response


async def defragment(caller: EtcdCaller, _request: Proto) -> Proto:
    """Maintenance.Defragment. The store has nothing to defragment, but jobs expect a success."""
    return caller.response(pb.DefragmentResponse, await caller.space.revision(stale=True))


async def hash_keys(caller: EtcdCaller, request: Proto) -> Proto:
    """Maintenance.HashKV: return the checksum of all keys at a revision. Unlike etcd's, it covers
    no earlier versions, so compactions don't change it.
    """
    caller.require_read_right(b"", NO_END)
    found, current = await caller.shared.key_hashes.at(max(request.revision, 0))
    response = caller.response(pb.HashKVResponse, current)
    response.hash = found.value
    response.hash_revision = found.revision
    response.compact_revision = -1
    return response


async def hash_all(caller: EtcdCaller, _request: Proto) -> Proto:
    """Maintenance.Hash: the hash of `hash_keys` at the current revision."""
    caller.require_read_right(b"", NO_END)
    found, _ = await caller.shared.key_hashes.at(0)
    response = caller.response(pb.HashResponse, found.revision)
    response.hash = found.value
    return response
