"""Handles the reads of clients. Stale reads are answered at once, linearizable ones when the store
has applied their read index.

Linearizable reads share a read index and its round to the followers (dissertation, section 6.4).
Reads that arrive during a round wait for its end, and share the next one. They never join the
current round, because it was sent before they arrived.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Final, TypeAlias, assert_never

from raftudp.common.histogram import Durations
from raftudp.common.quick import new_tuple
from raftudp.consensus.inputs import ReadRequested
from raftudp.consensus.outputs import ReadGrant, Refusal
from raftudp.consensus.reading import ROUND_WAIT_US
from raftudp.consensus.state import NEVER
from raftudp.limits import LIST_ITEMS_MAXIMUM, PENDING_READS_MAXIMUM
from raftudp.replica.application_rights import visible_page
from raftudp.replica.backup_requests import Backups
from raftudp.replica.keyspace_requests import KeyspaceRequests
from raftudp.replica.large_messages import LargeMessages
from raftudp.replica.lease_expiry import LeaseExpiry, Renewal
from raftudp.replica.received import Origin, RequestReport
from raftudp.replica.response_batcher import ResponseBatcher
from raftudp.replica.write_requests import SLOW_US
from raftudp.store.commands import Item
from raftudp.store.state_machine import ReplicatedState
from raftudp.wire.client_messages import (
    BACKUP_SAVED_NUMBER,
    Ask,
    AskAnswer,
    Backup,
    BackupBlock,
    GetRequest,
    GetResult,
    KeyspaceRead,
    LeaseRequest,
    LeasesRequest,
    LifetimeAnswer,
    LifetimeRequest,
    List,
    ListAnswer,
    ListPage,
    ListPages,
    RangeRequest,
    Read,
    RefusalReason,
    TxnRequest,
)

ReadItem: TypeAlias = (
    GetRequest | List | ListPages | Ask | LifetimeRequest | Backup | KeyspaceRead | Renewal
)
"""What is answered from the store at a read index. Of a backup, this is its start."""
RENEWALS_RESERVE: Final = 4_096
"""So many renewals can still wait when other reads are refused."""


@dataclass(slots=True)
class _Batch:
    """Linearizable reads that share a read index."""

    received_us: int
    wanted: list[tuple[Origin, ReadItem]] = field(default_factory=list)
    read_index: int | None = None
    """None until the core grants it."""


class Reads:
    """The reads that this process has not answered yet."""

    def __init__(
        self,
        state_machine: ReplicatedState,
        responses: ResponseBatcher,
        reports: list[RequestReport],
        backups: Backups,
        lease_expiry: LeaseExpiry,
        *,
        keyspace: KeyspaceRequests,
        large_messages: LargeMessages,
    ) -> None:
        self._large_messages = large_messages
        self._keyspace = keyspace
        self._state_machine = state_machine
        self._backups = backups
        self._has_saved_backup = False
        self._lease_expiry = lease_expiry
        self._responses = responses
        self._batches: dict[int, _Batch] = {}
        self._next_token = 0
        self._gathering: _Batch | None = None
        self._next_round_us = 0
        """When the next round may start: when the latest one has ended, or is late."""
        self._pending = 0
        self._reports = reports
        self.served = 0
        """The number of answered gets and lists since the start."""
        self.durations = Durations()
        """From the arrival of a linearizable read to its answer."""

    def __len__(self) -> int:
        return self._pending

    def receive(
        self,
        origin: Origin,
        request: Read | List | ListPages | Ask | RangeRequest | TxnRequest,
        is_empty: bool,
        now_us: int,
    ) -> None:
        """Handle reads. Stale ones are answered now, except by an empty replica, which has no
        data.
        """
        wanted = request.gets if isinstance(request, Read) else (request,)
        for one in wanted:
            if request.stale and is_empty:
                self._responses.add_refused(origin, RefusalReason.EMPTY, one.request)
            elif request.stale:
                self._answer(origin, one, now_us)
            else:
                self._gather(origin, one, now_us)

    def receive_lifetime(
        self, origin: Origin, request: LifetimeRequest | LeaseRequest | LeasesRequest, now_us: int
    ) -> None:
        """A client asks how long a key or a lease lives, or renews leases. Only the leader has
        these times.
        """
        if isinstance(request, LeaseRequest) and request.is_renewal:
            renewal = self._keyspace.expiry.begin_renewal(request, now_us)
            self._gather(origin, renewal, now_us, RENEWALS_RESERVE)
        else:
            self._gather(origin, request, now_us)

    def receive_backup(self, origin: Origin, request: Backup, now_us: int) -> None:
        """A client asks for a block of the current backup, or for a new backup."""
        if not self._backups.is_known(request):
            if request.number == 0:
                self._gather(origin, request, now_us)
            else:
                self._refuse(origin, request, RefusalReason.NO_BACKUP, 0)
            return
        if request.number == BACKUP_SAVED_NUMBER:
            self._has_saved_backup = True
        block = self._backups.answer(request, now_us)
        if block is None:
            self._refuse(origin, request, RefusalReason.NO_BACKUP, 0)
        else:
            self._responses.add(origin, block)

    def take_saved_backup(self) -> bool:
        """Whether a client has reported since the last call that it saved its backup."""
        was_saved, self._has_saved_backup = self._has_saved_backup, False
        return was_saved

    def _gather(self, origin: Origin, one: ReadItem, now_us: int, reserve: int = 0) -> None:
        """Let a read wait for a read index."""
        if self._pending >= PENDING_READS_MAXIMUM + reserve:
            self._refuse(origin, one, RefusalReason.OVERLOADED, 0)
            return
        self._gathering = self._gathering or _Batch(now_us)
        self._gathering.wanted.append((origin, one))
        self._pending += 1

    def refuse_all(
        self,
        origin: Origin,
        request: Read | List | ListPages | Ask | LifetimeRequest | Backup | KeyspaceRead,
        reason: RefusalReason,
    ) -> None:
        """Refuse a request as a whole."""
        for one in request.gets if isinstance(request, Read) else (request,):
            self._refuse(origin, one, reason, 0)

    @property
    def next_deadline_us(self) -> int:
        """When `start_round` must be called."""
        return NEVER if self._gathering is None else self._next_round_us

    def start_round(self, now_us: int) -> ReadRequested:
        """The input for the core: a read index for the reads that have arrived."""
        assert self._gathering is not None
        self._next_round_us = now_us + ROUND_WAIT_US
        self._next_token += 1
        self._batches[self._next_token] = self._gathering
        self._gathering = None
        return ReadRequested(self._next_token)

    def handle_grant(self, grant: ReadGrant, now_us: int) -> None:
        """The core granted or refused the read index of a batch."""
        assert isinstance(grant.token, int), "the core returns the token of ReadRequested"
        batch = self._batches[grant.token]
        batch.read_index = grant.read_index
        # The latest round has ended, so the reads that arrived meanwhile need not wait longer.
        if grant.token == self._next_token:
            self._next_round_us = now_us
        if grant.refusal is not None:
            del self._batches[grant.token]
            self._pending -= len(batch.wanted)
            for origin, one in batch.wanted:
                reason = RefusalReason(grant.refusal)
                self._refuse(origin, one, reason, now_us - batch.received_us)

    def refuse_pending(self, now_us: int) -> None:
        """Answer NOT_LEADER to all reads that wait, also to those that have no round yet."""
        if self._gathering is not None:
            self.start_round(now_us)
        for token in list(self._batches):
            self.handle_grant(ReadGrant(token, Refusal.NOT_LEADER), now_us)

    def answer_applied(self, now_us: int) -> None:
        """Answer the batches whose read index the store has applied."""
        applied = self._state_machine.last_applied
        due = [
            token
            for token, batch in self._batches.items()
            if batch.read_index is not None and batch.read_index <= applied
        ]
        for token in due:
            batch = self._batches.pop(token)
            self._pending -= len(batch.wanted)
            duration_us = now_us - batch.received_us
            self.durations.note(duration_us, len(batch.wanted))
            for origin, one in batch.wanted:
                self._answer(origin, one, now_us)
                if duration_us > SLOW_US:
                    self._report(origin, one, "done", duration_us)

    def _answer(self, origin: Origin, one: ReadItem, now_us: int) -> None:
        applied = self._state_machine.last_applied
        if isinstance(one, GetRequest):
            self.served += 1
            item = self._state_machine.get(one.key)
            value, revision = (None, 0) if item is None else item[1:]
            result = new_tuple(GetResult, (one.request, value, revision))
            self._responses.add_value(origin, applied, result)
            return
        if isinstance(one, Backup):
            self._begin_backup(origin, one, now_us)
            return
        self.served += 1
        if isinstance(one, KeyspaceRead | Renewal):
            self._answer_keyspace(origin, one, now_us)
            return
        if isinstance(one, List):
            self._responses.add(origin, ListAnswer(one.request, applied, *self._page(origin, one)))
            return
        if isinstance(one, ListPages):
            self._large_messages.send_pages(origin, one.request, self._pages(origin, one), now_us)
            return
        if isinstance(one, LifetimeRequest):
            left_us = self._lease_expiry.left_us(one.key, now_us)
            if left_us is None:
                left_us = self._keyspace.left_us(one.key, now_us)
            self._responses.add(origin, LifetimeAnswer(one.request, left_us))
            return
        if isinstance(one, Ask):
            answer = self._state_machine.own_machine.read(one.query)
            if answer is None:
                self._refuse(origin, one, RefusalReason.NO_MACHINE, 0)
            else:
                self._responses.add(origin, AskAnswer(one.request, applied, *answer))
            return
        assert_never(one)

    def _answer_keyspace(self, origin: Origin, one: KeyspaceRead | Renewal, now_us: int) -> None:
        if self._keyspace.must_wait_to_read():
            self._responses.add_refused(origin, RefusalReason.NOT_READY, one.request)
        elif not isinstance(one, Renewal):
            self._responses.add(origin, self._keyspace.answer(one, now_us))
        elif answer := self._keyspace.expiry.finish_renewal(one, now_us):
            self._responses.add(origin, answer)
        else:
            self._responses.add_refused(origin, RefusalReason.NOT_LEADER, one.request)

    def _page(self, origin: Origin, one: List) -> tuple[tuple[Item, ...], bool]:
        if origin.is_application:
            return visible_page(self._state_machine, one)
        return self._state_machine.list(one.prefix, one.after, one.limit)

    def _pages(self, origin: Origin, one: ListPages) -> Iterator[ListPage]:
        """Each page is read when it is needed. It is linearizable without another read index, even
        if this replica no longer leads: the store has only committed writes, and at least all that
        were done before the request.
        """
        request, stale, prefix, after, keys_left, bytes_left = one
        while True:
            limit = min(keys_left, LIST_ITEMS_MAXIMUM)
            items, more = self._page(origin, List(request, stale, prefix, after, limit))
            keys_left -= len(items)
            bytes_left -= sum([len(key) + len(value) for key, value, _ in items])
            is_last = not (items and more and keys_left > 0 and bytes_left > 0)
            yield ListPage(request, self._state_machine.last_applied, items, more, after, is_last)
            if is_last:
                return
            after = items[-1].key

    def _begin_backup(self, origin: Origin, one: Backup, now_us: int) -> None:
        if self._backups.begin(one.token, now_us):
            self._responses.add(origin, BackupBlock(one.request, 0, 0, 0, b""))
        else:
            self._refuse(origin, one, RefusalReason.OVERLOADED, 0)

    def _refuse(
        self, origin: Origin, one: ReadItem, reason: RefusalReason, duration_us: int
    ) -> None:
        self._responses.add_refused(origin, reason, one.request)
        if reason is not RefusalReason.NOT_LEADER:
            self._report(origin, one, reason.label, duration_us)

    def _report(self, origin: Origin, one: ReadItem, outcome: str, duration_us: int) -> None:
        kind = "read" if isinstance(one, GetRequest) else type(one).__name__.lower()
        self._reports.append(RequestReport(kind, origin, b"", one.request, outcome, duration_us))
