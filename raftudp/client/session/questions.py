"""Read-only requests, called questions. They are safe to repeat, and are repeated until answered.

A question keeps its request number when it is repeated, even to another server. So the first answer
to any copy completes it.
"""

from collections.abc import Sequence
from typing import Any, Final

from raftudp.client.requests import Get, Question
from raftudp.client.results import Executed, Fetched, Found, Replied
from raftudp.client.same_replica import is_same_replica
from raftudp.client.session.confirmed_reads import Addressed
from raftudp.client.session.monotonic_reads import StaleRead
from raftudp.client.session.pending import PendingRequest, PendingRequests, Submission
from raftudp.client.session.refusals import (
    DATA_LOST,
    NOT_THE_LEADER,
    PERMANENT,
    RETRY_LATER,
    TEXTS,
    refusal_text,
    refused_for_good,
    restore_in_progress,
)
from raftudp.client.session.request_table import REQUESTS, Scope
from raftudp.client.session.request_transport import Delivery
from raftudp.client.session.roster import AnswerSource, KnownServer
from raftudp.core.store.keys.items import Item, with_numbers
from raftudp.core.store.keys.records import NUMBERS
from raftudp.errors import BackupGone, NoAnswer, NotDone
from raftudp.formats.encoding.keyspace import decode_result
from raftudp.formats.wire.client_messages import (
    Answer,
    Ask,
    AskAnswer,
    BackupBlock,
    GetRequest,
    GetResult,
    LongGetResult,
    Read,
    RefusalReason,
    Request,
    RequestRefused,
    StatusAnswer,
    TxnAnswer,
)
from raftudp.limits import BODY_BYTES_MINIMUM, COMMANDS_PER_REQUEST_MAXIMUM, RIGHTS_PREFIXES
from raftudp.system.network.addresses import is_numeric

READ_OVERHEAD_BYTES: Final = 16
"""Bytes of a datagram that are reserved for a `Read` message, not counting its gets."""
GET_OVERHEAD_BYTES: Final = 16
"""Bytes that are reserved for each get in a `Read` message, in addition to its key."""
QUESTIONS_AT_A_TIME: Final = 256
"""The initial limit on unanswered `Question` requests of one message type. Each is a datagram, and
Linux's default socket buffer holds 500.
"""
GETS_AT_A_TIME: Final = 1_024
"""The initial limit on unanswered gets. It is higher than `QUESTIONS_AT_A_TIME`, because gets share
datagrams.
"""


def _is_from_wrong_replica(answer: StatusAnswer, address: str) -> bool:
    """Whether the answer itself says that `address` belongs to another replica than its sender."""
    members = answer.membership.members
    if not members:
        return answer.leader.address == address and answer.leader.name != answer.name

    others = (member for member in members if member.name != answer.name)
    return any(is_same_replica(address, None, member, members) for member in others)


