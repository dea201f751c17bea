"""Answers the reads, watches and commands of etcd's API from the store.

After a recovery they must wait until the revisions have advanced. The leader proposes that when the
first of them arrives.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from itertools import islice
from typing import Final, assert_never

from raftudp.consensus.inputs import CommandsProposed
from raftudp.consensus.vocabulary import FIRST_EPOCH
from raftudp.encoding.keyspace import decode_reading, encode_result
from raftudp.limits import (
    CALL_RESULT_BYTES_MAXIMUM,
    KEY_BYTES_MAXIMUM,
    LIST_ITEMS_MAXIMUM,
    VALUE_BYTES_MAXIMUM,
    WATCH_ANSWER_BYTES,
)
from raftudp.replica.lease_expiry import SHARED_MARGIN_US, SharedLeaseExpiry, leader_command
from raftudp.store.change_history import ChangesMissing
from raftudp.store.changes import Place
from raftudp.store.key_records import LONG_HEAD_BYTES, lease_of
from raftudp.store.keyspace_commands import (
    AdvanceEpoch,
    Branches,
    Failure,
    Fetch,
    KeyspaceOperation,
    Page,
    Receipt,
)
from raftudp.store.keyspace_reads import ITEM_OVERHEAD_BYTES, read_events, read_page
from raftudp.store.revisions import revision_at
from raftudp.store.shared_leases import lease_id, lease_name
from raftudp.store.state_machine import ReplicatedState
from raftudp.wire.client_messages import (
    Answer,
    EventsAnswer,
    EventsRequest,
    KeyspaceRead,
    LeaseAnswer,
    LeaseRequest,
    LeasesAnswer,
    LeasesRequest,
    RangeAnswer,
    RangeRequest,
    TxnAnswer,
    TxnRequest,
)

PROPOSAL: Final = "revisions"
RETRY_US: Final = 100_000
PAGE_BYTES: Final = KEY_BYTES_MAXIMUM + LONG_HEAD_BYTES + VALUE_BYTES_MAXIMUM + ITEM_OVERHEAD_BYTES
"""The largest key fits."""
_PAGE_OVERHEAD_BYTES: Final = 16
_NO_PAGE: Final = Page(0, (), ())


class KeyspaceRequests:
    """Makes the answers. Its callers decide when."""

    def __init__(self, state_machine: ReplicatedState, time_of_day_us: Callable[[], int]) -> None:
        self._state_machine = state_machine
        self._time_of_day_us = time_of_day_us
        self.expiry: Final = SharedLeaseExpiry(state_machine)
        self.epoch = FIRST_EPOCH
        """The recovery epoch of this replica. The service keeps it current."""
        self.is_advance_wanted = False
        self._advance_us = 0
        """When an advance may be proposed again."""

    def must_wait(self) -> bool:
        """Whether a request must be refused, because the revisions may have fallen."""
        store = self._state_machine.store
        is_behind = store.revisions.epoch < self.epoch
        self.is_advance_wanted = is_behind and store.counts_versions
        return is_behind

    def must_wait_to_read(self) -> bool:
        """The same for reads. Without the feature level they get an answer that says so."""
        return self._state_machine.store.counts_versions and self.must_wait()

    def core_inputs(self, now_us: int) -> list[CommandsProposed]:
        """The input for the core, if `is_advance_wanted`. Only a leader's core accepts it."""
        self.is_advance_wanted = False
        if now_us < self._advance_us:
            return []
        self._advance_us = now_us + RETRY_US
        advance = AdvanceEpoch(revision_at(self._time_of_day_us()), self.epoch)
        return [CommandsProposed(PROPOSAL, [leader_command(advance)])]

    # ---- commands

    def result_of(self, operation: KeyspaceOperation, index: int) -> bytes:
        """The answer to the command that was executed at this log index."""
        return self._with_pages(operation, self._state_machine.keyspace.receipt_at(index))

    def _with_pages(self, operation: KeyspaceOperation, receipt: Receipt) -> bytes:
        alone = encode_result(receipt, ())
        if receipt.failure or not isinstance(operation, Branches):
            return alone
        room = CALL_RESULT_BYTES_MAXIMUM - len(alone) - len(receipt.changes) - _PAGE_OVERHEAD_BYTES
        pages = list(self._pages(operation, receipt, room))
        return encode_result(receipt, pages) if pages else alone

    def _pages(self, branches: Branches, receipt: Receipt, room: int) -> Iterator[Page | None]:
        """The first page of each Fetch, as long as there is room."""
        store, outcomes = self._state_machine.store, iter(receipt.succeeded)
        before = receipt.before - store.revisions.offset
        is_known = receipt.before > store.revisions.floor
        for step, entries in zip(
            branches.steps(lambda _: next(outcomes)), receipt.changes, strict=True
        ):
            if not isinstance(step, Fetch):
                continue
            room -= _PAGE_OVERHEAD_BYTES
            try:
                place = Place(before, entries)
                page = read_page(store, step, place, room) if is_known and room > 0 else None
            except ChangesMissing:
                page = None
            if page is not None:
                room -= sum(map(len, page.keys + page.records)) + ITEM_OVERHEAD_BYTES * len(
                    page.keys
                )
            yield page

    # ---- reads

    def answer(self, request: KeyspaceRead, now_us: int) -> Answer:
        """The answer to a read, from the present state."""
        store = self._state_machine.store
        failure = Failure.NONE if store.counts_versions else Failure.NOT_ENABLED
        match request:
            case RangeRequest():
                return self._range(request, failure)
            case TxnRequest() if failure:
                return TxnAnswer(request.request, encode_result(Receipt(failure, 0, 0), ()))
            case TxnRequest():
                branches = decode_reading(request.transaction)
                next_index = self._state_machine.last_applied + 1
                receipt = self._state_machine.keyspace.transact(branches, next_index)
                return TxnAnswer(request.request, self._with_pages(branches, receipt))
            case LeaseRequest():
                return self._lease(request, failure, now_us)
            case LeasesRequest(number, after):
                names, more = store.shared_leases.times.page(
                    None if after is None else lease_name(after)
                )
                leases = tuple(map(lease_id, names))
                return LeasesAnswer(number, failure, store.revision, leases, more)
            case _:
                assert_never(request)

    def _range(self, request: RangeRequest, failure: Failure) -> RangeAnswer:
        store, page = self._state_machine.store, _NO_PAGE
        _, offset, floor, compacted = store.revisions
        revision = request.revision or store.revision
        if not failure and revision > store.revision:
            failure = Failure.FUTURE_REVISION
        if not failure and (
            revision <= floor or (revision < compacted and request.entries is None)
        ):
            failure = Failure.COMPACTED
        if not failure:
            try:
                place = Place(revision - offset, request.entries or 0)
                page = read_page(store, request.fetch, place, PAGE_BYTES)
            except ChangesMissing:
                failure = Failure.COMPACTED
        return RangeAnswer(request.request, failure, store.revision, page)

    def _lease(self, request: LeaseRequest, failure: Failure, now_us: int) -> LeaseAnswer:
        store = self._state_machine.store
        number, lease, first_key = request
        found = store.shared_leases.get(lease)
        if found is None:
            failure = failure or Failure.LEASE_NOT_FOUND
            return LeaseAnswer(number, failure, store.revision, 0, 0, (), False)
        left_us = max(0, (self.expiry.left_us(lease_name(lease), now_us) or 0) - SHARED_MARGIN_US)
        all_keys = () if first_key is None else store.shared_leases.keys_of(lease, first_key)
        keys = tuple(islice(all_keys, LIST_ITEMS_MAXIMUM))
        more = len(keys) == LIST_ITEMS_MAXIMUM
        return LeaseAnswer(number, failure, store.revision, found.ttl_ms, left_us, keys, more)

    def left_us(self, key: bytes, now_us: int) -> int | None:
        """How long a key with a shared lease lives at most. None for all other keys."""
        record = self._state_machine.store.records.get(key)
        return None if record is None else self.expiry.left_us(lease_name(lease_of(record)), now_us)


def next_events(state_machine: ReplicatedState, request: EventsRequest) -> EventsAnswer:
    """The changes that a watch does not have yet. There may be none."""
    store = state_machine.store
    number, key, end, place, with_previous, is_new, _ = request
    _, offset, floor, compacted = store.revisions
    after = place.after - offset
    if not store.counts_versions:
        return EventsAnswer(number, Failure.NOT_ENABLED, 0, place, ())
    if place.after < floor or (is_new and place.after + 1 < compacted):
        return EventsAnswer(number, Failure.COMPACTED, compacted, place, ())
    try:
        if after < store.history.begins_after:
            raise ChangesMissing(store.history.begins_after)  # noqa: TRY301  # the same answer
        events, reached = read_events(
            store,
            (key, end),
            place._replace(after=after),
            with_previous=with_previous,
            bytes_maximum=WATCH_ANSWER_BYTES,
        )
    except ChangesMissing as missing:
        return EventsAnswer(number, Failure.FORGOTTEN, missing.index + offset + 1, place, ())
    reached = reached._replace(after=reached.after + offset)
    return EventsAnswer(number, Failure.NONE, store.revision, reached, tuple(events))
