"""Handles the requests of clients. It has no I/O, and is the only module that knows which clients
wait for an answer.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Sequence
from typing import Final, TypeAlias, assert_never

from raftudp.congestion.runs import Run
from raftudp.consensus.inputs import Input
from raftudp.consensus.outputs import Proposal, ReadGrant, ServerStatus
from raftudp.consensus.vocabulary import Cluster, Index, Role
from raftudp.errors import DecodeError
from raftudp.feature_level import SERVING_LEVEL
from raftudp.limits import (
    MESSAGE_BYTES_MAXIMUM,
    PENDING_READS_MAXIMUM,
)
from raftudp.replica.admin.admin_requests import Administration
from raftudp.replica.admin.machine_comparison import MachineComparison
from raftudp.replica.compat.door import TRANSLATED, Door, translate_answers, with_plain_number
from raftudp.replica.expiry.ttl_expiry import TtlExpiry
from raftudp.replica.expiry.unapplied import LatestEntries, UnappliedCommands
from raftudp.replica.guards.application_rights import ApplicationRights, visible_status
from raftudp.replica.guards.data_limit import DataLimit
from raftudp.replica.received import AnswerTo, Origin, ReceivedRequest, RequestReport
from raftudp.replica.requests.history_release import HistoryRelease
from raftudp.replica.requests.intake import Intake, intake_work
from raftudp.replica.requests.keyspace_requests import KeyspaceRequests
from raftudp.replica.requests.large_messages import LargeMessages
from raftudp.replica.requests.lock_queues import LockQueues
from raftudp.replica.requests.read_requests import Reads
from raftudp.replica.requests.switch_renewals import SwitchRenewals
from raftudp.replica.requests.watch_requests import Watches
from raftudp.replica.requests.write_requests import PROPOSAL, WriteRequests
from raftudp.replica.response_batcher import ResponseBatcher
from raftudp.replica.scheduling.alarms import Alarm, AlarmGroup
from raftudp.replica.scheduling.budget import WorkBudget
from raftudp.replica.scheduling.log_work import LogWork
from raftudp.replica.scheduling.turns import WorkQueues
from raftudp.replica.snapshots.backup_requests import Backups
from raftudp.replica.snapshots.digest_requests import Digests
from raftudp.store.keys.changes import Place
from raftudp.store.keys.range_reads import ITEM_OVERHEAD_BYTES
from raftudp.store.state_machine import ReplicatedState
from raftudp.store.work import CHANGE_WORK
from raftudp.wire import client_messages as wire
from raftudp.wire.client_messages import (
    AddressRequest,
    Admin,
    Answer,
    Ask,
    Backup,
    Called,
    ChallengeRequest,
    DiagnosisRequest,
    DigestRequest,
    Hello,
    HelloAnswer,
    HistoryAnswer,
    HistoryRequest,
    LeaderHint,
    LifetimeRequest,
    Part,
    PartsArrived,
    Read,
    ReadAnswer,
    RefusalReason,
    Request,
    Status,
    StatusAnswer,
    Write,
)
from raftudp.wire.codec import encode_answer
from raftudp.wire.compat.parts import FIRST_TRANSFER, PartReceiver, Unacknowledged

NOBODY: Final = LeaderHint("", "")
SMALL: Final = frozenset(
    {
        wire.WriteAnswer,
        wire.WriteRefused,
        wire.RequestRefused,
        wire.SessionOpened,
        wire.LockTurn,
        wire.RenewalAnswer,
        HelloAnswer,
        PartsArrived,
    }
)
"""Frequent answers that always fit into a datagram."""
_OnStore: TypeAlias = (
    Write
    | Read
    | wire.RangePages
    | Ask
    | LifetimeRequest
    | Backup
    | wire.KeyspaceRead
    | wire.ChangesRequest
    | wire.RenewLeases
    | wire.BackupSaved
)
"""Requests that must name the replica's cluster and recovery epoch."""