class PendingQuestion(PendingRequest):
    """An unfinished request that is safe to repeat, of any type in `REQUESTS`. Its result is the
    server's answer.
    """

    asked_us = 0
    """When this request was first sent to the server that it now waits for. The round-trip time is
    measured from then.
    """
    is_pausing = False
    """Whether the request waits for a pause to end before it is resent: after a refusal, or after a
    stale read has tried all servers.
    """
    _was_refused_for_epoch = False
    _wrong_status: StatusAnswer | None = None
    """The status of another replica that answered at the requested host name. It becomes the result
    if the right replica does not answer in time.
    """
    _stale_read: StaleRead | None = None
    """The check that rejects answers that are too old for a stale read. None if this is not a stale
    read, or if the caller has named a server.
    """

    def __init__(self, submission: Submission, question: Question) -> None:
        message, server = question
        stale = getattr(message, "stale", False)
        kind = REQUESTS[type(message)]
        window = None
        if kind.scope is Scope.STORE and server is None:
            # Renewals and their checks have their own windows, so they never wait for others.
            name = (type(message), stale)
            window = submission.requests.window_for(name, QUESTIONS_AT_A_TIME)

        super().__init__(submission, kind, server, stale=stale, window=window)
        self._message: Any = message

        if stale and server is None:
            requests = self.requests
            mark = requests.seen_machine if type(message) is Ask else requests.seen_keys
            self._stale_read = StaleRead(mark, requests.terms)

    def _other_server(self, read: StaleRead, now_us: int) -> KnownServer | None:
        """The server to ask after an answer that was too old. None if the read must pause."""
        server = read.next_server(self.requests.roster)
        if server is None:
            self._pause(now_us)
        return server

    def _reject_if_old(self, server: KnownServer | None, revision: int) -> bool:
        """Send a stale read to another server if this answer is too old. Returns whether it is.

        The read keeps its request number, so a late answer from an earlier server can still
        complete it.
        """
        timer = self.response_timer
        if server is None and timer is not None:
            server = timer.server
        if self._stale_read is None or self._stale_read.admit(server, revision):
            return False

        if timer is not None and timer.server is server:
            self.stop_waiting()
            self.enqueue()
        return True

    def _message_for(self, _server: KnownServer, _now_us: int) -> Request:
        message: Request = self._message._replace(request=self.number)
        return message

    def send(self, now_us: int) -> None:
        """Ask the server that can answer."""
        if self._stale_read and self._stale_read.behind:
            server = self._other_server(self._stale_read, now_us)
        else:
            server = self.choose_server(self.requests.search.open_leader)
        if server is None:
            return

        message = self._message_for(server, now_us)
        send_questions([self], server, message, now_us)

    @property
    def may_be_confirmed(self) -> bool:
        """Whether this is a new request for the leader, and no other of its kind is in flight."""
        window = self.window
        return self.is_for_leader and not self.tries and window is not None and window.has_one

    def note_moved(self, server: KnownServer, /) -> None:
        """Repeat the question if it waits for this server."""
        if self.response_timer is not None and self.response_timer.server is server:
            self.enqueue()

    def receive(self, source: AnswerSource, answer: Answer, now_us: int) -> None:
        """Process the answer, if `REQUESTS` lists its type for this kind of request."""
        if type(answer) in self.kind.answers:
            self._note_answer(source, now_us)
            self._take(source, answer, now_us)

    def _note_answer(self, source: AnswerSource, now_us: int) -> None:
        server = self.requests.roster.server_of(source)
        timer = self.response_timer
        if self.is_for_leader:
            self.requests.search.confirm(server)
        if self.window is not None and timer is not None and timer.server is server:
            self.window.round_trips.note_unless_lost(now_us - self.asked_us)

    def _take(self, source: AnswerSource, answer: Answer, _now_us: int) -> None:
        roster = self.requests.roster
        address = self.directed_to
        if isinstance(answer, StatusAnswer) and address is not None and self.replica_name is None:
            if _is_from_wrong_replica(answer, address):
                roster.went_unanswered(roster.server_at(address))
                if not is_numeric(address):
                    # DNS is outdated. The request is repeated while the client looks for the right
                    # IP address.
                    self._wrong_status = answer
                    return

        if isinstance(answer, AskAnswer):  # the same result as that of a command
            if not self._reject_if_old(roster.server_of(source), answer.applied_index):
                self.finish(Replied(answer.data, answer.status, answer.applied_index))
        elif isinstance(answer, TxnAnswer):  # likewise
            receipt, pages = decode_result(answer.result)
            if not self._reject_if_old(roster.server_of(source), receipt.revision):
                self.finish(Executed(receipt, pages, receipt.revision, request_id=""))
        elif isinstance(answer, BackupBlock):  # only this server has the next block
            server = roster.server_of(source)
            sender = server.address if server else source.server
            self.finish(Fetched(sender, answer))
        else:
            self.finish(answer)

    def refused(
        self, source: AnswerSource, answer: RequestRefused, _number: int, now_us: int
    ) -> None:
        """Handle a refusal: retry the request if that can help, or else end it with an error."""
        roster = self.requests.roster
        timer = self.response_timer
        reason = answer.reason
        if timer is None or roster.server_of(source) not in (None, timer.server):
            return  # another server was asked since
        if self.is_pausing and reason in RETRY_LATER:
            return  # an early repetition is refused too

        timer.delivery.forget_request()
        server = timer.server
        is_on_store = self.kind.scope is Scope.STORE
        self.note_refusal(server, reason)

        # The refusal named the new recovery epoch, so the next message names it too.
        is_old_epoch = is_on_store and reason is RefusalReason.OTHER_EPOCH
        if self.is_for_leader and (reason in NOT_THE_LEADER or is_old_epoch):
            self.requests.search.refused(server, reason, answer.leader, now_us)
            self.enqueue()
        elif is_old_epoch and not self._was_refused_for_epoch:
            self._was_refused_for_epoch = True
            self.enqueue()
        elif is_old_epoch or reason in RETRY_LATER:
            self._pause(now_us)
        elif is_on_store and reason in DATA_LOST:
            self.finish(roster.explain_server(server))
        elif reason is RefusalReason.RESTORING:
            self.finish(restore_in_progress())
        elif reason is RefusalReason.NO_BACKUP:
            self.finish(BackupGone(TEXTS[reason]))
        elif reason is RefusalReason.NO_MACHINE:
            member = server.name or server.address
            text = refusal_text(server, reason, member)
            self.finish(NotDone(f"not done: {text}"))
        elif reason in PERMANENT or self.directed_to is not None:
            text = refusal_text(server, reason)
            self.finish(refused_for_good(text, reason))
        else:
            roster.went_unanswered(server)  # so that another server is chosen
            self._pause(now_us)

    def _pause(self, now_us: int) -> None:
        """Resend a refused request after a pause, instead of at the timeout of the refused
        message.
        """
        self.is_pausing = True
        self.repeat_later(now_us)

    def epoch_changed(self) -> None:
        """Resend the request under a new number after a recovery, if it concerns the store and was
        already sent.
        """
        if self._stale_read:
            self._stale_read.end_search()
        if self.kind.scope is Scope.STORE and self.response_timer is not None:
            self.renumber()
            self.enqueue()

    def why_unanswered(self) -> NoAnswer:
        # A stale read may have got only answers that were too old.
        if self._stale_read and self._stale_read.behind:
            return self._stale_read.error()
        return super().why_unanswered()

    def give_up(self, why: NoAnswer | None = None) -> None:
        if why is None and self._wrong_status is not None:
            self.finish(self._wrong_status)
            return
        # If the time is over, the timer runs on: later questions then avoid a silent server.
        if why is None and self.response_timer and not self.response_timer.delivery.is_under_way:
            self.response_timer = None
        super().give_up(why)


