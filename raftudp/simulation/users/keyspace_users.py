"""Simulated clients of etcd's API. They run the real `Keyspace`, and record checks that compare
their answers with the committed log at the end of the run.

They write only keys that begin with `e` or `g`, and read those of all other clients too.
"""

from collections.abc import Awaitable, Callable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final

from raftudp.client.keys.keyspace import Keyspace, renewed_in_log
from raftudp.client.keys.types import LeaseInfo, Range, RangeResult, StepResult, TxnResult
from raftudp.client.results import Changes, Executed, Value
from raftudp.core.consensus.vocabulary import Cluster
from raftudp.core.store.commands import PutWithTtl
from raftudp.core.store.keys.commands import (
    AdvanceRevision,
    Compare,
    DeletePrefix,
    DeleteRange,
    Failure,
    GetRange,
    Increment,
    KeepLease,
    PutKey,
    Relation,
    Step,
    Target,
    Txn,
)
from raftudp.core.store.keys.counters import from_receipt
from raftudp.core.store.keys.records import KeyValue
from raftudp.errors import ClientError, LeaseNotFound
from raftudp.limits import LEASE_MARGIN_US, TTL_MS_MINIMUM
from raftudp.simulation.checks.instance_state import Moment
from raftudp.simulation.checks.rising_revisions import Told
from raftudp.simulation.checks.violations import Violation
from raftudp.simulation.clients.clients import CallerEnvironment, enlarged
from raftudp.simulation.clients.coroutine_caller import TIMEOUT_S, CoroutineCaller
from raftudp.simulation.models.keyspace_model import Execution, KeyspaceModel, ModelItems, select
from raftudp.simulation.models.witness import Model

KEYS: Final = tuple(b"e%d" % number for number in range(6))
COUNTERS: Final = (b"e1-count", b"e7-count")
RANGES: Final = ((b"e", b"f"), (b"e1", b"e4"), (b"e2", b""), (b"\0", b"\0"), (b"k", b"l"))
OWN_RANGES: Final = RANGES[:3]
PAUSE_US: Final = 150_000
LEASE_S: Final = 2
SECOND_US_MINIMUM: Final = 1_000_000 * 10 // 11
"""The shortest simulated time in which a server counts one second. The clock of a server may be a
tenth too fast.
"""

type _Check = Callable[[KeyspaceModel], None]


@dataclass
class Observations:
    """The answers that all `KeyspaceUser`s of a run have got, kept for the checks at its end."""

    highest: dict[bytes, int] = field(default_factory=dict)
    """The highest revision that any `KeyspaceUser` has seen so far, by cluster ID."""
    checks: list[tuple[Cluster, _Check]] = field(default_factory=list)
    log_checks: list[tuple[Cluster, Callable[[Model], None]]] = field(default_factory=list)
    """Checks that run at the end, as `(epoch that answered, check)`. Unlike those in `checks`, they
    get the whole `Model` of the epoch's log, and not only its keyspace.
    """
    may_advance: bool = False
    """Whether a client may still send `AdvanceRevision`, which makes the revisions jump ahead.
    The first `KeyspaceUser` to send it clears the flag.
    """
    told: list[Told] = field(default_factory=list)
    """The revision and the times of each answered call. `check_rising` compares them with those of
    the other clients.
    """
    stale_renewals: list[Violation] = field(default_factory=list)
    """The violations for lease answers whose revision was outdated. They are raised after the other
    checks, so that they do not hide a lease that expired too early.
    """
    reads: list[tuple[Cluster, int, int, object]] = field(default_factory=list)
    """The results that contain data, as tuples of the answering epoch, its commit index before the
    call, its commit index after the call, and the result.
    """

    def check(self, models: Mapping[Cluster, Model]) -> None:
        """Raise Violation unless the committed logs explain all answers."""
        for cluster, check in self.checks:
            check(models[cluster].keyspace)
        for cluster, log_check in self.log_checks:
            log_check(models[cluster])
        for cluster, before, after, result in self.reads:
            models[cluster].restores.check_open(before, after, result)
        if self.stale_renewals:
            raise self.stale_renewals[0]


