"""The services Lock and Election. They use the same keys as `etcdctl lock` and `etcdctl elect`."""

import asyncio
from collections.abc import AsyncIterator, Coroutine
from contextlib import asynccontextmanager
from functools import partial
from typing import Any, Final, NamedTuple

from raftudp.client.keys.keyspace import new_lease_id
from raftudp.client.keys.types import Range, TxnResult
from raftudp.core.store.keys import commands
from raftudp.core.store.keys.commands import Compare, DeleteRange, PutKey, Relation, Target, Txn
from raftudp.core.store.keys.records import KeyValue
from raftudp.errors import ClientError, Compacted, InvalidRequest, LeaseNotFound
from raftudp.gateways.etcd.context.etcd_caller import EtcdCaller
from raftudp.gateways.etcd.context.lock_queues import QueuePlace, QueuePlaces
from raftudp.gateways.etcd.context.open_streams import OpenStream
from raftudp.gateways.etcd.context.watch_sources import RETRY_S
from raftudp.gateways.etcd.protocol import failures
from raftudp.gateways.etcd.protocol.answer_formats import fill_item
from raftudp.gateways.etcd.protocol.failures import Code, EtcdError
from raftudp.gateways.etcd.protocol.key_ranges import prefix_end
from raftudp.gateways.etcd.protocol.messages import Proto, pb
from raftudp.gateways.etcd.protocol.streams import MessageStream
from raftudp.gateways.etcd.services.audit import note_outcomes
from raftudp.gateways.etcd.services.plans import Later
from raftudp.gateways.shared.audit_words import Operation, Outcome
from raftudp.gateways.shared.change_feed import Reading
from raftudp.gateways.shared.turns import CALL_WORK, work_of
from raftudp.limits import KEY_BYTES_MAXIMUM

DEFAULT_TTL_S: Final = 60
"""Time to live of the lease that is created for a Lock, Campaign or Proclaim request without a
lease. As in etcd, the gateway does not renew it.
"""
LEAVE_S: Final = 3.0
"""Maximum time for which a failed Lock or Campaign call waits for the deletion of its key before it
returns its error. The deletion then continues in the background.
"""


class _Entry(NamedTuple):
    """A caller's key in the queue of a lock or an election, just after it was written."""

    item: KeyValue
    is_alone: bool
    """Whether this was the only key of its lock or election when it was written, so that the caller
    need not wait.
    """

    @property
    def place(self) -> QueuePlace:
        return QueuePlace(self.item.create_revision, self.item.key)


async def lock(caller: EtcdCaller, request: Proto) -> Later:
    """Lock.Lock: add the caller's key to the lock's queue. Returns a coroutine function that waits
    until the caller holds the lock.
    """
    entering = await _join(caller, Operation.LOCK, request.name, request.lease, b"")
    return Later(_wait_for_lock, caller, request.name, entering)


async def _wait_for_lock(caller: EtcdCaller, name: bytes, entering: asyncio.Task[_Entry]) -> Proto:
    item, revision = await _wait_until_first(caller, name, entering)
    response = caller.response(pb.LockResponse, revision)
    response.key = item.key
    return response


async def unlock(caller: EtcdCaller, request: Proto) -> Proto:
    """Lock.Unlock: release a lock by deleting its holder's key."""
    _check_key(caller, request.key)
    space = caller.shared.writes.keyspace_of(caller.share)
    async with caller.known.audited(Operation.RELEASE, request.key):
        deleted = await space.delete(DeleteRange(request.key))
    return caller.response(pb.UnlockResponse, deleted.revision)


async def campaign(caller: EtcdCaller, request: Proto) -> Later:
    """Election.Campaign: add the caller's key to the election's queue. Returns a coroutine function
    that waits until the caller is the leader.
    """
    entering = await _join(caller, Operation.CAMPAIGN, request.name, request.lease, request.value)
    return Later(_wait_to_lead, caller, request.name, entering)


async def _wait_to_lead(caller: EtcdCaller, name: bytes, entering: asyncio.Task[_Entry]) -> Proto:
    item, _ = await _wait_until_first(caller, name, entering)
    response = caller.response(pb.CampaignResponse, item.mod_revision)
    leader = response.leader
    leader.name = name
    leader.key = item.key
    leader.rev = item.create_revision
    leader.lease = item.lease
    return response