def send_questions(
    questions: Sequence[PendingQuestion], server: KnownServer, message: Request, now_us: int
) -> None:
    """Send questions in one message, and wait for their answers."""
    first = questions[0]
    requests = first.requests

    sent = message
    beside: Sequence[Addressed] = ()
    if first.may_be_confirmed:
        confirmed_reads = requests.confirmed_reads
        cluster = requests.roster.cluster_at(server.address)
        planned = confirmed_reads.requests_for(server, cluster, first.number, message, now_us)
        (_, _, sent), *beside = planned
        confirmed_reads.start_timer(first.number)

    delivery = requests.transport.send(server.address, sent, now_us)
    if sent is not message:
        delivery.repeat_as(message)  # each kind of read has its own usual round trip
    for address, _, request in beside:
        requests.transport.send(address, request, now_us)
    expect_answers(questions, server, delivery, now_us)


def expect_answers(
    questions: Sequence[PendingQuestion], server: KnownServer, delivery: Delivery, now_us: int
) -> None:
    """Wait for the answers to questions that were sent in one message."""

    def ask_again() -> None:
        for question in questions:
            if question.response_timer is timer and not question.is_pausing:
                question.repeat()

    tries = max([question.tries for question in questions])
    expect = questions[0].requests.response_timers.expect
    window = questions[0].window
    of_kind = None if window is None else window.round_trips
    timer = expect(
        server, delivery, tries, ask_again, now_us, of_kind=of_kind, requests_count=len(questions)
    )

    for question in questions:
        if question.response_timer is None or question.response_timer.server is not server:
            question.asked_us = now_us
        question.tries += 1
        question.response_timer = timer
        question.is_pausing = False