def _require(is_right: bool, *what: object) -> None:  # like `assert`
    if not is_right:
        raise Violation("keyspace", " ".join(map(str, what)))


class KeyspaceUser(CoroutineCaller):
    """A simulated client of etcd's API that makes one random call at a time."""

    _timeout_s = TIMEOUT_S

    def __init__(self, name: str, environment: CallerEnvironment, seen: Observations) -> None:
        super().__init__(name, environment)
        self._seen = seen
        self._space = Keyspace(self._result_of, self._timeout_s, lambda: self.cluster)
        self._is_finishing = False
        self._answered_by: list[Cluster | None] = []
        """The epoch that answered each request since the latest `_observe` began, in order. An item
        is None if the request ended without an answer.
        """
        self._request_id: str | None = None
        """The request ID of the latest write that was executed since `_observe` last began. None
        if there is none.
        """
        self._count = 0
        self._lease = 0
        self._granted: tuple[int, Cluster | None] = (0, None)
        """The ID of the lease that this client last granted or renewed successfully, and the epoch
        that confirmed it. `(0, None)` before the first grant.
        """

    def finish(self) -> None:
        """Make no more calls."""
        self._is_finishing = True

    def _complete(self, handle: int, value: Value | ClientError, cluster: Cluster | None) -> None:
        self._answered_by.append(cluster)
        if isinstance(value, Executed) and value.request_id:
            self._request_id = value.request_id
        super()._complete(handle, value, cluster)

    # ---- calls

    async def _run(self) -> None:
        while not self._is_finishing:
            newest = self._checks.moment().cluster
            if newest is not None and self._session.cluster_id not in (None, newest.cluster_id):
                self._start_process()  # a session stays with its cluster
            with suppress(ClientError):
                await self._act()
            await self._sleep(self._random.randrange(PAUSE_US))

    async def _act(self) -> None:
        if self._seen.may_advance and self._random.random() < 0.02:
            self._seen.may_advance = False
            await self._result_of(AdvanceRevision(2**30), self._timeout_s)

        weights = {
            self._put: 6,
            self._transact: 8,
            self._read_range: 4,
            self._read_key: 4,
            self._use_lease: 4,
            self._delete_prefix: 1,
            self._increment: 3,
        }
        [call] = self._random.choices(list(weights), list(weights.values()))
        await call()

    async def _observe[T](
        self, call: Awaitable[T], check: Callable[[KeyspaceModel, T, int, int], None]
    ) -> T:
        """Make a linearizable call, and return its result. `check` is called later with the model,
        the result, and the commit indexes before and after the call.
        """
        began = self._checks.moment()
        highest = dict(self._seen.highest)
        self._answered_by = []
        self._request_id = None
        invoked_us = self._schedule.now_us
        result = await call

        cluster = self._answered_by[-1]
        record = self._checks.epoch_record(self._answered_by[-1])
        if cluster is None or record is None or set(self._answered_by) != {cluster}:
            return result

        revision: int = result.revision  # type: ignore[attr-defined]  # all results have it
        if revision < highest.get(cluster.cluster_id, 0):
            fallen = Violation("revision", f"{self.name} got {result} after {highest} was seen")
            if not isinstance(result, LeaseInfo):
                raise fallen
            self._seen.stale_renewals.append(fallen)
        self._seen.highest[cluster.cluster_id] = max(
            revision, self._seen.highest.get(cluster.cluster_id, 0)
        )

        before = began.committed if began.cluster == cluster else 0
        after = len(record.committed)
        self._seen.checks.append((cluster, lambda model: check(model, result, before, after)))
        if not isinstance(result, LeaseInfo):
            self._seen.reads.append((cluster, before, after, result))
            times = (invoked_us, self._schedule.now_us)
            is_change = isinstance(result, StepResult)  # only a put is made alone
            self._seen.told.append(Told(revision, is_change, *times, result))
        return result

    def _new_value(self) -> bytes:
        self._count += 1
        value = b"%b-%d" % (self.name.encode(), self._count)
        return enlarged(value, 1_000) if self._random.random() < 0.05 else value

    async def _put(self) -> None:
        wanted = PutKey(self._random.choice(KEYS), self._new_value())

        def check(model: KeyspaceModel, result: StepResult, *_: int) -> None:
            item = model.at_revision(result.revision).keys.get(wanted.key)
            is_right = item and (item.value, item.mod_revision) == (wanted.value, result.revision)
            _require(bool(is_right), wanted, "gave", result, "but the key was", item)

        await self._observe(self._space.put(wanted), check)

    async def _delete_prefix(self) -> None:
        await self._result_of(DeletePrefix(b"e"), self._timeout_s)

    async def _increment(self) -> None:
        random = self._random
        key = random.choice((*KEYS[:2], *COUNTERS))
        if key in COUNTERS and random.random() < 0.5:
            # The feature level decides whether an increment restarts this time, or is refused.
            timed = PutWithTtl(key, b"0", TTL_MS_MINIMUM, 0, None)
            await self._result_of(timed, self._timeout_s)

        by = random.choice((1, 1, -7, 9 * 10**17))
        lease = random.choice((0, random.getrandbits(32) + 1))
        ttl_ms = 1_000 * LEASE_S if lease else 0
        command = Increment(key, by, lease, ttl_ms)

        result = await self._result_of(command, self._timeout_s)
        cluster = self._answered_by[-1]
        if cluster is None or not isinstance(result, Executed):
            return
        receipt = result.receipt
        request_id = result.request_id

        def check(model: KeyspaceModel) -> None:
            told = None if receipt.failure else from_receipt(receipt.numbers[0])
            wanted = model.sums.get(model.indexes[request_id])
            _require(told == wanted, command, "gave", told, "and not", wanted)

        if receipt.failure is not Failure.FORGOTTEN:
            self._seen.checks.append((cluster, check))

    async def _read_key(self) -> None:
        # The client sends a get for a range of one key.
        key = self._random.choice((*KEYS, b"g%d" % self._lease, b"k0"))
        await self._read(Range(key))

    async def _read_range(self) -> None:
        latest = self._seen.highest.get(self._session.cluster_id or b"", 0)
        recent_revision = max(0, latest - self._random.randrange(30))
        revision = self._random.choice((0, recent_revision))
        key_range = self._random.choice(RANGES)
        await self._read(Range(*key_range, revision=revision))

    async def _read(self, wanted: Range) -> None:
        def check(model: KeyspaceModel, result: RangeResult, before: int, after: int) -> None:
            current = [moment.revision for moment in model.between(before, after)]
            _require(result.revision in current, wanted, "was read at", result.revision, current)

            keys = model.at_revision(wanted.revision or result.revision).keys
            items = select(keys, *wanted[:2])
            _require((result.items, result.total) == (items, len(items)), wanted, result, items)

        await self._observe(self._space.range(wanted), check)

    async def _transact(self) -> None:
        keys = self._random.sample(KEYS, len(KEYS))
        txn = self._draw_txn(keys, is_nested=False)
        if txn.may_write and self._random.random() < 0.25:
            txn = self._with_ttl(txn)
        request_id: str | None = None

        def check(model: KeyspaceModel, result: TxnResult, before: int, after: int) -> None:
            told = Execution(result.outcomes, tuple(_reads(txn, result)))
            if request_id is not None:
                possible = [model.executions.get(model.indexes.get(request_id, 0))]
            else:
                possible = [model.transact(txn, m.keys, 0) for m in model.between(before, after)]
            _require(told in possible, txn, "gave", told, "and not one of", possible)

        await self._observe(self._space.txn(txn, within=self._draw_prefixes()), check)
        request_id = self._request_id

    def _with_ttl(self, txn: Txn) -> Txn:
        """Give a transaction a time to live, and a put of a key that is written so rarely that it
        can expire.
        """
        random = self._random
        key = b"g-timed%d" % random.randrange(8)
        put = PutKey(key, self._new_value(), random.choice((0, self._lease)))
        success = (*txn.success, put)
        failure = (*txn.failure, put)
        return txn._replace(success=success, failure=failure, ttl_ms=TTL_MS_MINIMUM)

    def _draw_prefixes(self) -> tuple[bytes, ...] | None:
        return self._random.choice((None, None, (b"e", b"g"), (b"e",), (b"e0", b"e1", b"g")))

    def _draw_txn(self, unused_keys: list[bytes], *, is_nested: bool) -> Txn:
        random = self._random
        target = random.choice((Target.VERSION, Target.CREATE, Target.LEASE))
        relation = random.choice(tuple(Relation))
        compare = Compare(*random.choice(RANGES), target, relation, random.randrange(3))

        def draw_steps() -> tuple[Step | Txn, ...]:
            drawn = random.random()
            if drawn < 0.4 and unused_keys:
                key = unused_keys.pop()
                lease = random.choice((0, self._lease, self._lease))
                return GetRange(key), PutKey(key, self._new_value(), lease)
            if drawn < 0.5:
                deleted = random.choice(OWN_RANGES)
                return GetRange(*deleted), DeleteRange(*deleted)
            if drawn < 0.65 and not is_nested:
                return (self._draw_txn(unused_keys, is_nested=True),)

            key_range = random.choice(RANGES)
            limit = random.randrange(3) or None
            return (GetRange(*key_range, limit=limit),)

        def draw_branch() -> tuple[Step | Txn, ...]:
            count = random.randrange(4)
            return tuple(step for _ in range(count) for step in draw_steps())

        success = draw_branch()
        failure = draw_branch()
        return Txn((compare,), success, failure)

    async def _use_lease(self) -> None:
        if self._lease and self._random.random() > 0.15:
            await self._renew(LEASE_S, in_log=self._random.random() < 0.3)
            return
        earlier = self._lease
        self._lease = 0
        if earlier and self._random.random() < 0.5:  # otherwise it expires
            await self._space.revoke(earlier, within=self._draw_prefixes())
        await self._grant(LEASE_S)
        # Nothing else changes this key, so it is there when the lease ends.
        await self._space.put(PutKey(b"g%d" % self._lease, self._new_value(), self._lease))

    async def _grant(self, ttl_s: int) -> None:
        self._lease = self._random.getrandbits(32) + 1
        await self._expect_life(self._space.grant(ttl_s, self._lease), ttl_s)

    async def _renew(self, ttl_s: int, *, in_log: bool = False) -> None:
        """Renew a lease at the leader, or in the log, as a client does if the leader can't."""
        renew = self._renew_in_log if in_log else self._renew_at_leader
        lease = self._lease
        try:
            await self._expect_life(renew(lease), ttl_s)
        except LeaseNotFound:
            cluster = self._answered_by[-1]
            self._lease = 0
            if cluster is not None and self._granted == (lease, cluster):
                self._seen.checks.append((cluster, _check_of_end(lease)))

    async def _renew_at_leader(self, lease: int) -> LeaseInfo:
        return await self._space.keep_alive(lease)

    async def _renew_in_log(self, lease: int) -> LeaseInfo:
        result = renewed_in_log(lease, await self._result_of(KeepLease(lease), self._timeout_s))
        if isinstance(result, ClientError):
            raise result
        if not result.ttl:
            raise LeaseNotFound
        return result

    async def _expect_life(self, call: Awaitable[LeaseInfo], ttl_s: int) -> None:
        """Await a grant or renewal of the client's lease. On success, record a check that the lease
        does not expire within `ttl_s` seconds of the call's start.
        """
        sent_us = self._schedule.now_us
        lease = self._lease
        at_end: list[Moment] = []

        def note_end() -> None:
            if self._checks.clock_jumped_us < sent_us:
                at_end.append(self._checks.moment())

        def check(model: KeyspaceModel, _result: object, before: int, after: int) -> None:
            if model.was_replaced(lease, before, after) or model.has_expired(lease, after, before):
                raise Violation("lease", f"{self.name} has renewed a lease that had ended")
            for moment in at_end:
                if moment.cluster == cluster and model.has_expired(lease, after, moment.committed):
                    text = f"ended within {ttl_s} s of its renewal at {sent_us} µs"
                    raise Violation("lease", f"the lease of {self.name} {text}")

        self._schedule.after(ttl_s * SECOND_US_MINIMUM, note_end)
        await self._observe(call, check)
        cluster = self._answered_by[-1]
        self._granted = lease, cluster


