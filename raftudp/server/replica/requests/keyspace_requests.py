"""Answers the reads and commands of etcd's API from the store.

After a recovery of the cluster, requests must wait until an `AdvanceEpoch` command has raised the
store's revision. The leader proposes that command when the first request arrives.
"""

from bisect import bisect_right
from collections.abc import Callable
from contextlib import suppress
from itertools import accumulate
from typing import Final, assert_never

from raftudp.core.consensus.inputs import CommandsProposed
from raftudp.core.consensus.outputs import ServerStatus
from raftudp.core.consensus.vocabulary import FIRST_EPOCH, Role
from raftudp.core.store.commands import decoding_work
from raftudp.core.store.keys.change_log import ChangesMissing
from raftudp.core.store.keys.changes import Place
from raftudp.core.store.keys.commands import (
    AdvanceEpoch,
    Failure,
    GetRange,
    KeyspaceOperation,
    Page,
    Receipt,
    Txn,
)
from raftudp.core.store.keys.leases import lease_id, lease_name
from raftudp.core.store.keys.range_reads import ITEM_OVERHEAD_BYTES, SEEK_WORK, read_page
from raftudp.core.store.keys.records import lease_of
from raftudp.core.store.keys.revisions import revision_by_clock
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.core.store.work import Stepwise, work_of
from raftudp.feature_level import SERVING_LEVEL
from raftudp.formats.encoding.keyspace import decode_reading, encode_result
from raftudp.formats.wire.client_messages import (
    Answer,
    KeyspaceRead,
    LeaseAnswer,
    LeaseCheck,
    LeaseRequest,
    LeasesAnswer,
    LeasesRequest,
    RefusalReason,
    TxnAnswer,
    TxnRequest,
)
from raftudp.limits import (
    CALL_RESULT_BYTES_MAXIMUM,
    LEASE_MARGIN_US,
    LIST_BYTES_MAXIMUM,
    LIST_ITEMS_MAXIMUM,
    SMALL_WORK,
)
from raftudp.server.replica.expiry.ttl_expiry import LeaseExpiry, leader_command
from raftudp.server.replica.scheduling.log_work import LogWork

PROPOSAL: Final = "revisions"
RETRY_US: Final = 100_000
SHORT_LEASE_PAGE_KEYS: Final = 16
CHECK_WORK: Final = 2 * (SEEK_WORK + 2 * SHORT_LEASE_PAGE_KEYS)
_PAGE_OVERHEAD_BYTES: Final = 16
type _Fetches = list[tuple[GetRange, int]]
"""The range reads that a transaction executed, each with the number of changes that the
transaction made before that read."""