async def proclaim(caller: EtcdCaller, request: Proto) -> Proto:
    """Election.Proclaim: replace the value of the leader's key. Fails if that key was deleted."""
    is_leader = _leader_test(caller, request)
    leader = request.leader
    lease = leader.lease
    if not lease:
        lease = await _grant(caller, new_lease_id())

    put = PutKey(leader.key, request.value, lease)
    await caller.known.wait_for_log()
    result = await _write(caller, Operation.PROCLAIM, put, Txn((is_leader,), (put,)))
    if not result.outcomes[0]:
        raise EtcdError(*failures.NOT_ELECTED)
    return caller.response(pb.ProclaimResponse, result.revision)


async def resign(caller: EtcdCaller, request: Proto) -> Proto:
    """Election.Resign: delete the leader's key, if it still has the given creation revision."""
    is_leader = _leader_test(caller, request)
    txn = Txn((is_leader,), (DeleteRange(is_leader.key),))
    space = caller.shared.writes.keyspace_of(caller.share)
    leases = (request.leader.lease,)
    async with caller.known.audited(Operation.RESIGN, is_leader.key, leases=leases):
        result = await space.txn(txn)
        deleted = (is_leader.key,) if result.outcomes[0] else ()
        caller.known.note_executed(deleted, 0, leases)
    return caller.response(pb.ResignResponse, result.revision)


async def read_leader(caller: EtcdCaller, request: Proto) -> Proto:
    """Election.Leader: return the key and value of the election's current leader."""
    prefix = _prefix_of(caller, request.name)
    places = QueuePlaces()
    async with caller.large_call():
        while True:
            await places.read(caller.space, prefix)
            if (first := places.first) is None:
                raise EtcdError(*failures.NOBODY_ELECTED)

            item, revision = await _read(caller, first)
            if item is not None:
                size_bytes = len(item.value)
                if caller.reserve(size_bytes):
                    return _leader_response(caller, item, revision)
                del item
                await caller.wait_for_memory(size_bytes)
            places.begin()


async def observe(caller: EtcdCaller, stream: MessageStream) -> None:
    """Election.Observe: stream the election's current leader, and its later changes."""
    requests = await stream.receive()
    name = requests[0].name if requests else b""
    prefix = _prefix_of(caller, name)
    del requests
    stream.release_requests()

    async def send_all() -> None:
        latest = caller.shared.streams.latest
        await latest.refresh(requires_leader=caller.origin.requires_leader)
        start = latest.revision  # the queue may be behind this revision
        sent = (b"", 0)
        with caller.shared.lock_queues.use(prefix) as queue, queue.observe() as observer:
            while True:
                first, revision = await observer.next()
                await caller.share.take(CALL_WORK)
                sent = await _send_leader(caller, stream, first, max(revision, start), sent)

    await _as_stream(caller, send_all())


async def _send_leader(
    caller: EtcdCaller,
    stream: MessageStream,
    first: QueuePlace,
    revision: int,
    sent: tuple[bytes, int],
) -> tuple[bytes, int]:
    """Send an election's leader to an observer, unless it was sent already or its key is gone.
    `sent` and the return value are the key and the modification revision of the last leader sent.
    """
    sent_key, sent_revision = sent
    unsent = caller.shared.unsent_events.part_of(caller.share)

    while True:
        async with unsent.turn_to_read() as has_room:
            item, revision = await _read_with_patience(caller, first, revision)
        if item is None or (item.key == sent_key and item.mod_revision <= sent_revision):
            return sent
        if has_room or unsent.has_room():
            break
        del item

    reading = Reading(has_more=False, size_bytes=len(item.value))
    unsent.add(reading, reading.size_bytes)
    try:
        await caller.share.take(work_of(len(item.value)))
        await caller.confirm_with_patience()
        caller.require_read_right(item.key, b"")
        await stream.send(_leader_response(caller, item, revision))
    finally:
        unsent.remove(reading, reading.size_bytes)
    return item.key, item.mod_revision


# -- waiting --------------------------------------------------------------------------------------