def _check_of_end(lease: int) -> _Check:
    def check(model: KeyspaceModel) -> None:
        if lease not in model.expiries and lease not in model.replaced_leases:
            raise Violation("lease", f"the lease {lease} was not found, but has not ended")

    return check


class LeaseKeeper(KeyspaceUser):
    """A client that often renews a lease of one second, and sometimes abandons it for a new
    lease.
    """

    async def _act(self) -> None:
        if self._lease and self._random.random() > 0.03:
            await self._renew(1)
        else:
            await self._grant(1)


class LateLeaseKeeper(KeyspaceUser):
    """Renews a lease at about the moment at which the leader lets it expire."""

    async def _act(self) -> None:
        await self._grant(1)
        while self._lease and not self._is_finishing:
            early_us = self._random.randrange(self._random.choice((4_000, 40_000)))
            await self._sleep(1_000_000 + LEASE_MARGIN_US - early_us)
            await self._renew(1)


class KeyspaceWatcher(KeyspaceUser):
    """A client that watches a random key range through etcd's API, and starts a new watch after an
    error.
    """

    async def _act(self) -> None:
        key_range = self._random.choice(RANGES)
        after = await self._space.revision()
        began_in = self._answered_by[-1]
        watch = self._space.watch(*key_range, after=after, with_previous=True)

        while not self._is_finishing:
            batch = await watch.read()
            cluster = self._answered_by[-1]
            assert cluster is not None, "only a member answers"
            if cluster != began_in:
                raise Violation("revision", f"the watch of {self.name} continues in {cluster}")
            self._seen.checks.append((cluster, _check_of(key_range, after, batch)))
            after = max(after, batch.revision)