class KeyspaceRequests:
    """Builds the answers to requests of etcd's API, in steps. The first step yields only an
    estimate of the work, as `WorkQueues` requires."""

    def __init__(
        self, state_machine: ReplicatedState, log_work: LogWork, time_of_day_us: Callable[[], int]
    ) -> None:
        self._state_machine = state_machine
        self._time_of_day_us = time_of_day_us
        self.expiry: Final = LeaseExpiry(state_machine, log_work)
        self.epoch = FIRST_EPOCH
        """The recovery epoch of this replica."""
        self._may_lead = False
        self._is_leader = self._is_open = False
        self.is_advance_wanted = False
        self._advance_us = 0
        """The earliest time at which `AdvanceEpoch` may be proposed again."""
        self._confirmed: dict[int, int] = {}
        """The index that this replica had applied when a recovery from its data began, by
        recovery epoch. It is sent as `AdvanceEpoch.confirmed`."""

    def note_status(self, status: ServerStatus) -> None:
        """Record the server's new role and recovery epoch. If the cluster is open, also check
        whether the revisions must advance after a recovery.
        """
        self.epoch = self.epoch if status.cluster is None else status.cluster.epoch
        self._is_leader = status.role is Role.LEADER
        self._is_open = status.is_open
        self._may_lead = status.cluster is not None and not status.is_quorum_lost
        if status.is_open:
            self.refusal_of_all()  # the advance need not wait for the first write

    @property
    def is_current_leader(self) -> bool:
        """Whether this replica leads, and has applied the entries of all earlier leaders."""
        return self._is_leader and self._state_machine.last_applied >= self.expiry.inherited_index

    def refusal_of_all(self) -> RefusalReason | None:
        """Return the reason to refuse all writes and linearizable reads, or None.

        They are refused after a recovery until `AdvanceEpoch` is applied, and while the feature
        level is below `SERVING_LEVEL`. In the second case, a replica that can't become the leader
        returns None, so that the Raft core refuses the request with a more specific reason.
        """
        if self.must_wait() or (self._state_machine.level < SERVING_LEVEL and self._may_lead):
            if not self._is_leader:
                return RefusalReason.NOT_LEADER
            return RefusalReason.NOT_READY if self._is_open else RefusalReason.NOT_OPEN
        return None

    def must_wait(self) -> bool:
        """Whether requests must wait because the cluster was recovered, which may have lowered the
        revision, and `AdvanceEpoch` has not raised it yet. Also updates `is_advance_wanted`.
        """
        machine = self._state_machine
        is_behind = machine.store.revisions.epoch < self.epoch
        self.is_advance_wanted = is_behind and machine.level >= SERVING_LEVEL
        return is_behind

    def core_inputs(self, now_us: int) -> list[CommandsProposed]:
        """Return the proposal of the `AdvanceEpoch` command, which raises the revision after a
        recovery, at most once per `RETRY_US`. Call this if `is_advance_wanted`. The Raft core
        accepts the proposal only on the leader.
        """
        self.is_advance_wanted = False
        if now_us < self._advance_us:
            return []
        self._advance_us = now_us + RETRY_US
        confirmed = self._confirmed.get(self.epoch)
        advance = AdvanceEpoch(self._first_revision(self.epoch), self.epoch, confirmed)
        return [CommandsProposed(PROPOSAL, [leader_command(advance)])]

    def advance_for(self, epoch: int) -> bytes:
        """Build the encoded `AdvanceEpoch` command that begins a recovery epoch. It includes the
        index up to which this replica knows its log to be committed, which no other replica can
        tell.
        """
        confirmed = self._confirmed.setdefault(epoch, self._state_machine.last_applied)
        return leader_command(AdvanceEpoch(self._first_revision(epoch), epoch, confirmed))

    def _first_revision(self, epoch: int) -> int:
        # Each earlier epoch may have gone one step ahead of the clock, also in a lost cluster.
        return revision_by_clock(self._time_of_day_us(), steps=epoch)

    # ---- commands

    def result_of(self, operation: KeyspaceOperation, index: int) -> bytes | Stepwise[bytes]:
        """Return the encoded result of the command that was executed at this log index. If keys
        must be read for the result, return a generator that builds it in steps.
        """
        receipt = self._state_machine.keyspace.receipt_at(index)
        fetches = _fetches(operation, receipt)
        return self._estimated_result(fetches, receipt) if fetches else encode_result(receipt, ())

    def _estimated_result(self, fetches: _Fetches, receipt: Receipt) -> Stepwise[bytes]:
        estimate = sum(SMALL_WORK if fetch.end else 1 for fetch, _ in fetches)
        yield estimate
        return (yield from self._with_pages(fetches, receipt))

    def _with_pages(self, fetches: _Fetches, receipt: Receipt) -> Stepwise[bytes]:
        """Encode the result of a transaction: its receipt, and the first page of each range read
        for which the result has room."""
        store = self._state_machine.store
        room = CALL_RESULT_BYTES_MAXIMUM - len(encode_result(receipt, ())) - len(receipt.changes)
        room -= _PAGE_OVERHEAD_BYTES

        before = receipt.before - store.revisions.offset
        is_known = receipt.before > store.revisions.before_advance
        pages: list[Page | None] = []
        yield 2 * len(receipt.changes)  # to find the fetches, and to encode the receipt

        for fetch, entries in fetches:
            room -= _PAGE_OVERHEAD_BYTES
            page = None
            if is_known and room > 0:
                with suppress(ChangesMissing):
                    page = yield from read_page(store, fetch, Place(before, entries), room)
            if page is not None:
                room -= sum(map(len, page.keys + page.records))
                room -= ITEM_OVERHEAD_BYTES * len(page.keys)
            pages.append(page)
            yield 1

        result = encode_result(receipt, pages)
        yield len(receipt.changes) // 2 + len(pages)
        return result

    # ---- reads

    def answer(self, request: KeyspaceRead, now_us: int) -> Stepwise[Answer | None]:
        """Build the answer to a read in steps, from the store's state after the first step. Returns
        None if the history of changes loses that state before the last step.
        """
        store = self._state_machine.store
        match request:
            case TxnRequest():
                return (yield from self._transaction(request))
            case LeaseRequest() | LeaseCheck():
                estimate = 1 if request.first_key is None else _lease_page_keys(request)
                yield estimate
                return (yield from self._lease(request, now_us))
            case LeasesRequest(number, after):
                yield LIST_ITEMS_MAXIMUM
                after_name = None if after is None else lease_name(after)
                names, more = store.leases.times.page(after_name)
                revision = store.revision
                leases = tuple(map(lease_id, names))
                yield SEEK_WORK + len(leases)
                return LeasesAnswer(number, Failure.NONE, revision, leases, more)
            case _:
                assert_never(request)

    def is_short_check(self, request: LeaseCheck) -> bool:
        """Whether this check of a caller's rights on a lease costs at most `CHECK_WORK`. It costs
        more if the index of the lease's keys still contains many deleted keys.
        """
        keys, following = self._state_machine.store.leases.keys_of(
            request.lease, request.first_key, SHORT_LEASE_PAGE_KEYS
        )
        return bool(keys) or following is None

    def _transaction(self, request: TxnRequest) -> Stepwise[TxnAnswer | None]:
        keyspace = self._state_machine.keyspace
        size_bytes = len(request.transaction)
        branches = None if size_bytes > 4 * SMALL_WORK else decode_reading(request.transaction)
        estimate = size_bytes if branches is None else keyspace.work_of(branches)
        yield estimate

        branches = branches or decode_reading(request.transaction)
        yield work_of(decoding_work(branches), size_bytes)

        try:
            receipt = yield from keyspace.read_only(branches)
        except ChangesMissing:
            return None
        result = yield from self._with_pages(_fetches(branches, receipt), receipt)
        return TxnAnswer(request.request, result)

    def _lease(self, request: LeaseRequest | LeaseCheck, now_us: int) -> Stepwise[Answer]:
        store = self._state_machine.store
        number, lease, first_key = request
        found = store.leases.get(lease)
        if found is None:
            return LeaseAnswer(
                request=number,
                failure=Failure.LEASE_NOT_FOUND,
                revision=store.revision,
                ttl_ms=0,
                left_us=0,
                keys=(),
                more=False,
            )

        until_expiry_us = self.expiry.left_us(lease_name(lease), now_us) or 0
        left_us = max(0, until_expiry_us - LEASE_MARGIN_US)

        keys: list[bytes] = []
        revision = store.revision
        count = _lease_page_keys(request)
        while first_key is not None and not keys:  # the index may still have deleted keys
            keys, first_key = store.leases.keys_of(lease, first_key, count)
            revision = store.revision
            visited = len(keys) if first_key is None else count
            count = LIST_ITEMS_MAXIMUM
            yield work_of(SEEK_WORK + 2 * visited, sum(map(len, keys)))

        totals_bytes = list(accumulate(map(len, keys)))
        fitting_count = bisect_right(totals_bytes, LIST_BYTES_MAXIMUM)
        more = first_key is not None or fitting_count < len(keys)
        keys = keys[:fitting_count]
        return LeaseAnswer(
            request=number,
            failure=Failure.NONE,
            revision=revision,
            ttl_ms=found.ttl_ms,
            left_us=left_us,
            keys=tuple(keys),
            more=more,
        )

    def left_us(self, key: bytes, now_us: int) -> int | None:
        """The microseconds until the lease of `key` expires, unless it is renewed. None if the key
        is absent or has no lease.
        """
        record = self._state_machine.store.records.get(key)
        if record is None:
            return None
        name = lease_name(lease_of(record))
        return self.expiry.left_us(name, now_us)


def _lease_page_keys(request: LeaseRequest | LeaseCheck) -> int:
    """How many keys a page of a lease may have."""
    # A check of rights needs only one key of each prefix. So a page is long only if it continues a
    # listing.
    is_long = request.first_key and type(request) is LeaseRequest
    return LIST_ITEMS_MAXIMUM if is_long else SHORT_LEASE_PAGE_KEYS


def _fetches(operation: KeyspaceOperation, receipt: Receipt) -> _Fetches:
    if receipt.failure or not isinstance(operation, Txn):
        return []
    return receipt.ranges_of(operation)