async def _join(
    caller: EtcdCaller, operation: Operation, name: bytes, lease: int, value: bytes
) -> asyncio.Task[_Entry]:
    """Write the caller's key into the queue of the lock or election `name`. Returns the finished
    task of that write, which holds its result or error.
    """
    prefix = _prefix_of(caller, name)
    chosen = lease or new_lease_id()
    put = PutKey(b"%s%x" % (prefix, chosen), value, chosen)
    _check_key(caller, put.key)

    # Only the write's result tells which key to delete.
    caller.known.finish_changes_after_disconnect()
    if not lease:
        await _grant(caller, chosen)
    await caller.known.wait_for_log()  # not in the task, so that a cancelled call writes no key
    entering = asyncio.create_task(_enter(caller, operation, prefix, put))
    async with _leave_on_error(caller, prefix, entering):
        await asyncio.wait([entering])  # the write goes on if this call is cancelled
    return entering


async def _wait_until_first(
    caller: EtcdCaller, name: bytes, entering: asyncio.Task[_Entry]
) -> tuple[KeyValue, int]:
    """Wait until the caller's key is the first in the queue. Returns the key as it was written, and
    a revision at which it was the first. Raises EtcdError if the key was deleted.
    """
    prefix = name + b"/"
    async with _leave_on_error(caller, prefix, entering):
        entry = entering.result()
        if entry.is_alone:
            return entry.item, entry.item.mod_revision

        await _as_stream(caller, caller.shared.lock_queues.wait_for_turn(prefix, entry.place))
        await caller.share.take(CALL_WORK)
        await caller.confirm()
        caller.require_write_right(entry.item.key, b"")
        item, revision = await _read(caller, entry.place)  # the queue may be behind

    if item is None:
        raise EtcdError(*failures.SESSION_EXPIRED)
    return entry.item, revision


@asynccontextmanager
async def _leave_on_error(
    caller: EtcdCaller, prefix: bytes, entering: asyncio.Task[_Entry]
) -> AsyncIterator[None]:
    try:
        yield
    except BaseException:
        leaving = caller.gateway.start_task(_leave(caller, prefix, entering))
        # The write still runs if the gateway stops.
        leaving.add_done_callback(lambda _: entering.cancel())
        await asyncio.wait([leaving], timeout=LEAVE_S)
        raise


async def _enter(caller: EtcdCaller, operation: Operation, prefix: bytes, put: PutKey) -> _Entry:
    """Write the caller's key into the queue of a lock or an election.

    An existing key keeps its position in the queue. It is rewritten anyway, because the cleanup of
    an earlier failed call (`_leave`) would delete an unchanged key.
    """
    own = commands.GetRange(put.key, keys_only=True)
    count = commands.GetRange(prefix, prefix_end(prefix), 0)
    result = await _write(caller, operation, put, Txn((), (put, own, count)))
    _, own_read, count_read = result.steps
    return _Entry(own_read.items[0], is_alone=count_read.total == 1)


async def _leave(caller: EtcdCaller, prefix: bytes, entering: asyncio.Task[_Entry]) -> None:
    """Delete the caller's key from the queue after its call has ended without the lock. Retries
    until the cluster answers.

    Other calls of the same caller may use the same key. The key therefore stays if a later call has
    rewritten it, or if an earlier call holds the lock with it. The earlier call may get the lock at
    any moment, so the checks and the deletion are one transaction.
    """
    await asyncio.wait([entering])
    if entering.cancelled() or entering.exception() is not None:
        return

    entry = entering.result()
    gateway = caller.gateway
    key = entry.item.key
    cluster_id = gateway.client.cluster_id

    is_unchanged = Compare(key, b"", Target.MOD, Relation.EQUAL, entry.item.mod_revision)
    delete: DeleteRange | Txn = DeleteRange(key)
    if entry.item.version > 1:
        before = entry.item.create_revision - 1
        is_first = Compare(prefix, prefix_end(prefix), Target.CREATE, Relation.GREATER, before)
        delete = Txn((is_first,), (), (delete,))

    while gateway.client.cluster_id == cluster_id:
        try:
            result = await caller.space.txn(Txn((is_unchanged,), (delete,)))
        except InvalidRequest:  # the name has too many keys to compare, so the lease must end it
            return
        except ClientError:
            await asyncio.sleep(RETRY_S)
        else:
            if result.steps:
                change = (caller.token.name, caller.origin.address, Operation.DELETE, Outcome.DONE)
                gateway.log.audit_change(change, [key], 0, [entry.item.lease])
            return


