"""Crowds: client processes that ask for much more at once than a replica can do in an iteration.
The module also has `Bystander`, a client whose small requests must be served meanwhile.

Both kinds of clients choose only keys that begin with `c` for their writes. Crowds record checks of
their reads and watches, which run against the committed log at the end.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from enum import Enum, auto
from functools import partial
from typing import Final

from raftudp.client.requests import (
    ClientOperation,
    Get,
    ListKeys,
    Question,
    ReadChanges,
    ReadRange,
    WatchedRange,
)
from raftudp.client.results import Changes, Executed, Listing, RangeKeys, Value, Written
from raftudp.core.consensus.vocabulary import FIRST_EPOCH, Cluster
from raftudp.core.store.commands import Put, Transaction
from raftudp.core.store.keys.commands import (
    Compare,
    DeleteRange,
    Failure,
    GetRange,
    GrantLease,
    PutKey,
    Relation,
    Step,
    Target,
    Txn,
)
from raftudp.core.store.keys.leases import lease_name
from raftudp.core.store.keys.records import KeyValue, key_value_of
from raftudp.errors import ChangesLost, ClientError
from raftudp.formats.encoding.keyspace import encode_operation
from raftudp.formats.wire.client_messages import (
    TxnRequest,
    renewal_of,
)
from raftudp.simulation.checks.violations import Violation
from raftudp.simulation.clients.clients import TIMEOUT_US, CallerEnvironment, SimulatedCaller
from raftudp.simulation.models.keyspace_model import select
from raftudp.simulation.models.witness import Model, check_changes

KEYS: Final = tuple(b"c%d" % number for number in range(8))
QUIET_KEY: Final = b"cq"
"""A key that `Bystander` writes once and no other client writes. It is used to test watches of a
key that does not change.
"""
PREFIXES: Final = (b"c", *KEYS, b"k1", b"t0", QUIET_KEY, b"unused")
RANGES: Final = ((b"c", b"d"), (b"c2", b"c6"), (b"\0", b"\0"))
FIRST_LEASE: Final = 2**40
"""The lowest lease ID that `Crowd` clients use. It is above the lease IDs of other clients."""
LEASES: Final = 4
LEASE_NAMES: Final = b"".join(lease_name(FIRST_LEASE + n) for n in range(LEASES))
LEASE_MS: Final = 1_000
REQUESTS: Final = 32
"""The number of watches or small reads that a `Crowd` client sends at once. It sends a quarter as
many long reads or lease renewals.
"""
LONG_COMMANDS: Final = 10
FIRST_KEYS: Final = GetRange(b"c", b"d", limit=2, keys_only=True)
LONG_READ: Final = Txn((), (FIRST_KEYS,) * 8, ())
VERY_LONG_READ: Final = Txn((), (FIRST_KEYS,) * 64, ())
PAUSE_US: Final = 50_000
"""The pause of a `Bystander` client between an answer and its next request."""
SERVED_US: Final = 400_000
"""The time within which each request of a `Bystander` client must be answered, or the run fails."""


class Rush(Enum):
    """The kind of requests that a `Crowd` sends in one burst."""

    WATCHES = auto()
    READS = auto()
    LONG_READS = auto()
    RENEWALS = auto()
    COMMANDS = auto()


class Crowd(SimulatedCaller):
    """A client process that overloads the replicas with bursts of requests."""

    def __init__(self, name: str, environment: CallerEnvironment) -> None:
        super().__init__(name, environment)
        self._open: dict[int, ClientOperation] = {}
        self._written = 0
        self._written_at: dict[Cluster | None, int] = {}
        """The revision of this process's latest put in each epoch."""
        self._revision = 0
        """The store's revision in the latest successful answer to a `ReadRange` of this process. 0
        before the first one.
        """
        self.answer_checks: list[tuple[Cluster, Callable[[Model], None]]] = []
        """The checks of the received answers, as `(epoch that answered, check)`. At the end of the
        run, each check is called with the model of that epoch's committed log.
        """

    @property
    def has_finished(self) -> bool:
        """Whether all requests of this process have ended."""
        return not self._open

    def read_very_long(self, server: str) -> None:
        """Keep a server busy with one read for many iterations."""
        request = TxnRequest(0, stale=True, transaction=encode_operation(VERY_LONG_READ))
        self.submit(Question(request, server))

    def submit(self, *operations: ClientOperation) -> None:
        """Send these requests at once."""
        now_us = self._schedule.now_us
        for operation in operations:
            handle = self._session.submit(operation, now_us, now_us + TIMEOUT_US)
            self._open[handle] = operation
        self._settle()

    def rush(self, kind: Rush, server: str | None = None) -> None:
        """Send a few commands and many requests of one kind, unless earlier requests are still
        pending.

        With `server`, the reads are stale reads at that server. Otherwise they are, with equal
        probability, linearizable reads or stale reads at a random server.
        """
        cluster, committed = self._checks.moment()
        if cluster is None or self._open:
            return

        if self._session.cluster_id not in (None, cluster.cluster_id):
            self._start_process()  # a session stays with its cluster
        # Replicas must not rely on a client to hold its long commands back.
        self._session._writes.long = self._session._writes.others

        if not server:
            any_server = self._random.choice(self._servers)
            server = self._random.choice((None, any_server))

        is_stale = server is not None
        long_request = TxnRequest(0, is_stale, encode_operation(LONG_READ))
        long_read = Question(long_request, server)
        requests: dict[Rush, Iterable[ClientOperation]] = {
            Rush.WATCHES: self._watches(cluster, committed),
            Rush.READS: self._reads(committed, server),
            Rush.LONG_READS: [long_read] * (REQUESTS // 4),
            Rush.RENEWALS: [Question(renewal_of(LEASE_NAMES))] * (REQUESTS // 4),
            Rush.COMMANDS: self._commands(LONG_COMMANDS),
        }
        self.submit(*self._commands(1), *requests[kind])

    # ---- requests

    def _watches(self, cluster: Cluster, committed: int) -> Iterator[ClientOperation]:
        random = self._random
        latest = self._written_at.get(cluster, 0)
        # After an advance, revisions are far above the log's indexes.
        if cluster.epoch == FIRST_EPOCH:
            latest = max(latest, committed)
        for _ in range(REQUESTS):
            lag_limit = random.choice((20, 100, 200))
            after = max(0, latest - random.randrange(lag_limit))
            yield ReadChanges(random.choice(PREFIXES), cluster, after, 0)

        after = random.randint(0, committed)
        watched = WatchedRange(QUIET_KEY, b"", is_new=False)
        yield ReadChanges(QUIET_KEY, cluster, after, 0, range=watched)

    def _reads(self, committed: int, server: str | None) -> Iterator[ClientOperation]:
        random = self._random
        latest = max(self._revision, committed)
        for _ in range(REQUESTS):
            if random.random() < 0.3:
                after = random.choice((b"", b"", *KEYS))
                limit = random.choice((None, None, 5))
                is_one_page = random.random() < 0.5
                yield ListKeys(
                    prefix=b"c",
                    after=after,
                    limit=limit,
                    stale=server is not None,
                    server=server,
                    is_one_page=is_one_page,
                )
                continue

            key_range = random.choice(RANGES)
            limit = random.choice((None, 2))
            fetch = GetRange(*key_range, limit=limit, keys_only=True)

            recent_revision = max(0, latest - random.randrange(40))
            revision = random.choice((0, recent_revision))
            yield ReadRange(fetch, revision, None, server is not None, server)

    def _commands(self, count: int) -> Iterator[ClientOperation]:
        """Yield `count` expensive transactions, sometimes preceded by a lease grant for their keys,
        and then two small writes that share a datagram.
        """
        random = self._random
        any_lease = FIRST_LEASE + random.randrange(LEASES)
        lease = random.choice((0, any_lease))
        if lease:
            yield GrantLease(lease, LEASE_MS)

        for _ in range(count):
            keys = random.sample(KEYS, 4)
            puts = [PutKey(key, self._new_value(), lease) for key in keys]
            erases = [DeleteRange(key, key + b"~") for key in random.sample(KEYS, 4)]
            compare = Compare(b"c", b"d", Target.VERSION, Relation.LESS, 2**30)
            steps: tuple[Step, ...] = (*puts[:2], *erases, *puts[2:])
            yield Txn((compare,), steps, ())

        deleted, alone, *keys = random.sample(KEYS, 6)
        writes = tuple((key, self._new_value()) for key in keys)
        yield Transaction((), writes, (deleted,))
        yield Put(alone, self._new_value())

    def _new_value(self) -> bytes:
        self._written += 1
        return b"%b-%d" % (self.name.encode(), self._written)

    # ---- answers

    def _complete(self, handle: int, value: Value | ClientError, cluster: Cluster | None) -> None:
        operation = self._open.pop(handle)
        check: Callable[[Model], None]
        if isinstance(operation, ReadChanges) and isinstance(value, Changes):
            if operation.range is not None:
                return  # only its loss is of interest
            wanted = (operation.prefix, operation.after, value.revision)
            cluster = operation.cluster
            check = partial(check_changes, self.name, wanted, value.changes)
        elif isinstance(operation, ReadChanges) and isinstance(value, ChangesLost):
            if operation.range is None or value.begins_after is None:
                return
            cluster = operation.cluster
            check = partial(_check_loss, operation.after)
        elif isinstance(operation, ListKeys) and isinstance(value, Listing):
            check = partial(_check_list, operation, value)
        elif isinstance(operation, ReadRange) and isinstance(value, RangeKeys):
            if value.failure is not Failure.NONE:
                return
            self._revision = value.current
            revision = operation.revision or value.current
            check = partial(_check_range, operation.fetch, revision, value.total, value.items)
        elif isinstance(operation, Question) and isinstance(value, Executed):
            check = partial(_check_long_read, value)
        else:
            if isinstance(value, Written):
                self._written_at[cluster] = value.revision
            return

        if cluster is not None:
            self.answer_checks.append((cluster, check))


def _check_range(
    fetch: GetRange, revision: int, total: int, read: Sequence[KeyValue], model: Model
) -> None:
    keys = model.keyspace.at_revision(revision).keys
    items = [item._replace(value=b"") for item in select(keys, fetch.key, fetch.end)]
    if (total, read) != (len(items), items[: fetch.limit]):
        raise Violation(
            "keyspace", f"{fetch} at {revision} gave {total} keys, {read}, and not {items}"
        )


def _check_long_read(answer: Executed, model: Model) -> None:
    receipt = answer.receipt
    pages = answer.pages
    for page in filter(None, pages):
        read = list(map(key_value_of, page.keys, page.records, strict=True))
        _check_range(FIRST_KEYS, receipt.before, page.total, read, model)


def _check_list(wanted: ListKeys, listing: Listing, model: Model) -> None:
    """Check that a key listing matches the model at the listing's revision, even if it was read in
    several pages.
    """
    assert wanted.after is not None
    index = model.index_at(listing.revision)
    keys = model.keyspace.between(index, index)[0].keys
    first_key = max(wanted.prefix, wanted.after + b"\0")
    selected = select(keys, first_key, b"d")[: wanted.limit]

    items = [(item.key, item.value, item.version, item.lease) for item in selected]
    listed = [(item.key, item.value, item.version, item.lease) for item in listing.items]
    expected = items[: len(listed)] if listing.more else items
    if listed != expected:
        raise Violation("list", f"{wanted} gave {listed} at {listing.revision}, and not {items}")


def _check_loss(after: int, model: Model) -> None:
    """Check that a watch of `QUIET_KEY` was right to report lost changes. If the key exists and has
    not changed since the revision `after`, the watch needs no history, so only a restore may end
    it.
    """
    changes = model.changes.get(QUIET_KEY)
    since = model.keyspace.at_revision(after).since
    if any(switched.index > since for switched in model.restores.switches):
        return
    if not changes:
        return

    last_index, last_value = changes[-1]
    if last_value is not None and since >= last_index:
        raise Violation(
            "quiet watch", f"a watch after {after} is lost, although its key has only {changes}"
        )


class Bystander(SimulatedCaller):
    """A client that sends one small request at a time until `until_us`. Raises Violation if a
    request does not succeed within `SERVED_US`.
    """

    def __init__(self, name: str, environment: CallerEnvironment, until_us: int) -> None:
        super().__init__(name, environment)
        self._until_us = until_us
        self._waiting: tuple[ClientOperation, int] | None = None
        """The latest request and the time in microseconds at which it was sent. None before the
        first one.
        """
        self._submit(Put(QUIET_KEY, name.encode()))

    def _submit(self, operation: ClientOperation) -> None:
        now_us = self._schedule.now_us
        if now_us + SERVED_US <= self._until_us:
            self._waiting = (operation, now_us)
            self._session.submit(operation, now_us, now_us + SERVED_US)
            self._settle()

    def _complete(self, _: int, value: Value | ClientError, __: Cluster | None) -> None:
        assert self._waiting is not None
        operation, sent_us = self._waiting
        if isinstance(value, ClientError):
            waited_ms = (self._schedule.now_us - sent_us) // 1_000
            raise Violation("bystander", f"{operation} was not served in {waited_ms} ms: {value}")
        operations = (
            Put(b"cb", self.name.encode()),
            Get(QUIET_KEY),
            ListKeys(QUIET_KEY, is_one_page=True),
            Question(renewal_of(lease_name(FIRST_LEASE))),
        )
        self._schedule.after(PAUSE_US, self._submit, self._random.choice(operations))
