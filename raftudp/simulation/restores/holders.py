"""Simulated clients that keep renewing a lock. They test the renewals that a leader answers early,
before applying them, while it is switching to a restored store.
"""

from abc import abstractmethod
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Final

from raftudp.client.keys.types import LeaseInfo, Range
from raftudp.client.requests import ClientOperation, Get, Question
from raftudp.client.results import Found, Renewed, Transacted, Value
from raftudp.core.store.commands import Outcome, PutWithTtl, RenewTtl
from raftudp.core.store.keys.commands import DeleteRange, PutKey, Txn
from raftudp.core.store.restores.commands import LeaseRule
from raftudp.errors import ClientError, LeaseNotFound
from raftudp.formats.wire.client_messages import LifetimeAnswer, LifetimeRequest
from raftudp.limits import LOCK_PREFIX
from raftudp.simulation.checks.instance_state import Moment
from raftudp.simulation.checks.rising_revisions import Told
from raftudp.simulation.checks.violations import Violation
from raftudp.simulation.models.keyspace_model import KeysAt, KeyspaceModel, select
from raftudp.simulation.models.witness import Model
from raftudp.simulation.users.keyspace_users import KeyspaceUser

TTL_S: Final = 2
TTL_MS: Final = 1_000 * TTL_S
RENEWAL_US: Final = 300_000
"""The longest pause of a client between two renewals of its lock."""


class RenewingUser(KeyspaceUser):
    """The base class of simulated clients that acquire a lock and keep renewing it."""

    is_steady = False
    """Whether the client keeps renewing its lock until it loses the lock or the run ends. Otherwise
    it stops at a random time.
    """
    renewed_us = 0
    """The time at which the client sent the latest renewal that was confirmed."""
    paused_until_us = 0
    losses = 0
    """The number of times that a renewal showed that the client had lost its lock. Errors such as
    timeouts are not counted.
    """

    @abstractmethod
    async def _act(self) -> None:
        """Try to acquire the lock, and keep renewing it for a while."""

    async def _keep(self, renew: Callable[[], Awaitable[bool]]) -> None:
        while not self._is_finishing and (self.is_steady or self._random.random() > 0.05):
            sent_us = self._schedule.now_us
            if sent_us >= self.paused_until_us:
                if not await renew():
                    self.losses += 1
                    return
                self.renewed_us = sent_us
            await self._sleep(self._random.randrange(RENEWAL_US))


