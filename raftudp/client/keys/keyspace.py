"""etcd's ranges, transactions and leases, as coroutines that `Client` and `AsyncClient` share."""

import secrets
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AbstractAsyncContextManager, nullcontext, suppress
from copy import copy
from functools import partial
from itertools import batched
from typing import Final

from raftudp.client import calls
from raftudp.client.calls import (
    NO_CONDITION,
    Expected,
    LeaseOrId,
    NoCondition,
    call_timeout,
    value_or_raise,
)
from raftudp.client.keys import ranges, transactions
from raftudp.client.keys.batch_watches import PrefixWatch, RangeWatch
from raftudp.client.keys.failures import error_of
from raftudp.client.keys.transactions import Execution, RangeReads
from raftudp.client.keys.types import (
    LeaseInfo,
    LeaseList,
    Range,
    RangeResult,
    StepResult,
    TxnResult,
)
from raftudp.client.keys.watches import NO_HISTORY, Position, WatchProgress
from raftudp.client.requests import (
    NO_KEYS,
    ClientOperation,
    Get,
    PageSink,
    Question,
    ReadRange,
    WatchedRange,
    is_long,
)
from raftudp.client.results import (
    Executed,
    Found,
    RangeKeys,
    Swapped,
    Transacted,
    Value,
    Written,
)
from raftudp.client.session.range_reads import STARTS_MAXIMUM, too_many_changes
from raftudp.core.consensus.vocabulary import Cluster
from raftudp.core.store.commands import Transaction
from raftudp.core.store.keys import commands
from raftudp.core.store.keys.commands import (
    ANY_KEY,
    DeleteRange,
    Failure,
    Page,
    Prefixes,
    PutKey,
    Receipt,
    RevokeLease,
    Txn,
)
from raftudp.core.store.keys.intervals import ABOVE_ALL_KEYS, prefix_end
from raftudp.core.store.keys.items import Item
from raftudp.core.store.keys.leases import lease_name
from raftudp.core.store.keys.records import KeyValue
from raftudp.core.store.keys.visibility import USER_KEYS
from raftudp.errors import (
    ClientError,
    Compacted,
    FutureRevision,
    InvalidRequest,
    LeaseExists,
    NoAnswer,
    NotDone,
    RestoreInProgress,
)
from raftudp.formats.wire import client_messages as wire
from raftudp.limits import (
    INTEGER_MAXIMUM,
    KEY_BYTES_MAXIMUM,
    LEASE_TTL_MS_MAXIMUM,
    TTL_MS_MINIMUM,
)

type Outcomes = Sequence[Value | ClientError]
type RunOperation = Callable[[ClientOperation, float], Awaitable[Value | ClientError]]
"""A function that runs an operation of a session, with a timeout in seconds."""
type RunOperations = Callable[[Sequence[ClientOperation], float], Awaitable[Outcomes]]


def new_lease_id() -> int:
    """A random ID for a lease."""
    return 1 + secrets.randbelow(INTEGER_MAXIMUM)