def _check_of(key_range: tuple[bytes, bytes], after: int, batch: Changes) -> _Check:
    def check(model: KeyspaceModel) -> None:
        changes = []
        for revision, key, written, previous in model.events:
            if not after < revision <= batch.revision:
                continue

            item = written or KeyValue(
                key=key, value=b"", create_revision=0, mod_revision=revision, version=0, lease=0
            )
            if select({item.key: item}, *key_range):
                value = None if written is None else item.value
                numbers = (revision, item.create_revision, item.version, item.lease)
                changes.append((item.key, value, *numbers, previous))
        wanted = tuple(changes)

        switches = {one.index for one in model.switches}
        is_of_restore = any(model.at_revision(change[2]).since in switches for change in wanted)
        _require(not is_of_restore, "a watch after", after, "has passed a restore:", batch)
        _require(batch.changes == wanted, "a watch after", after, "got", batch, "and not", wanted)

    return check


def _reads(txn: Txn, result: TxnResult) -> Iterator[ModelItems]:
    """Yield the items that each `GetRange` of a transaction returned. Also check that each
    `DeleteRange` deleted as many keys as the preceding read of the same range found.
    """
    outcomes = iter(result.outcomes)
    steps = txn.steps(lambda _: next(outcomes))

    read = 0
    for step, done in zip(steps, result.steps, strict=True):
        if isinstance(step, GetRange):
            read = len(done.items)
            yield tuple(done.items)
        elif isinstance(step, DeleteRange):
            _require(done.total == read, "the count is wrong in", done)