class ClientService:
    """Answers clients by the state of the core and the store.

    The order of calls in an iteration: `receive`; the core's step; for each of its outputs
    `note_changes`, `handle_core_answers` and `update`; at the end `answer_due`, `read` and
    `take_answers`. Each is called only if it has something to do.
    """

    def __init__(
        self,
        *,
        process: bytes,
        state_machine: ReplicatedState,
        random_bytes: Callable[[int], bytes],
        describe: Callable[[int], StatusAnswer],
        tell_history: Callable[[HistoryRequest], HistoryAnswer],
        latest_entries: LatestEntries,
        status: ServerStatus,
        body_bytes: Callable[[Origin], int],
        backups: Backups,
        digests: Digests,
        data_limit: DataLimit,
        budget: WorkBudget,
        time_of_day_us: Callable[[], int],
    ) -> None:
        """`describe` returns the answer to a Status request with this number. `body_bytes` returns
        the size of the largest encoded message in one datagram to a client.
        """
        self._process = process
        self._state_machine = state_machine
        self._budget = budget
        self.reading = WorkQueues(budget, PENDING_READS_MAXIMUM)
        """Reads, watches and results that are being read from the store."""
        self._inputs: list[Input] = []
        """For the core, from the requests of this iteration."""
        self._has_writes = False
        """Whether one of these requests is a Write."""
        self.log_work = LogWork(budget.share)
        self.intake = Intake(budget, self.log_work, self._handle, self._accept_puts)
        self._unapplied = UnappliedCommands(state_machine, latest_entries)
        self._describe = describe
        self._tell_history = tell_history
        self._body_bytes = body_bytes
        self._status = status
        self._leader = leader_hint(status)
        self._digests = digests
        self.responses = ResponseBatcher(body_bytes)
        self.reports: list[RequestReport] = []
        """Failed and slow requests, for the log. The caller empties the list."""
        self.large_messages = LargeMessages(
            self.responses,
            body_bytes,
            budget,
            receiver=PartReceiver(),
            unacknowledged=Unacknowledged(),
            first_transfer=FIRST_TRANSFER,
        )
        self._make_handlers(backups, data_limit, time_of_day_us)
        self.switch_renewals = SwitchRenewals(
            state_machine,
            latest_entries,
            self._unapplied,
            keyspace=self._keyspace,
            reads=self.reads,
            writes=self.writes,
        )
        self.administration = Administration(
            random_bytes, state_machine, self.responses, self.reports, self._keyspace.advance_for
        )
        self._machine_comparison = MachineComparison(state_machine)
        self._rights = ApplicationRights(self.responses, self.reports)
        self._malformed = 0
        self._was_readable = state_machine.level >= SERVING_LEVEL and state_machine.keys_count > 0
        self.is_total_loss = False
        """Whether the marker file says that a cluster was created, and all replicas are empty. The
        replica keeps it current.
        """

    def _make_handlers(
        self, backups: Backups, data_limit: DataLimit, time_of_day_us: Callable[[], int]
    ) -> None:
        """Create the parts that handle the requests for the store."""
        state_machine, budget = self._state_machine, self._budget
        self.door = Door(state_machine, self.responses)
        self.lock_queues = LockQueues(state_machine, self.responses, budget)
        self._keyspace = KeyspaceRequests(state_machine, self.log_work, time_of_day_us)
        self._keyspace.note_status(self._status)
        self.writes = WriteRequests(
            self._process,
            state_machine,
            self.responses,
            self.reports,
            data_limit,
            lock_queues=self.lock_queues,
            keyspace=self._keyspace,
            log_work=self.log_work,
            turns=self.reading,
            budget=budget,
            time_of_day_us=time_of_day_us,
            note_unversioned=self.door.note_command,
        )
        self.ttl_expiry = TtlExpiry(state_machine, self.log_work)
        self.lease_expiry = self._keyspace.expiry
        release = self.history_release = HistoryRelease(state_machine)
        self.reads = Reads(
            state_machine,
            self.responses,
            self.reports,
            backups,
            self.ttl_expiry,
            keyspace=self._keyspace,
            large_messages=self.large_messages,
            turns=self.reading,
            budget=budget,
            unapplied=self._unapplied,
            release=release,
        )
        self.watches = Watches(
            state_machine,
            self.responses,
            self.reading,
            budget,
            release,
            refusal=self._refusal_of_quiet,
        )
        self.is_stopped = False
        """Whether a user's state machine has stopped. The replica keeps it current."""
        self._answering: list[tuple[Alarm, Callable[[int, int], int], int]] = [
            (self.reads.alarm, self.reads.answer_due, 2),
            (self.watches.alarm, self.watches.find_due, 4),
            (self.lock_queues.alarm, self.lock_queues.answer, 4),
            (self.responses.alarm, lambda allowance, _: self.responses.add_some(allowance), 2),
        ]
        """The alarm, function and divisor of each part. With 4, it gets a quarter of a share."""
        self.answer_alarms = AlarmGroup(alarm for alarm, _, _ in self._answering)
        """For `answer_due`."""

    @property
    def refusals(self) -> Counter[str]:
        """Requests whose content is invalid, by reason. They get no answer."""
        return +Counter(malformed=self._malformed + self.reads.malformed)

    @property
    def waiting(self) -> int:
        """How many requests wait for their turn."""
        return len(self.intake) + len(self.reading)

    def drop_reading(self) -> None:
        """The store was replaced. Reads that have begun on the old one can't continue."""
        self.reading.clear()
        self.large_messages.drop_pages()

    def refuse_pending(self, now_us: int) -> int:
        """The instance has ended: refuse all pending requests. Their outcome is unknown. Returns
        the work.
        """
        self.writes.refuse_pending(now_us)
        self.reads.refuse_pending(now_us)
        work = self.watches.refuse_all(RefusalReason.NOT_READY)
        self.lock_queues.refuse_all(RefusalReason.NOT_READY)
        self.administration.refuse_pending()
        return work + self.responses.add_some(max(self._budget.share // 2, 1))

    def receive(
        self, requests: Sequence[ReceivedRequest], inputs: list[Input], allowance: int, now_us: int
    ) -> int:
        """Handle new requests and those that wait. Adds what the core must do to `inputs`, and
        returns the work.
        """
        work = self.intake.take_in(requests, allowance, now_us)
        inputs += self._inputs
        self._inputs.clear()
        if self._has_writes:
            self._has_writes = False
            inputs += self.writes.core_inputs()
        if self._keyspace.is_advance_wanted and self._status.role is Role.LEADER:
            inputs += self._keyspace.core_inputs(now_us)
        if self._state_machine.own_machine.has_new_results:
            inputs += self._machine_comparison.core_inputs(now_us)
        return work

    def _begin_writes(self) -> None:
        self._has_writes = True
        self.writes.data_limit.begin_iteration(leads=self._status.role is Role.LEADER)

    def _accept_puts(
        self, requests: Sequence[ReceivedRequest], allowance: int, now_us: int
    ) -> tuple[Sequence[ReceivedRequest], int]:
        """See `intake.Acceptor`."""
        cluster = self._status.cluster
        if cluster is None or Write not in [type(request) for _, request, _ in requests]:
            return requests, 0
        if not self._has_writes:
            self._begin_writes()
        return self.writes.accept_puts(requests, cluster, allowance, now_us)

    def _handle(
        self,
        origin: Origin,
        request: Request | Run,
        cluster: Cluster | None,
        now_us: int,
        may_be_long: bool,
    ) -> int:
        """See `intake.Handler`."""
        is_served = cluster is not None and cluster == self._status.cluster
        try:
            if type(origin) is not Origin or type(request) in TRANSLATED:
                origin, request = self.door.translate(origin, request, now_us)
            # Writes and reads are the most frequent requests, so they are checked first.
            if type(request) is Write:
                if not self._has_writes:
                    self._begin_writes()
                refusal = None if is_served else self._refusal_of(request, cluster)
                work = self.writes.receive(
                    origin, request, now_us, refusal=refusal, may_be_long=may_be_long
                )
                while self.writes.postponed:
                    rest, is_long = self.writes.postponed.pop()
                    self.intake.postpone(origin, rest, cluster, now_us, is_long=is_long)
                return CHANGE_WORK + work
            part = (
                self._rights.permitted_part(origin, request) if origin.is_application else request
            )
            if (
                is_served
                and self._was_readable
                and not self._status.is_left_behind
                and (type(part) is Read or type(part) is wire.RangePages)
            ):
                self.reads.receive(origin, part, False, now_us)
            elif part is not None:
                return self._dispatch(origin, part, cluster, now_us) + intake_work(request)
        except DecodeError:
            self._malformed += 1
        return intake_work(request)

    def _dispatch(  # noqa: C901, PLR0912  # one case for each request
        self, origin: Origin, request: Request | Run, cluster: Cluster | None, now_us: int
    ) -> int:
        """Returns the work beyond `intake_work`."""
        match request:
            case Part() | Run():
                body = self.large_messages.receive_part(origin, request, now_us)
                if body is not None:
                    self.intake.admit_joined(origin, body, cluster, now_us)
            case PartsArrived():
                self.large_messages.receive_acknowledgement(origin, request, now_us)
            case Write():
                raise AssertionError("`_handle` takes these")
            case _ if isinstance(request, _OnStore) and (
                reason := self._refusal_of(request, cluster)
            ):
                self._refuse(origin, request, reason, cluster)
            case wire.Watch() | wire.LockWait():
                self._watch(origin, request, now_us)
            case _ if isinstance(request, Read | wire.RangePages | Ask | wire.TxnRequest):
                self.reads.receive(origin, request, self._status.role is Role.EMPTY, now_us)
            case (
                LifetimeRequest()
                | wire.LeaseRequest()
                | wire.LeaseCheck()
                | wire.LeasesRequest()
                | wire.RenewLeases()
            ):
                self.reads.receive_lifetime(origin, request, now_us)
            case Backup():
                return self.reads.receive_backup(origin, request, now_us)
            case wire.BackupSaved():
                self.reads.receive_saved_backup(origin, request)
            case wire.UnknownRequest(number):
                self.responses.add_refused(origin, RefusalReason.UNKNOWN_REQUEST, number)
            case Hello(number) if self._loss is not None:
                self.responses.add_refused(origin, self._loss, number)
            case Hello(number):
                is_open = self._status.is_open
                answer = HelloAnswer(
                    number,
                    self._process,
                    self._leader,
                    is_open,
                    wire.PROTOCOL,
                    self._state_machine.level,
                )
                self.responses.add(origin, answer)
            case Status() | HistoryRequest() | DigestRequest() | wire.RestoreRequest():
                self.responses.add(origin, self._tell(origin, request, now_us))
            case ChallengeRequest():
                self.administration.challenge(origin, request, self._status, now_us)
            case Admin():
                self._inputs += self.administration.receive(origin, request, self._status, now_us)
            case AddressRequest() | DiagnosisRequest():
                raise DecodeError("the transport answers this request, which is never in parts")
            case _:
                assert_never(request)
        return 0

    def _watch(self, origin: Origin, request: wire.ChangesRequest, now_us: int) -> None:
        """Let a client wait for changes, or for its turn to get a lock."""
        if isinstance(request, wire.Watch):
            self.watches.receive(origin, request, now_us)
        elif self._status.role is Role.LEADER and self.door.locks.has_queue(request.key, now_us):
            self.lock_queues.receive(origin, request, now_us)
        else:
            number, key, after, wait_ms = request
            self.watches.receive(origin, wire.watch_of(number, key, Place(after), wait_ms), now_us)

    def _tell(
        self,
        origin: Origin,
        request: Status | HistoryRequest | DigestRequest | wire.RestoreRequest,
        now_us: int,
    ) -> Answer:
        """Answer a question about this replica itself. That needs no leader."""
        match request:
            case Status(number):
                status = self._describe(number)
                return visible_status(status) if origin.is_application else status
            case HistoryRequest():
                return self._tell_history(request)
            case DigestRequest():
                return self._digests.answer(request, now_us)
            case wire.RestoreRequest(number):
                return self._tell_restore(number)
            case _:
                assert_never(request)

    def _tell_restore(self, request: int) -> wire.RestoreAnswer:
        state = self._state_machine
        if state.restore is None:
            return wire.RestoreAnswer(request, 0, False, 0, ())
        begin = state.restore.begin
        # A new cluster uses its class only from the first call on, so `in_use` would not do.
        keys_only = state.own_machine.latest is not None and not begin.machine
        return wire.RestoreAnswer(request, begin.restore_id, keys_only, *begin.keeping)

    def _refusal_of(
        self,
        request: _OnStore,
        cluster: Cluster | None,
    ) -> RefusalReason | None:
        """Why a request is refused as a whole; None if it is not.

        A request that names another recovery epoch than this replica's may have been sent before a
        recovery, and the client was told since then that the outcome is unknown
        (raftudp/client/README.md#recovery-epochs-and-lost-quorums).
        """
        if self._status.cluster not in (None, cluster):
            return RefusalReason.OTHER_EPOCH
        if self._loss is RefusalReason.TOTAL_LOSS:
            return RefusalReason.TOTAL_LOSS
        is_watch = isinstance(request, wire.ChangesRequest)
        if self._status.cluster is None:
            return RefusalReason.EMPTY if is_watch else None
        if self._status.is_left_behind and (is_watch or getattr(request, "stale", False)):
            return RefusalReason.NOT_LEADER  # after NOT_READY, clients would ask here again
        # Other reads wait for a read index, which only an open cluster with the floor gives.
        is_readable = self._was_readable or self._is_readable()
        if not is_readable and (is_watch or getattr(request, "stale", False)):
            return self._loss or RefusalReason.NOT_READY
        if type(request) is wire.Watch and request.for_etcd and self._keyspace.must_wait():
            return self._loss or RefusalReason.NOT_READY
        return self._loss if is_watch else None

    def _is_readable(self) -> bool:
        """A new cluster may open with a restore. Until then, its empty store is not the truth."""
        state, status = self._state_machine, self._status
        has_opened = status.is_open and state.last_applied >= status.opened_at
        return state.level >= SERVING_LEVEL and (has_opened or state.keys_count > 0)

    def _refuse(
        self,
        origin: Origin,
        request: _OnStore,
        reason: RefusalReason,
        cluster: Cluster | None,
    ) -> None:
        """Refuse a read or a watch as a whole."""
        assert not isinstance(request, Write)
        if isinstance(request, wire.ChangesRequest | wire.BackupSaved):
            self.responses.add_refused(origin, reason, request.request)
        else:
            # A client that begins with a stale read learns the epoch from this refusal.
            is_usual = cluster is None and reason is RefusalReason.OTHER_EPOCH
            self.reads.refuse_all(origin, request, reason, is_logged=not is_usual)

    @property
    def _loss(self) -> RefusalReason | None:
        """The reason why no server can lead until an administrator acts; None if there is none."""
        if self.is_total_loss and self._status.cluster is None:  # it may have been bound since
            return RefusalReason.TOTAL_LOSS
        return RefusalReason.QUORUM_LOST if self._status.is_quorum_lost else None

    def _refusal_of_quiet(self) -> RefusalReason | None:
        """A replica that knows no leader may be cut off from the others, and would never learn of
        changes. Nor would one that is left behind, or whose state machine has stopped. So these
        refuse quiet watches.
        """
        is_cut_off = self._status.leader is None or self._status.is_left_behind or self.is_stopped
        return self._loss or (RefusalReason.NOT_READY if is_cut_off else None)

    def note_changes(self, now_us: int) -> None:
        """The store has changed: notify waiting reads, watches and lock requests."""
        self._was_readable = self._was_readable or self._is_readable()
        if self.reads.batches:
            self.reads.note_applied(now_us)
        if self.watches.pending:
            self.watches.alarm.set()
        if self.lock_queues.by_key:
            self.lock_queues.alarm.set()

    def note_log(self, last_log_index: Index) -> None:
        """Call this after the core's steps while `log_work` has any. There may be room for more."""
        if self._status.role is Role.LEADER:
            self.log_work.update(last_log_index, self._state_machine.last_applied)
        else:
            self.log_work.clear()
        self.intake.alarm.reset()

    def handle_core_answers(
        self, proposals: Sequence[Proposal], grants: Sequence[ReadGrant], now_us: int
    ) -> None:
        """Handle the core's answers to earlier inputs."""
        for proposal in proposals:
            # The token of an administrative request is its challenge. No client waits for other
            # tokens.
            if proposal.token == PROPOSAL:
                self.writes.handle_core_answer(proposal.refusal)
            elif isinstance(proposal.token, bytes):
                member = self._status.membership.member(proposal.member)
                hint = None if member is None else LeaderHint(member.name, member.address)
                self.administration.handle_core_answer(proposal, self._leader, hint)
        for grant in grants:
            self.reads.handle_grant(grant, now_us)
        if grants:
            self.reads.note_applied(now_us)

    def update(self, status: ServerStatus, now_us: int) -> int:
        """The server's status has changed. If it is no longer the leader of the same term, refuse
        all pending writes. Returns the work.
        """
        before, self._status = self._status, status
        self._leader = leader_hint(status)
        if status.is_open:
            self.administration.opened()
        self._keyspace.note_status(status)
        work = 0
        if status.cluster != before.cluster:
            work = self.watches.refuse_all(RefusalReason.OTHER_EPOCH)
        if before.role is Role.LEADER and (status.role, status.term) != (before.role, before.term):
            self.writes.refuse_pending(now_us)
            self.administration.refuse_pending()
            self.log_work.clear()
            self.intake.alarm.reset()
            self.ttl_expiry.stop()
            self.lease_expiry.stop()
            self.lock_queues.refuse_all(RefusalReason.NOT_LEADER)
        if status.role is Role.LEADER and (before.role, before.term) != (status.role, status.term):
            self.ttl_expiry.lead()
            self.lease_expiry.lead()
            self.lease_expiry.inherited_index = status.last_log_index
        return work

    def answer_due(self, now_us: int) -> int:
        """Call the parts that have something to answer. Returns the work."""
        work = 0
        for alarm, answer, divisor in self._answering:
            if now_us >= alarm.due_us:
                work += answer(self._budget.share // divisor or 1, now_us)
                alarm.reset()
        return work

    def read(self, allowance: int, now_us: int) -> int:
        """Continue the reads and watches that take turns. Returns the work."""
        self.history_release.now_us = now_us
        return 0 if self._state_machine.is_half_applied else self.reading.run(allowance, now_us)

    def take_answers(self, allowance: int, now_us: int) -> tuple[list[AnswerTo], int]:
        """Returns all small answers, then the parts of large ones that may be sent now; and the
        work. Parts get a quarter of a share at least.
        """
        large_messages = self.large_messages
        if now_us >= large_messages.alarm.due_us:
            large_messages.acknowledge(now_us)
        taken = self.responses.take_answers(self._leader)
        if self.door.is_used:
            taken = translate_answers(taken)
        if self.reports:
            self.reports[:] = map(with_plain_number, self.reports)
        if self.responses.has_large:
            self.responses.has_large = False
            taken = [
                one
                for one in taken
                if type(one.answer) in SMALL or not self._send_in_parts(*one, now_us)
            ]
        if now_us < large_messages.alarm.due_us:
            return taken, 0
        self.history_release.now_us = now_us
        allowance = max(allowance, self._budget.share // 4)
        may_read = not self._state_machine.is_half_applied
        return taken, large_messages.take_parts(taken, allowance, now_us, may_read=may_read)

    def _send_in_parts(self, origin: Origin, answer: Answer, now_us: int) -> bool:
        """Returns False if the answer fits into a datagram."""
        body_bytes, large_messages = self._body_bytes(origin), self.large_messages
        if not _may_be_large(answer, body_bytes):
            return False
        body = encode_answer(answer)
        if len(body) <= body_bytes:
            return False
        assert len(body) <= MESSAGE_BYTES_MAXIMUM, "pages and values have lower limits"
        if isinstance(answer, ReadAnswer):
            # Repeated requests may share an answer with new ones, and with themselves.
            new = {
                one.request: one
                for one in answer.results
                if not large_messages.is_answered(origin, one.request, now_us)
            }
            if 0 < len(new) < len(answer.results):
                body = encode_answer(answer._replace(results=tuple(new.values())))
            if new:
                large_messages.send(origin, tuple(new), body, now_us)
        elif not large_messages.is_answered(origin, request := _request_of(answer), now_us):
            large_messages.send(origin, (request,), body, now_us)
        return True


def _may_be_large(answer: Answer, body_bytes: int) -> bool:
    """Whether an answer may be too large for a datagram, so that it must be encoded to find out.
    The batcher keeps all others small enough.

    A large value shares its answer only with other large ones.
    """
    if isinstance(answer, wire.WatchPage):
        return len(answer.changes) > body_bytes // 2
    if isinstance(answer, ReadAnswer):
        value = answer.results[0].value
        return value is not None and len(value) > body_bytes // 2
    if isinstance(answer, Called):
        return len(answer.data) > body_bytes // 2
    if isinstance(answer, wire.RangePage):
        _, keys, records = answer.page
        size_bytes = sum(map(len, keys + records)) + ITEM_OVERHEAD_BYTES * len(keys)
        return len(answer.start) + size_bytes > body_bytes // 2
    return True


def _request_of(answer: Answer) -> int:
    """A number that is the same for all answers to one request and its repetitions."""
    if isinstance(answer, Called):
        # It is negative, unlike the numbers that clients choose.
        return -int.from_bytes(answer.client_id + answer.sequence.to_bytes(8))
    number = answer[0]
    assert isinstance(number, int), "all other large answers begin with `request`"
    return number


def leader_hint(status: ServerStatus) -> LeaderHint:
    """The name and address of the leader. An empty server knows them from the servers that answered
    its discovery messages, if any did.
    """
    if status.leader is not None and status.leader_address:
        return LeaderHint(status.leader.name, status.leader_address)
    if status.cluster is None and status.leader_seen is not None:
        return LeaderHint(*status.leader_seen)
    return NOBODY