class Keyspace:
    """The keys of a cluster as etcd shows them. Those below `raftudp/` are hidden.

    Calls raise the errors of the client, and those of `failures`. A `timeout` is for each
    request to the replicas, so a large range may take longer.
    """

    def __init__(
        self,
        result_of: RunOperation,
        timeout_s: float,
        cluster: Callable[[], Cluster | None],
        *,
        results_of: RunOperations | None = None,
        long_comparisons: AbstractAsyncContextManager[None] | None = None,
    ) -> None:
        """Wrap the functions of a client. `result_of` runs an operation of a session. `timeout_s`
        is the default timeout of calls. `cluster` returns the cluster that answered last.

        `results_of` runs several operations at the same time; without it, they run one by one.
        `long_comparisons` limits how many long transactions that only read run at a time.
        """
        self.results_of: Final = results_of or self._one_by_one
        self.result_of = result_of
        self.timeout_s = timeout_s
        self.cluster = cluster
        self._long_comparisons = long_comparisons or nullcontext()

    def wrapped(
        self,
        wrapper: Callable[[RunOperation, ClientOperation, float], Awaitable[Value | ClientError]],
    ) -> Keyspace:
        """Return a keyspace that calls `wrapper(run, operation, timeout_s)` in place of
        `run(operation, timeout_s)`. `results_of` bypasses the wrapper.
        """
        other = copy(self)
        other.result_of = partial(wrapper, self.result_of)
        return other

    async def enable(self, *, timeout: float | None = None) -> int:
        """Open the session with a write that changes nothing. Returns the current revision."""
        return (await self.execute(Txn(), timeout)).revision

    async def revision(self, *, stale: bool = False, timeout: float | None = None) -> int:
        """The current revision."""
        return (await self._read_range(ReadRange(NO_KEYS, stale=stale), timeout)).current

    async def was_replaced(self, since: int, *, timeout: float | None = None) -> bool:
        """Whether the cluster was restored or recovered after this revision."""
        found = await self.call(ReadRange(NO_HISTORY, since, entries=0), RangeKeys, timeout)
        return bool(found.failure)

    async def _require_same_data(self, since: int, timeout: float | None) -> None:
        """Raise RestoreInProgress if the cluster was restored or recovered after `since`, the
        revision of the previous page. A `since` of 0 skips the check.
        """
        # Leases have no history, so their pages can't be read at one revision.
        if since and await self.was_replaced(since, timeout=timeout):
            raise RestoreInProgress(
                "not done: the cluster was restored or recovered during the list. Try again"
            )

    # ---- keys

    async def range(
        self, wanted: Range, *, stale: bool = False, timeout: float | None = None
    ) -> RangeResult:
        """Read keys at one revision. With `stale`, any replica answers."""
        read = self.range_request(wanted, stale=stale)
        outcome = await self.result_of(read, call_timeout(timeout, self.timeout_s))
        return self.range_result(wanted, outcome)

    def range_request(self, wanted: Range, *, stale: bool) -> Get | ReadRange:
        """Build the operation that reads the range `wanted`: a `Get` if that suffices, otherwise a
        `ReadRange`.
        """
        key = wanted.key
        is_plain = not stale and wanted == Range(key, limit=wanted.limit)  # one key fits any limit
        if is_plain and 0 < len(key) <= KEY_BYTES_MAXIMUM and USER_KEYS.shows(key):
            # A get tells the same. Gets share datagrams, and cost much less.
            return Get(key, stale=False)
        return ReadRange(ranges.fetch_of(wanted), max(wanted.revision, 0), stale=stale)

    def range_result(self, wanted: Range, outcome: Value | ClientError) -> RangeResult:
        """Convert the outcome of the operation from `range_request` to a `RangeResult`, or raise
        its error.
        """
        if isinstance(outcome, Found):
            items = () if outcome.item is None else (_key_value(outcome.item),)
            return RangeResult(outcome.applied_index, items, False, len(items))

        found = value_or_raise(outcome, RangeKeys)
        if found.failure:
            raise error_of(found.failure)
        return ranges.result_of(wanted, found.current, found.items, found.total)

    async def read_into(self, sink: PageSink, read: ReadRange) -> RangeKeys:
        """Give the keys of a range to a sink as they arrive. The result contains no keys."""
        return await self._read_range(read._replace(sink=sink), None)

    async def first_page(self, read: ReadRange) -> ranges.FirstPage:
        """Read the first page of a range. Any number of callers can pass it to `finish_range`."""
        sink = ranges.Pages()
        found = await self._read_range(read._replace(size_bytes=0, sink=sink), None)
        page = sink.pages[0] if sink.pages else Page(found.total, (), ())
        return ranges.FirstPage(found, page, self.cluster())

    async def finish_range(
        self, sink: PageSink, read: ReadRange, first: ranges.FirstPage
    ) -> RangeKeys:
        """Give `sink` the page from `first_page`, and then the rest of the range. If the rest can't
        be read at the same revision, or the read is stale, the whole range is read again.
        """
        found, page, cluster = first
        wants_more = sink.add(page)
        rest = ranges.rest_of(read.fetch, page)
        if not wants_more or rest is None:
            return found

        if not read.stale:  # otherwise another replica may answer, which is behind
            with suppress(Compacted, FutureRevision):
                rest_read = ReadRange(rest, found.revision, entries=0)
                await self.read_into(ranges.AfterFirstPage(sink, page), rest_read)
                if self.cluster() == cluster:
                    return found

        sink.begin()
        return await self.read_into(sink, read)

    async def _read_range(self, read: ReadRange, timeout: float | None) -> RangeKeys:
        found = await self.call(read, RangeKeys, timeout)
        if found.failure:
            raise error_of(found.failure)
        return found

    async def put(
        self, wanted: PutKey, *, within: Prefixes | None = None, timeout: float | None = None
    ) -> StepResult:
        """Write a key. `within` is as for `txn`."""
        key, value, lease, keeps_value, keeps_lease = wanted
        if lease or keeps_value or keeps_lease or not USER_KEYS.shows(key):
            result = await self.txn(Txn(success=(wanted,)), within=within, timeout=timeout)
            return result.steps[0]

        timeout_s = call_timeout(timeout, self.timeout_s)
        written = await self.result_of(commands.PlainPut(key, value), timeout_s)
        if isinstance(written, ClientError):
            raise written
        if not isinstance(written, Written):
            raise error_of(Failure.FORGOTTEN)
        return StepResult(written.revision, items=(), total=0)

    async def put_with_lease(
        self,
        key: str | bytes,
        value: str | bytes,
        lease: LeaseOrId | None,
        *,
        keep_lease: bool = False,
        must_exist: bool = False,
        expected: Expected | NoCondition = NO_CONDITION,
        within: Prefixes = ANY_KEY,
        timeout: float | None = None,
    ) -> Swapped:
        """`Client.put` and `Client.compare_and_set` with `lease`, `keep_lease` or `must_exist`.
        `within` is as for `txn`.
        """
        calls.check_one_lifetime(None, lease, keep_lease)
        # An expired key would come back, and never expire.
        needs_lease = keep_lease and expected is NO_CONDITION
        must_exist = must_exist or needs_lease

        txn = transactions.put_with_lease(
            key, value, lease, keep_lease, expected, must_exist=must_exist
        )
        receipt, _, _, request_id = await self.call(txn._replace(within=within), Executed, timeout)
        if receipt.failure:
            raise error_of(receipt.failure)
        if must_exist and not receipt.succeeded[0]:
            raise calls.absent(key, needs_lease=needs_lease)
        return Swapped(receipt.succeeded[0], receipt.revision, request_id)

    async def transact(self, changes: Transaction, lease: int, timeout: float | None) -> Transacted:
        """`Client.transact` with a lease."""
        txn = transactions.as_txn(changes, lease, "a transaction with `lease`")
        receipt, _, _, request_id = await self.call(txn, Executed, timeout)
        if receipt.failure:
            raise error_of(receipt.failure)
        return Transacted(receipt.succeeded[0], receipt.revision, request_id)

    async def delete(self, wanted: DeleteRange, *, timeout: float | None = None) -> StepResult:
        """Delete a range, with one command."""
        result = await self.txn(Txn(success=(wanted,)), timeout=timeout)
        return result.steps[0]

    async def txn(
        self,
        txn: Txn,
        *,
        within: Prefixes | None = None,
        stale: bool = False,
        timeout: float | None = None,
    ) -> TxnResult:
        """Execute a transaction. If it only reads, it needs no log entry and can be `stale`.

        With `within`, raises LeaseForbidden if a put names a lease that has a key without one of
        these prefixes.
        """

        async def with_keys(
            result: TxnResult, reads: RangeReads, pages: list[Page | None]
        ) -> TxnResult:
            steps = list(result.steps)
            for (at, read), first in zip(reads.items(), pages, strict=True):
                sink = ranges.Pages()
                total = await self.read_rest(sink, read, first, timeout)
                steps[at] = StepResult(steps[at].revision, sink.items(), total)
            return result._replace(steps=tuple(steps))

        return await self.txn_then(txn, with_keys, within=within, stale=stale, timeout=timeout)

    async def txn_then[T](
        self,
        txn: Txn,
        finish: Callable[[TxnResult, RangeReads, list[Page | None]], Awaitable[T]],
        *,
        within: Prefixes | None = None,
        stale: bool = False,
        timeout: float | None = None,
        executed: Execution | None = None,
    ) -> T:
        """Execute a transaction as `txn` does, and return the result of the callback `finish`.

        `finish` gets the transaction's result, its range reads, and a list with the first page of
        each range. It reads the keys with `read_rest`, and runs again if the transaction is
        retried. The pages are kept only in that list, so `finish` can free them by emptying it.

        A caller that has already executed the transaction once passes that as `executed`.
        """
        may_write = txn.may_write
        for start in range(STARTS_MAXIMUM):
            is_retry = start > 0
            if is_retry or executed is None:
                executed = await self._execute(txn, within, stale and not is_retry, timeout)
            receipt, first_pages = executed

            try:
                result, reads = transactions.result_of(txn, receipt)
                return await finish(result, reads, first_pages)
            except (NoAnswer, NotDone) as error:
                if may_write:  # it was executed, so this must not look like a refusal
                    raise error_of(Failure.FORGOTTEN) from error
                if not isinstance(error, Compacted | FutureRevision):
                    raise
        raise too_many_changes()

    async def _execute(
        self, txn: Txn, within: Prefixes | None, stale: bool, timeout: float | None
    ) -> Execution:
        request = transactions.request_of(txn, within, stale=stale)
        timeout_s = call_timeout(timeout, self.timeout_s)
        if isinstance(request, Question) and is_long(txn):
            async with self._long_comparisons:
                return transactions.receipt_of(await self.result_of(request, timeout_s))
        return transactions.receipt_of(await self.result_of(request, timeout_s))

    async def read_rest(
        self, sink: PageSink, read: ReadRange, first: Page | None, timeout: float | None = None
    ) -> int:
        """Give `sink` the keys of a range read in a transaction, fetching those that the
        transaction's answer lacked. `first` is the page in that answer, or None. Returns the number
        of keys in the range.
        """
        if first is None:
            found = await self._read_range(read._replace(sink=sink), timeout)
            return found.total

        wants_more = sink.add(first)
        rest = ranges.rest_of(read.fetch, first)
        if wants_more and rest is not None:
            read = read._replace(fetch=rest, sink=ranges.AfterFirstPage(sink, first))
            await self._read_range(read, timeout)
        return first.total

    async def compact(self, revision: int, *, timeout: float | None = None) -> int:
        """Make the cluster refuse reads and new watches below `revision`. Returns the current
        revision.
        """
        if revision < 0:
            raise error_of(Failure.COMPACTED)
        return (await self.execute(commands.Compact(revision), timeout)).revision

    def watch(
        self,
        key: bytes,
        end: bytes = b"",
        *,
        after: int,
        with_previous: bool = False,
        is_new: bool = True,
    ) -> RangeWatch:
        """Return a watch of the changes to a range after revision `after`. A compaction of that
        revision makes the watch fail only if `is_new` is true.
        """
        key, end = ranges.bounds(key, end)
        watched = WatchedRange(key, end, with_previous, is_new)
        return RangeWatch(self, watched, after)

    def watch_prefix(self, prefix: bytes, after: Position) -> PrefixWatch:
        """The changes that `Client.watch` yields, in batches."""
        return PrefixWatch(self, WatchProgress(prefix, after))

    # ---- leases

    async def grant(self, ttl_s: int, lease: int = 0, *, timeout: float | None = None) -> LeaseInfo:
        """Create a lease. Without an ID, it gets a random one."""
        if not TTL_MS_MINIMUM <= ttl_s * 1_000 <= LEASE_TTL_MS_MAXIMUM:
            most = LEASE_TTL_MS_MAXIMUM // 1_000
            raise InvalidRequest(f"a lease lasts 1 to {most:,} seconds, not {ttl_s:,}")

        while True:
            chosen = lease or new_lease_id()
            try:
                receipt = await self.execute(commands.GrantLease(chosen, ttl_s * 1_000), timeout)
            except LeaseExists:
                if lease:
                    raise
            else:
                return LeaseInfo(chosen, ttl_s, ttl_s, (), receipt.revision)

    async def revoke(
        self, lease: int, *, within: Prefixes | None = None, timeout: float | None = None
    ) -> int:
        """End a lease and delete its keys. Returns the revision after that. `within` is as for
        `txn`.
        """
        return (await self.execute(RevokeLease(lease, within), timeout)).revision

    async def keep_alive(self, lease: int, *, timeout: float | None = None) -> LeaseInfo:
        """Start the time to live of a lease again."""
        renewals = await self.renew([lease], timeout=timeout)
        result = renewals.get(lease)
        if result is None:
            timeout_s = call_timeout(timeout, self.timeout_s)
            outcome = await self.result_of(commands.KeepLease(lease), timeout_s)
            result = renewed_in_log(lease, outcome)

        if isinstance(result, ClientError):
            raise result
        if not result.ttl:
            raise error_of(Failure.LEASE_NOT_FOUND)
        return result

    async def renew(
        self, leases: Sequence[int], *, timeout: float | None = None
    ) -> dict[int, LeaseInfo | ClientError]:
        """Renew many leases with few requests. Returns a `LeaseInfo` or an error, by lease ID.

        A lease that does not exist is reported with a time to live of 0. A lease is omitted if the
        leader has not yet applied its grant, its end, or the renewal of a long time to live. That
        can take seconds, and must not delay the other leases. Renew an omitted lease again at once.
        """
        timeout_s = call_timeout(timeout, self.timeout_s)
        batches = list(batched(leases, wire.RENEWALS_MAXIMUM, strict=False))
        names = [b"".join(map(lease_name, batch)) for batch in batches]
        questions = [Question(wire.renewal_of(joined)) for joined in names]
        answers = await self.results_of(questions, timeout_s)

        results: dict[int, LeaseInfo | ClientError] = {}
        for batch, answer in zip(batches, answers, strict=True):
            if isinstance(answer, ClientError):
                results |= dict.fromkeys(batch, answer)
                continue

            renewal = value_or_raise(answer, wire.RenewalAnswer)
            for lease, ttl_ms in zip(batch, renewal.ttls_ms, strict=True):
                if ttl_ms is not None:
                    results[lease] = _renewed(lease, ttl_ms, renewal.revision)
        return results

    async def check_lease(self, lease: int, within: Prefixes, *, is_urgent: bool = False) -> None:
        """Raise LeaseForbidden if the lease has a key outside the prefixes `within`, or
        LeaseNotFound if it does not exist. At most one short page of keys is read per prefix.

        With `is_urgent`, the check may miss keys that the leader has not applied yet. Use that
        option only for renewals.
        """
        first = b""
        while first != ABOVE_ALL_KEYS:
            # A `LeaseRequest` waits for a command that is being applied, which only the first page
            # needs to do. For a later page it would also list many keys, where a few suffice.
            kind = wire.LeaseCheck if is_urgent or first else wire.LeaseRequest
            page, more = await self._lease_page(kind(0, lease, first), timeout=None)
            if not all(key.startswith(within) for key in page.keys):
                raise error_of(Failure.LEASE_FORBIDDEN)
            if not more:
                return

            # All keys with an allowed prefix pass, so skip them. The shortest prefix covers most.
            allowed = [prefix for prefix in within if page.keys[-1].startswith(prefix)]
            first = prefix_end(min(allowed, key=len))

    async def time_to_live(
        self, lease: int, *, with_keys: bool = False, timeout: float | None = None
    ) -> LeaseInfo:
        """Return a lease's granted and remaining time to live, and optionally its keys."""
        first = b"" if with_keys else None
        info, more = await self.lease_page(lease, first, timeout=timeout)

        keys = list(info.keys)
        while more:
            first = keys[-1] + b"\0"
            info, more = await self.lease_page(lease, first, since=info.revision, timeout=timeout)
            keys += info.keys
        return info._replace(keys=tuple(keys))

    async def lease_page(
        self, lease: int, first: bytes | None, *, since: int = 0, timeout: float | None = None
    ) -> tuple[LeaseInfo, bool]:
        """A lease with one page of its keys from `first` on, and whether more follow. If `first` is
        None, no keys are read. `since` is the revision of the previous page.
        """
        page = await self._lease_page(wire.LeaseRequest(0, lease, first), timeout)
        await self._require_same_data(since, timeout)
        return page

    async def _lease_page(
        self, request: wire.LeaseRequest | wire.LeaseCheck, timeout: float | None
    ) -> tuple[LeaseInfo, bool]:
        lease = request.lease
        question = Question(request)
        answer = await self.call(question, wire.LeaseAnswer, timeout)
        if answer.failure:
            raise error_of(answer.failure)
        ttl_s = answer.ttl_ms // 1_000
        left_s = answer.left_us / 1_000_000
        return LeaseInfo(lease, ttl_s, left_s, answer.keys, answer.revision), answer.more

    async def leases(self, *, timeout: float | None = None) -> LeaseList:
        """The IDs of all leases."""
        page, more = await self.leases_page(None, timeout=timeout)
        leases = list(page.leases)
        while more:
            page, more = await self.leases_page(leases[-1], since=page.revision, timeout=timeout)
            leases += page.leases
        return LeaseList(page.revision, tuple(leases))

    async def leases_page(
        self, after: int | None, *, since: int = 0, timeout: float | None = None
    ) -> tuple[LeaseList, bool]:
        """Return one page of the lease IDs that follow `after`, and whether there are more. `since`
        is the revision of the previous page.
        """
        question = Question(wire.LeasesRequest(0, after))
        answer = await self.call(question, wire.LeasesAnswer, timeout)
        await self._require_same_data(since, timeout)
        return LeaseList(answer.revision, answer.leases), answer.more

    # ---- requests

    call = calls.run

    async def _one_by_one(
        self, operations: Sequence[ClientOperation], timeout_s: float
    ) -> Outcomes:
        return [await self.result_of(operation, timeout_s) for operation in operations]

    async def execute(self, command: commands.KeyspaceWrite, timeout: float | None) -> Receipt:
        """Run a command of the store. Raises the error for its failure."""
        receipt = (await self.call(command, Executed, timeout)).receipt
        if receipt.failure:
            raise error_of(receipt.failure)
        return receipt


def _key_value(item: Item) -> KeyValue:
    key, value, revision = item
    return KeyValue(key, value, item.create_revision, revision, item.version, item.lease)


def renewed_in_log(lease: int, outcome: Value | ClientError) -> LeaseInfo | ClientError:
    """Convert the outcome of a `KeepLease` command, which renews a lease through the Raft log, to
    the form that `Keyspace.renew` returns.
    """
    if isinstance(outcome, ClientError):
        return outcome
    receipt = value_or_raise(outcome, Executed).receipt
    if receipt.failure not in (Failure.NONE, Failure.LEASE_NOT_FOUND):
        return error_of(receipt.failure)

    ttl_ms = 0 if receipt.failure else receipt.numbers[0]
    return _renewed(lease, ttl_ms, receipt.revision)


def _renewed(lease: int, ttl_ms: int, revision: int) -> LeaseInfo:
    return LeaseInfo(lease, ttl_ms // 1_000, ttl_ms // 1_000, (), revision)