class EtcdHolder(RenewingUser):
    """A client that holds an etcd-style lock: each contender writes the key NAME/LEASE-ID, and the
    owner of the oldest key has the lock.
    """

    queue = b"q"

    async def _act(self) -> None:
        await self._grant(TTL_S)
        key = b"%b/%x" % (self.queue, self._lease)
        await self._space.put(PutKey(key, self._new_value(), self._lease))

        waiting = Range(self.queue + b"/", self.queue + b"0")
        while not self._is_finishing and await self._renew_lease():
            began = self._checks.moment()
            items = (await self._space.range(waiting)).items
            if key not in [item.key for item in items]:
                return

            if min(items, key=lambda item: item.create_revision).key == key:
                await self._keep(partial(self._renew_lock, key, waiting, began))
                # The lease stays for a while, so a backup may have a key that it has lost.
                await self._space.txn(Txn((), (DeleteRange(key, b""),), ()))
                return
            await self._sleep(RENEWAL_US)

    async def _renew_lease(self) -> bool:
        await self._renew(TTL_S)
        return bool(self._lease)

    async def _renew_at_leader(self, lease: int) -> LeaseInfo:
        """Renew the lease. Like the etcd gateway, it asks again until the leader knows the
        answer.
        """
        while (result := (await self._space.renew([lease])).get(lease)) is None:
            await self._sleep(RENEWAL_US // 6)
        if isinstance(result, ClientError):
            raise result
        if not result.ttl:
            raise LeaseNotFound
        return result

    async def _renew_lock(self, key: bytes, waiting: Range, began: Moment) -> bool:
        lease = self._lease
        now = self._checks.moment()

        def check(model: KeyspaceModel) -> None:
            replaced = [s.index for s in model.switches if s.rule is LeaseRule.BACKUP]
            ends = (*replaced, *model.expiries.get(lease, ()))
            if any(began.committed < index <= now.committed for index in ends):
                return  # `_expect_life` checks that no lease expires early

            moment = model.between(now.committed, now.committed)[0]
            items = select(moment.keys, *waiting[:2])
            if not items or min(items, key=lambda item: item.create_revision).key != key:
                raise Violation("lock", f"{self.name} holds {key!r}, but the queue is {items}")

        if not await self._renew_lease():
            return False
        if now.cluster is not None and began.cluster == now.cluster == self._answered_by[-1]:
            self._seen.checks.append((now.cluster, check))
        return True


class LoggingEtcdHolder(EtcdHolder):
    """An `EtcdHolder` that renews its lease through the log, with `KeepLease` commands."""

    async def _renew_lease(self) -> bool:
        await self._renew(TTL_S, in_log=True)
        return bool(self._lease)


class LockHolder(RenewingUser):
    """A client that holds a raftudp lock that no other client competes for, and renews it as the
    Python client does.
    """

    @property
    def key(self) -> bytes:
        """The key of this client's lock."""
        return LOCK_PREFIX + self.name.encode()

    async def _act(self) -> None:
        if await self._call(PutWithTtl(self.key, self._new_value(), TTL_MS, 0, 1)):
            found = await self._call(Get(self.key))
            if isinstance(found, Found) and found.item is not None:
                await self._keep(partial(self._renew_lock, found.item.value))
        await self._sleep(RENEWAL_US)

    async def _renew_lock(self, value: bytes) -> bool:
        return bool(await self._call(RenewTtl(self.key, value, TTL_MS)))

    async def _call(self, operation: ClientOperation) -> Value:
        """Run an operation, and return its result or raise ClientError. The results of key reads
        and writes are recorded for a later comparison with the log.
        """
        began = self._checks.moment()
        invoked_us = self._schedule.now_us
        seen = self._seen
        result = await self._result_of(operation)
        if isinstance(result, ClientError):
            raise result

        record = self._checks.epoch_record(self._answered_by.pop())
        if record is None or not isinstance(result, Found | Renewed | Transacted):
            return result

        cluster = record.cluster
        before = began.committed if began.cluster == cluster else 0
        after = len(record.committed)
        if isinstance(result, Found):
            revision = result.applied_index
            check = partial(_check_get, self.key, result, before, after)
        else:
            revision = result.revision
            check = partial(_check_write, result, before, after)

        seen.log_checks.append((cluster, check))
        seen.told.append(Told(revision, False, invoked_us, self._schedule.now_us, result))
        seen.highest[cluster.cluster_id] = max(revision, seen.highest.get(cluster.cluster_id, 0))
        return result


class GatewayHolder(LockHolder):
    """A client that renews its lock as the HTTP gateway does: it reads the lock's key and remaining
    time to live, and then writes the key again.
    """

    async def _renew_lock(self, value: bytes) -> bool:
        found = await self._call(Get(self.key))
        if not isinstance(found, Found) or found.item is None or found.item.value != value:
            return False
        lifetime = await self._call(Question(LifetimeRequest(0, self.key)))
        assert isinstance(lifetime, LifetimeAnswer)
        again = PutWithTtl(self.key, value, TTL_MS, found.item.revision, None)
        return bool(lifetime.left_us and await self._call(again))


HOLDERS: Final[tuple[type[RenewingUser], ...]] = (
    EtcdHolder,
    LoggingEtcdHolder,
    LockHolder,
    GatewayHolder,
)


def _check_get(key: bytes, found: Found, before: int, after: int, model: Model) -> None:
    def has_item(moment: KeysAt) -> bool:
        item = moment.keys.get(key)
        told = found.item
        if item is None or told is None:
            return item is None and told is None
        return (item.value, item.mod_revision) == (told.value, told.revision)

    named = model.keyspace.at_revision(found.applied_index)
    during_call = model.keyspace.between(before, after)
    if not has_item(named) or not any(map(has_item, during_call)):
        raise Violation("renewal", f"{found} is not the lock between {before} and {after}")


def _check_write(result: Renewed | Transacted, before: int, after: int, model: Model) -> None:
    index = model.indexes.get(result.request_id, 0)
    if not before < index <= after:
        raise Violation("renewal", f"{result} was not executed between {before} and {after}")

    _, outcome = model.applied[index]
    if result.done != (outcome is Outcome.DONE):
        raise Violation("renewal", f"{result}: the log has {model.applied[index]}")

    revision = model.revision_of(index)
    is_change = result.done and isinstance(result, Transacted)
    if result.revision > revision or (is_change and result.revision != revision):
        raise Violation("revision", f"{result}: its entry has the revision {revision}")
