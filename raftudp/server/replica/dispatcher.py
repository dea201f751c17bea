"""Passes each request of a client to the component that handles it."""

from typing import assert_never

from raftudp.core.congestion.runs import Run
from raftudp.core.consensus.inputs import Input
from raftudp.core.consensus.vocabulary import Cluster, Role
from raftudp.core.store.work import CHANGE_WORK
from raftudp.errors import DecodeError
from raftudp.formats.wire import admin_messages as admin_wire
from raftudp.formats.wire import client_messages as wire
from raftudp.formats.wire.admin_messages import (
    Admin,
    ChallengeRequest,
    DiagnosisRequest,
    DigestRequest,
    HistoryRequest,
)
from raftudp.formats.wire.client_messages import (
    AddressRequest,
    Ask,
    Backup,
    Hello,
    LifetimeRequest,
    Part,
    PartsArrived,
    Read,
    RefusalReason,
    Request,
    Status,
    Write,
)
from raftudp.server.replica.admin.admin_requests import Administration
from raftudp.server.replica.answer_sender import AnswerSender
from raftudp.server.replica.guards.application_rights import ApplicationRights
from raftudp.server.replica.guards.availability import Availability, OnStore
from raftudp.server.replica.received import Origin
from raftudp.server.replica.requests.confirmed_reads import ConfirmedReads
from raftudp.server.replica.requests.intake import Intake, intake_work
from raftudp.server.replica.requests.lock_queues import LockQueues
from raftudp.server.replica.requests.read_requests import Reads
from raftudp.server.replica.requests.watch_requests import Watches
from raftudp.server.replica.requests.write_requests import WriteRequests
from raftudp.server.replica.scheduling.budget import WorkBudget
from raftudp.server.replica.scheduling.log_work import LogWork
from raftudp.server.replica.self_report import SelfReport