async def _as_stream(caller: EtcdCaller, work: Coroutine[Any, Any, None]) -> None:
    """Run the coroutine `work` as an open stream. It is cancelled with an error if the token
    becomes invalid, the gateway stops, the cluster is replaced, or a required leader is lost.
    """
    running = OpenStream(
        caller.token, caller.origin.address, requires_leader=caller.origin.requires_leader
    )
    running.start(work, is_last=True)
    stop = partial(running.end, EtcdError(*failures.STOPPED))
    await caller.shared.streams.serve(running, on_new_cluster=stop)


# -- keys -----------------------------------------------------------------------------------------


def _prefix_of(caller: EtcdCaller, name: bytes) -> bytes:
    """The key prefix of the lock or election `name`. Raises EtcdError if the name is too long, or
    the caller may not read all keys with that prefix.
    """
    if len(name) >= KEY_BYTES_MAXIMUM:
        raise EtcdError(*failures.TOO_LARGE)
    prefix = name + b"/"
    caller.require_read_right(prefix, prefix_end(prefix))
    return prefix


def _check_key(caller: EtcdCaller, key: bytes) -> None:
    if not key:
        raise EtcdError(Code.UNKNOWN, failures.EMPTY_KEY[1])
    if len(key) > KEY_BYTES_MAXIMUM:
        raise EtcdError(*failures.TOO_LARGE)
    caller.require_write_right(key, b"")


def _leader_test(caller: EtcdCaller, request: Proto) -> Compare:
    if not request.HasField("leader"):
        raise EtcdError(*failures.NO_LEADER_FIELD)
    key = request.leader.key
    _check_key(caller, key)
    caller.require_read_right(key, b"")
    return Compare(key, b"", Target.CREATE, Relation.EQUAL, request.leader.rev)


async def _grant(caller: EtcdCaller, lease: int) -> int:
    async with caller.known.audited(Operation.GRANT, leases=(lease,)):
        return (await caller.space.grant(DEFAULT_TTL_S, lease)).id


async def _write(caller: EtcdCaller, operation: Operation, put: PutKey, txn: Txn) -> TxnResult:
    """Execute and audit `txn`, whose only write is `put`. Await `caller.known.wait_for_log` first,
    because this function does not wait for a backlog of the audit log.
    """
    size_bytes = len(put.key) + len(put.value)
    space = caller.shared.writes.keyspace_of(caller.share)
    try:
        async with caller.known.audited(
            operation, put.key, size_bytes=size_bytes, leases=(put.lease,), has_waited=True
        ):
            result = await space.txn(txn, within=caller.lease_prefixes())
            note_outcomes(caller, txn, result.outcomes)
            return result
    except LeaseNotFound:
        raise EtcdError(Code.UNKNOWN, failures.LEASE_NOT_FOUND[1]) from None


async def _read(
    caller: EtcdCaller, place: QueuePlace, revision: int = 0
) -> tuple[KeyValue | None, int]:
    """Read a key of a lock's queue. Returns the key, or None if it has left the queue, and the
    revision of the read.
    """
    result = await caller.shared.reads.read((Range(place.key, revision=revision), False))
    items = (item for item in result.items if item.create_revision == place.create_revision)
    return next(items, None), revision or result.revision


async def _read_with_patience(
    caller: EtcdCaller, place: QueuePlace, revision: int
) -> tuple[KeyValue | None, int]:
    """Like `_read`, but retry until the cluster answers. If `revision` is compacted, read at the
    current one.
    """
    while True:
        try:
            return await _read(caller, place, revision)
        except Compacted:
            revision = 0
        except ClientError:
            await asyncio.sleep(RETRY_S)


def _leader_response(caller: EtcdCaller, item: KeyValue, revision: int) -> Proto:
    response = caller.response(pb.LeaderResponse, revision)
    fill_item(response.kv, item)
    return response