class PendingGet(PendingQuestion):
    """An unfinished read of one key. Several such reads can share one `Read` message."""

    def __init__(
        self, submission: Submission, get: Get, batches: GetBatches, number: int | None = None
    ) -> None:
        self.key, self._stale = get
        window = batches.windows[get.stale]
        if self.key.startswith(RIGHTS_PREFIXES):  # renewals wait for it
            window = submission.requests.window_for(RIGHTS_PREFIXES, GETS_AT_A_TIME)
        PendingRequest.__init__(
            self, submission, REQUESTS[Read], stale=get.stale, number=number, window=window
        )
        self._batches = batches
        if get.stale:
            self._stale_read = StaleRead(self.requests.seen_keys, self.requests.terms)

    def send(self, now_us: int) -> None:
        """Choose a server, and add this get to the batch that `GetBatches.flush` sends there."""
        if self._stale_read and self._stale_read.behind:
            server = self._other_server(self._stale_read, now_us)
        else:
            server = self.choose_server(self.requests.search.open_leader)
        if server is not None:
            self._batches.gets.setdefault((server, self._stale), []).append(self)

    def receive_value(
        self,
        server: KnownServer | None,
        result: GetResult | LongGetResult,
        applied_index: int,
        has_ttl: bool | None,
        *,
        is_first: bool,
    ) -> None:
        """Complete the get with `result`, unless that is too old for a stale read. Only the first
        result in a message updates the round-trip estimate, and only if its value is too small to
        arrive in parts.
        """
        if self.is_for_leader:
            self.requests.search.confirm(server)
        elif self._reject_if_old(server, applied_index):
            return

        if is_first and len(result.value or b"") < BODY_BYTES_MINIMUM:
            timer = self.response_timer
            if timer is not None and timer.server is server:
                self.requests.response_timers.answered(timer.server, self.asked_us)
        self.finish(found(self.key, result, applied_index, has_ttl))


def found(
    key: bytes, result: GetResult | LongGetResult, applied_index: int, has_ttl: bool | None
) -> Found:
    """The result of a get."""
    if result.value is None:
        return Found(None, applied_index)

    item = Item(key, result.value, result.revision)
    item.expires = has_ttl
    if type(result) is LongGetResult:
        created, version, lease = NUMBERS.unpack(result.numbers)
        with_numbers(item, (created, version, lease))
        if lease:
            item.expires = True
    return Found(item, applied_index)


class GetBatches:
    """Sends the gets of one `flush`, as many in each datagram as fit."""

    def __init__(self, requests: PendingRequests) -> None:
        self._transport = requests.transport
        self.windows = [requests.window_for((Read, stale), GETS_AT_A_TIME) for stale in (0, 1)]
        """The send windows of linearizable gets (index 0) and of stale gets (index 1)."""
        self.gets: dict[tuple[KnownServer, bool], list[PendingGet]] = {}
        """The gets that the next `flush` sends, by server and by whether they are stale reads."""

    def flush(self, now_us: int) -> None:
        for (server, stale), gets in self.gets.items():
            budget = self._transport.body_bytes(server.address) - READ_OVERHEAD_BYTES
            batch: list[PendingGet] = []
            batch_bytes = 0

            for get in gets:
                size = GET_OVERHEAD_BYTES + len(get.key)
                if batch_bytes + size > budget or len(batch) == COMMANDS_PER_REQUEST_MAXIMUM:
                    self._send(server, stale, batch, now_us)
                    batch = []
                    batch_bytes = 0
                batch.append(get)
                batch_bytes += size
            self._send(server, stale, batch, now_us)

        self.gets.clear()

    def _send(self, server: KnownServer, stale: bool, batch: list[PendingGet], now_us: int) -> None:
        if batch:
            requests = [GetRequest(get.number, get.key) for get in batch]
            read = Read(stale, tuple(requests))
            send_questions(batch, server, read, now_us)