class Dispatcher:
    """Checks the rights and the availability for each request, and chooses its handler."""

    def __init__(
        self,
        core_inputs: list[Input],
        availability: Availability,
        sender: AnswerSender,
        *,
        budget: WorkBudget,
        log_work: LogWork,
        writes: WriteRequests,
        reads: Reads,
        confirmed_reads: ConfirmedReads,
        watches: Watches,
        lock_queues: LockQueues,
        administration: Administration,
        self_report: SelfReport,
    ) -> None:
        self._core_inputs = core_inputs
        self._availability = availability
        self._responses = sender.responses
        self._large_messages = sender.large_messages
        self._rights = ApplicationRights(sender.responses, sender.reports)
        self._writes = writes
        self._reads = reads
        self._confirmed_reads = confirmed_reads
        self._watches = watches
        self._lock_queues = lock_queues
        self._administration = administration
        self._self_report = self_report

        self.intake = Intake(budget, log_work, self._handle)
        self._has_writes = False
        """Whether a request of this iteration is a Write."""
        self.malformed = 0
        """The number of requests with invalid content. They get no answer."""

    def run(self, allowance: int, now_us: int) -> int:
        """Handle new and queued requests within `allowance`, and propose their writes. Returns
        the units of work used."""
        self._has_writes = False
        work = self.intake.take_in(allowance, now_us)
        self._core_inputs += self._writes.core_inputs()
        return work

    def _handle(
        self,
        origin: Origin,
        request: Request | Run,
        cluster: Cluster | None,
        now_us: int,
        may_be_long: bool,
    ) -> int:
        """Handle one request that `Intake` has admitted. Returns the units of work used."""
        try:
            if type(request) is Write:
                return self._write(origin, request, cluster, now_us, may_be_long)

            permitted: Request | Run | None = request
            if origin.is_application:
                permitted = self._rights.permitted_part(origin, request)

            # Reads are frequent, and the cases of `_dispatch` are tried one after the other.
            if (type(permitted) is Read or type(permitted) is wire.RangePages) and (
                self._availability.serves(cluster)
            ):
                self._reads.receive(origin, permitted, is_empty=False, now_us=now_us)
            elif permitted is not None:
                return self._dispatch(origin, permitted, cluster, now_us) + intake_work(request)
        except DecodeError:
            self.malformed += 1
        return intake_work(request)

    def _write(
        self, origin: Origin, write: Write, cluster: Cluster | None, now_us: int, may_be_long: bool
    ) -> int:
        if write.process == wire.NO_PROCESS and self.intake:
            return CHANGE_WORK  # the write itself may wait for its turn, and would seem to be lost
        availability = self._availability
        if not self._has_writes:
            self._has_writes = True
            self._writes.begin_iteration(leads=availability.leads)

        refusal = None if availability.serves(cluster) else availability.refusal_of(write, cluster)
        postponed, work = self._writes.receive(
            origin, write, now_us, refusal=refusal, may_be_long=may_be_long
        )
        while postponed:
            rest, is_long = postponed.pop()
            self.intake.postpone(origin, rest, cluster, now_us, is_long=is_long)
        return CHANGE_WORK + work

    def _dispatch(  # noqa: C901, PLR0912  # one case for each request
        self, origin: Origin, request: Request | Run, cluster: Cluster | None, now_us: int
    ) -> int:
        """Pass any request but a Write to its handler. Returns the units of work used beyond
        `intake_work`."""
        status = self._availability.status
        match request:
            case wire.TermRequest():
                self._confirmed_reads.tell_term(origin, request)
            case wire.ConfirmedRead():
                self._confirmed_read(origin, request, cluster, now_us)
            case Part() | Run():
                body = self._large_messages.receive_part(origin, request, now_us)
                if body is not None:
                    self.intake.admit_joined(origin, body, cluster, now_us)
            case PartsArrived():
                self._large_messages.receive_acknowledgement(origin, request, now_us)
            case Write():
                raise AssertionError("`_handle` takes these")
            case _ if isinstance(request, OnStore) and (
                reason := self._availability.refusal_of(request, cluster)
            ):
                self._refuse(origin, request, reason, cluster)
            case wire.Watch() | wire.LockWait():
                self._watch(origin, request, now_us)
            case _ if isinstance(request, Read | wire.RangePages | Ask | wire.TxnRequest):
                self._reads.receive(origin, request, status.role is Role.EMPTY, now_us)
            case (
                LifetimeRequest()
                | wire.LeaseRequest()
                | wire.LeaseCheck()
                | wire.LeasesRequest()
                | wire.RenewLeases()
            ):
                self._reads.receive_lifetime(origin, request, now_us)
            case Backup() | wire.MemberBackup():
                return self._reads.receive_backup(origin, request, now_us)
            case wire.BackupSaved():
                self._reads.receive_saved_backup(origin, request)
            case wire.InvitationRequest():
                self._confirmed_reads.invite(origin, request, now_us)
            case wire.UnknownRequest(number):
                self._responses.add_refused(origin, RefusalReason.UNKNOWN_REQUEST, number)
            case Hello(number) if (loss := self._availability.loss) is not None:
                self._responses.add_refused(origin, loss, number)
            case Hello(number):
                self._responses.add(origin, self._self_report.hello(number, status))
            case Status() | HistoryRequest() | DigestRequest() | admin_wire.RestoreRequest():
                self._responses.add(origin, self._self_report.answer(origin, request, now_us))
            case ChallengeRequest():
                self._administration.challenge(origin, request, status, now_us)
            case Admin():
                self._core_inputs += self._administration.receive(origin, request, status, now_us)
            case AddressRequest() | DiagnosisRequest():
                raise DecodeError("the transport answers this request, which is never in parts")
            case _:
                assert_never(request)
        return 0

    def _confirmed_read(
        self, origin: Origin, request: wire.ConfirmedRead, cluster: Cluster | None, now_us: int
    ) -> None:
        """Answer a confirmed read without a round, or else handle it like any other read."""
        is_served = self._availability.serves(cluster)
        if not (is_served and self._confirmed_reads.answer_without_round(origin, request, now_us)):
            self._dispatch(origin, request.read, cluster, now_us)

    def _watch(self, origin: Origin, request: wire.ChangesRequest, now_us: int) -> None:
        """Let a client wait for changes, or for its turn to get a lock."""
        if isinstance(request, wire.Watch):
            self._watches.receive(origin, request, now_us)
        elif self._availability.leads:
            self._lock_queues.receive(origin, request, now_us)
        else:
            self._responses.add_refused(origin, RefusalReason.NOT_LEADER, request.request)

    def _refuse(
        self,
        origin: Origin,
        request: OnStore,
        reason: RefusalReason,
        cluster: Cluster | None,
    ) -> None:
        """Refuse a read or a watch as a whole."""
        assert not isinstance(request, Write)
        if isinstance(request, wire.ChangesRequest | wire.BackupSaved | wire.MemberBackup):
            self._responses.add_refused(origin, reason, request.request)
        else:
            # A client that begins with a stale read learns the epoch from this refusal.
            is_usual = cluster is None and reason is RefusalReason.OTHER_EPOCH
            self._reads.refuse_all(origin, request, reason, is_logged=not is_usual)
