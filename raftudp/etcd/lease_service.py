"""The service Lease."""

from __future__ import annotations

import asyncio
from typing import Final

from raftudp.client.keyspace import LeaseNotFound
from raftudp.etcd import failures
from raftudp.etcd.etcd_caller import EtcdCaller
from raftudp.etcd.failures import EtcdError
from raftudp.etcd.messages import Proto, pb
from raftudp.etcd.streams import MessageStream, until_first_ends

TTL_S_MINIMUM: Final = 2
"""etcd with its default settings raises shorter times to this."""
TTL_S_MAXIMUM: Final = 9_000_000_000


async def grant(caller: EtcdCaller, request: Proto) -> Proto:
    """Lease.LeaseGrant."""
    await caller.may_use_leases([])
    if request.TTL > TTL_S_MAXIMUM:
        raise EtcdError(*failures.LEASE_TOO_LONG)
    with caller.audited("grant"):
        lease = await caller.space.grant(max(request.TTL, TTL_S_MINIMUM), request.ID)
    response = caller.response(pb.LeaseGrantResponse, lease.revision)
    response.ID, response.TTL = lease.lease, lease.granted_s
    return response


async def revoke(caller: EtcdCaller, request: Proto) -> Proto:
    """Lease.LeaseRevoke."""
    await caller.may_use_leases([request.ID])
    with caller.audited("revoke", b"%x" % request.ID):
        revision = await caller.space.revoke(request.ID)
    return caller.response(pb.LeaseRevokeResponse, revision)


async def keep_alive(caller: EtcdCaller, stream: MessageStream) -> None:
    """Lease.LeaseKeepAlive. A client sends the requests for all its leases on one stream, so those
    that arrive together are sent to the cluster together.
    """

    async def answer_all() -> None:
        while requests := await stream.receive():
            await caller.confirm()
            renewals = (_renew(caller, request.ID) for request in requests)
            for response in await asyncio.gather(*renewals, return_exceptions=True):
                if isinstance(response, BaseException):
                    raise response
                await stream.send(response)

    await until_first_ends(answer_all(), caller.wait_for_end())


async def _renew(caller: EtcdCaller, lease_id: int) -> Proto:
    await caller.may_use_leases([lease_id])
    try:
        lease = await caller.space.keep_alive(lease_id)
        revision, ttl_s = lease.revision, lease.granted_s
    except LeaseNotFound:
        revision, ttl_s = await caller.space.revision(), 0
    response = caller.response(pb.LeaseKeepAliveResponse, revision)
    response.ID, response.TTL = lease_id, ttl_s
    return response


async def time_to_live(caller: EtcdCaller, request: Proto) -> Proto:
    """Lease.LeaseTimeToLive."""
    try:
        lease = await caller.space.time_to_live(request.ID, with_keys=request.keys)
    except LeaseNotFound:
        response = caller.response(pb.LeaseTimeToLiveResponse, await caller.space.revision())
        response.ID, response.TTL = request.ID, -1
        return response
    for key in lease.keys:
        caller.may_read(key, b"")
    response = caller.response(pb.LeaseTimeToLiveResponse, lease.revision)
    response.ID, response.TTL, response.grantedTTL = request.ID, int(lease.left_s), lease.granted_s
    response.keys.extend(lease.keys)
    return response


async def list_leases(caller: EtcdCaller, _request: Proto) -> Proto:
    """Lease.LeaseLeases."""
    found = await caller.space.leases()
    response = caller.response(pb.LeaseLeasesResponse, found.revision)
    for lease in found.leases:
        response.leases.add(ID=lease)
    return response
