"""The services Cluster and Maintenance: what callers learn about the cluster."""

from __future__ import annotations

from typing import Final

from raftudp.client.inspection.data_use import data_use
from raftudp.diagnosis.advice import STORE_FULL
from raftudp.etcd.context.etcd_caller import MEMBER_ID, EtcdCaller
from raftudp.etcd.protocol.failures import Code, EtcdError
from raftudp.etcd.protocol.key_ranges import NO_END
from raftudp.etcd.protocol.messages import Proto, pb
from raftudp.serving.access.rights import Right

VERSION: Final = "3.5.16"
"""The tests compare raftudp with this etcd. Clients choose their features by this number."""
CLUSTER_VERSION: Final = "3.5.0"


async def list_members(caller: EtcdCaller, _request: Proto) -> Proto:
    """Cluster.MemberList. Clients connect to these addresses, so they are not the replicas'.

    Patroni asks before it authenticates. The answer has only these addresses and the cluster's ID.
    """
    urls = await caller.shared.member_urls.for_caller(caller.origin.url)
    response = caller.response(pb.MemberListResponse, 0)
    response.members.add(ID=MEMBER_ID, name="raftudp", peerURLs=urls, clientURLs=urls)
    return response


async def status(caller: EtcdCaller, _request: Proto) -> Proto:
    """Maintenance.Status. The figures of the cluster need the right `status`."""
    response = caller.response(pb.StatusResponse, await caller.space.revision(stale=True))
    response.version = VERSION
    client = caller.gateway.client
    answers = {report.server: report.answer for report in await client.status() if report.answer}
    address = next((each for each, answer in answers.items() if answer.role == "leader"), None)
    if address is None:
        response.errors.append("etcdserver: no leader")
        return response
    response.leader = MEMBER_ID
    if Right.STATUS in caller.token.rights.others:
        leader = answers[address]
        use = data_use((await client.ask_diagnosis([address])).get(address))
        response.raftTerm, response.raftIndex = response.header.raft_term, leader.commit_index
        response.raftAppliedIndex = leader.last_applied
        response.dbSize = response.dbSizeInUse = use.data_memory_bytes if use else 0
    return response


async def alarm(caller: EtcdCaller, request: Proto) -> Proto:
    """Maintenance.Alarm. The only alarm says that the store is full, and ends by itself."""
    if request.action == pb.AlarmAction.ACTIVATE:
        raise EtcdError(Code.UNIMPLEMENTED, "raftudp: alarms begin and end by themselves")
    response = caller.response(pb.AlarmResponse, await caller.space.revision())
    if request.action == pb.AlarmAction.GET:
        if (await caller.gateway.client.explain()).cause == STORE_FULL.cause:
            response.alarms.add(memberID=MEMBER_ID, alarm=pb.AlarmType.NOSPACE)
    return response


async def defragment(caller: EtcdCaller, _request: Proto) -> Proto:
    """Maintenance.Defragment. The store has nothing to defragment, but jobs expect a success."""
    return caller.response(pb.DefragmentResponse, await caller.space.revision(stale=True))


async def hash_keys(caller: EtcdCaller, request: Proto) -> Proto:
    """Maintenance.HashKV. Unlike etcd's, the hash has no history, so compactions don't matter."""
    caller.may_read(b"", NO_END)
    found, current = await caller.shared.key_hashes.at(max(request.revision, 0))
    response = caller.response(pb.HashKVResponse, current)
    response.hash, response.hash_revision = found.value, found.revision
    response.compact_revision = -1
    return response


async def hash_all(caller: EtcdCaller, _request: Proto) -> Proto:
    """Maintenance.Hash. It is the same hash at the current revision."""
    caller.may_read(b"", NO_END)
    found, _ = await caller.shared.key_hashes.at(0)
    response = caller.response(pb.HashResponse, found.revision)
    response.hash = found.value
    return response
