"""The fast path: a single small write or read, sent to a leader that answers.

The ordinary `Session` is prepared for everything that can happen to a request. That takes most of
the processor time of a client with one request at a time. Nearly always, the leader answers and
nothing else happens. So this session keeps such a request in a few fields. If anything else
happens, the ordinary session takes over, as if it had sent the request itself. `tests/client` runs
the same tests with both.
"""

from typing import Final, NamedTuple, TypeAlias

from raftudp.client.requests import ClientOperation, Get
from raftudp.client.results import Executed, Found, Written
from raftudp.client.session.client_session import Session
from raftudp.client.session.pending import Submission
from raftudp.client.session.questions import PendingGet, expect_answers, found
from raftudp.client.session.request_transport import Delivery, Outgoing
from raftudp.client.session.response_timer import SentRequest
from raftudp.client.session.roster import AnswerSource, KnownServer
from raftudp.client.session.writes import WriteSession
from raftudp.common.tuples import make
from raftudp.core.consensus.vocabulary import Cluster, ServerId
from raftudp.core.store.commands import CallStatus, Command, Outcome, Put
from raftudp.core.store.keys.commands import Increment, PlainPut
from raftudp.errors import DecodeError
from raftudp.formats.encoding.keyspace import decode_result
from raftudp.formats.encoding.records import encode_command, encode_put
from raftudp.formats.wire import client_messages as messages
from raftudp.formats.wire.client_messages import Answer, GetRequest, Read, ReadAnswer
from raftudp.limits import BODY_BYTES_MINIMUM, KEY_BYTES_MAXIMUM, VALUE_BYTES_MAXIMUM

SMALL_BYTES: Final = 768
"""The greatest total size of a key and its value for which the fast path is used. Such a request
always fits into one datagram.
"""
assert min(KEY_BYTES_MAXIMUM, VALUE_BYTES_MAXIMUM) >= SMALL_BYTES, "what is small is within limits"
assert SMALL_BYTES + 128 <= BODY_BYTES_MINIMUM, "a request has some 100 bytes besides"
_OPERATIONS: Final = (Put, PlainPut, Increment, Get)


SenderIdentity: TypeAlias = tuple[ServerId, bytes, Cluster | None]
"""The sender of an answer: its identity, its process, and the cluster that it names."""


class _Route(NamedTuple):
    """The leader and session of the fast path."""

    leader: KnownServer
    sender: SenderIdentity
    """The server identity, process ID and cluster that an answer must name to count as the
    leader's.
    """
    writes: WriteSession


class _Request:
    """The request that is pending on the fast path. There is at most one at a time."""

    __slots__ = (
        "asked_us",
        "attempt",
        "deadline_us",
        "due_us",
        "handle",
        "message",
        "number",
        "operation",
        "submitted_us",
    )

    def __init__(
        self,
        handle: int,
        operation: Put | PlainPut | Increment | Get,
        submitted_us: int,
        deadline_us: int,
    ) -> None:
        self.handle = handle
        self.operation = operation
        self.submitted_us = submitted_us
        self.deadline_us = deadline_us

        self.due_us = deadline_us
        """When the ordinary session takes over if the request is still unanswered: the earliest
        time to resend the request, or the caller's deadline.
        """
        self.asked_us: int | None = None
        """When the request was sent, or None."""
        self.message: messages.Request | None = None

        self.number = 0
        """The number by which the answer refers to this request: the sequence number of a write, or
        the request number of a read. 0 until the request is sent.
        """
        self.attempt = 0
        """The `attempt` number of the `Write` message. 0 for a read, and until the write is
        sent.
        """


def _written(answer: Answer, writes: WriteSession, sequence: int) -> Written | None:
    """The result of the put `sequence`, if `answer` reports its success and nothing else."""
    if type(answer) is not messages.WriteAnswer:
        return None
    if answer.client_id != writes.client_id or len(answer.results) != 1:
        return None

    answered, outcome, revision = answer.results[0]
    if answered != sequence or outcome is not Outcome.DONE:
        return None
    return Written(revision, f"{writes.request_prefix}{sequence}")


def _executed(answer: Answer, writes: WriteSession, sequence: int) -> Executed | None:
    """Decode the result of the command with this sequence number. Returns None unless `answer`
    holds exactly one result, which is valid and reports that this command was executed.
    """
    if type(answer) is messages.CalledBatch and len(answer.answers) == 1:
        answer = answer.answers[0]
    if (
        type(answer) is not messages.Called
        or answer[:2] != (writes.client_id, sequence)
        or answer.status is not CallStatus.DONE
    ):
        return None
    try:
        receipt, pages = decode_result(answer.data)
    except DecodeError:
        return None
    return Executed(receipt, pages, answer.revision, f"{writes.request_prefix}{sequence}")


class FastPathSession(Session):
    """A session that uses the fast path when possible. It is used like `Session`."""

    _source: AnswerSource | None = None
    """The sender of the latest answer outside the fast path."""
    _path: _Route | None = None
    """The leader and session of the fast path. None while the fast path is not used."""
    _request: _Request | None = None
    """The pending request of the fast path, or None."""
    is_quiet = False
    """Whether nothing has happened outside the fast path since the last `take_outgoing`. If so,
    only the request that `take_request` returns needs to be sent.
    """

    def submit(self, operation: ClientOperation, now_us: int, deadline_us: int) -> int:
        """Start an operation, like `Session.submit`."""
        path = self._path
        if path is None and not self._requests.by_handle:
            path = self._find_path()

        if path is not None and self._request is None and self._may_take(path, operation):
            # A check of the leader's term is a second request, which only the ordinary code sends.
            terms = self.terms
            is_check_due = terms.is_followed and now_us >= terms.due_us.get(path.leader.address, 0)
            if not is_check_due:
                assert isinstance(operation, _OPERATIONS)
                handle = next(self._handles)
                self._request = _Request(handle, operation, now_us, deadline_us)
                return handle

        if path is not None or self.is_quiet:
            self._leave()
        return super().submit(operation, now_us, deadline_us)

    def _may_take(self, path: _Route, operation: ClientOperation) -> bool:
        """Whether the fast path can be used: for a small write in an open session, or a small
        linearizable read.
        """
        if type(operation) is Put or type(operation) is PlainPut:
            key, value = operation
            return 0 < len(key) <= SMALL_BYTES - len(value) and path.writes.opened_at > 0
        if type(operation) is Increment:
            return 0 < len(operation.key) <= SMALL_BYTES and path.writes.opened_at > 0
        return (
            isinstance(operation, Get)
            and not operation.stale
            and 0 < len(operation.key) <= SMALL_BYTES
        )

    def _find_path(self) -> _Route | None:
        """Enable the fast path and return its route, if the latest answer came from the leader and
        the write session is idle. Otherwise return None. No request may be pending.
        """
        source = self._source
        leader = self._search.serving
        writes = self._writes.idle_session()
        if (
            source is None
            or leader is None
            or writes is None
            or leader.process != source.process
            or source.cluster is None
            or source.cluster != self.roster.cluster
        ):
            return None

        sender = (source.identity, source.process, source.cluster)
        self._path = _Route(leader, sender, writes)
        return self._path

    def take_outgoing(self, now_us: int) -> list[Outgoing]:
        """The requests to send now, like `Session.take_outgoing`."""
        outgoing = super().take_outgoing(now_us)
        self.is_quiet = True
        request = self.take_request(now_us)
        if request is not None:
            server, cluster, message = request
            outgoing.append(Outgoing(server, self._encode(message), cluster, message))
        return outgoing

    def take_request(self, now_us: int) -> tuple[str, Cluster | None, messages.Request] | None:
        """Mark the fast path's request as sent, and return the leader's address, the cluster to
        name, and the message. Returns None if there is no unsent request.
        """
        path = self._path
        request = self._request
        if path is None or request is None or request.asked_us is not None:
            return None

        operation = request.operation
        _, process, cluster = path.sender
        message: messages.Request
        if isinstance(operation, Get):
            request.number = next(self._numbers)
            get = make(GetRequest, (request.number, operation.key))
            message = make(Read, (operation.stale, (get,)))
        else:
            writes = path.writes
            sequence = writes.next_idle_sequence()
            request.number = sequence
            request.attempt = self._writes.next_attempt()
            first_incomplete = sequence  # no other write is pending on the fast path
            head = (writes.client_id, writes.opened_at, sequence, first_incomplete)
            if isinstance(operation, Increment):
                command = encode_command(Command(*head, operation))
            else:
                command = encode_put(*head, operation)
            message = make(messages.Write, (process, request.attempt, (command,)))

        request.asked_us = now_us
        request.message = message

        # The fast path repeats nothing. When the first timer is due, the ordinary code takes over.
        timers = self._response_timers
        early_us = now_us + timers.early.calls.wait_us(type(message), now_us)
        request.due_us = min(early_us, now_us + timers.soonest_us, request.deadline_us)
        return path.leader.address, cluster, message

    def receive_answer(self, source: AnswerSource, answer: Answer, now_us: int) -> None:
        """Process an authentic answer, like `Session.receive_answer`."""
        sender = (source.identity, source.process, source.cluster)
        if self.take_usual_answer(sender, answer, now_us):
            return
        self._leave()
        super().receive_answer(source, answer, now_us)
        self._source = source

    def take_usual_answer(self, sender: SenderIdentity, answer: Answer, now_us: int) -> bool:
        """Complete the fast path's request if `answer` is its successful result, and return True.

        Otherwise change nothing and return False. The caller must then call `receive_answer`.
        """
        path = self._path
        request = self._request
        if path is None or request is None or request.asked_us is None or sender != path.sender:
            return False

        operation = request.operation
        value: Written | Executed | Found | None
        if type(operation) is Get:
            if type(answer) is not ReadAnswer or len(answer.results) != 1:
                return False
            result = answer.results[0]
            if result.request != request.number:
                return False
            revision = answer.applied_index
            value = found(operation.key, result, revision)
        else:
            if type(operation) is Increment:
                value = _executed(answer, path.writes, request.number)
            else:
                value = _written(answer, path.writes, request.number)
            if value is None:
                return False
            revision = value.revision

        seen = self._requests.seen_keys
        seen.highest = max(seen.highest, revision)

        leader = path.leader
        leader.answered_us = now_us
        leader.unanswered_count = 0
        self._response_timers.answered(leader, request.asked_us)
        calls = self._response_timers.early.calls
        calls.note_answer(type(request.message), request.asked_us, now_us)

        self._request = None
        self._completions.append((request.handle, value))
        return True

    def handle_timer(self, now_us: int) -> None:
        """Process timers that are due."""
        due_us = self.next_deadline()
        if due_us is not None and now_us >= due_us:
            self._leave()
            super().handle_timer(now_us)

    def next_deadline(self) -> int | None:
        """When `handle_timer` must be called, or None."""
        request = self._request
        if request is None:
            return super().next_deadline()
        timer_us = self._timers.next_us()
        return request.due_us if timer_us is None else min(request.due_us, timer_us)

    def cancel(self, handle: int) -> None:
        """End an operation whose caller no longer waits."""
        self._leave()
        super().cancel(handle)

    def abandon(self, why: str, *, releases_locks: bool = False) -> None:
        """End all operations."""
        self._leave()
        super().abandon(why, releases_locks=releases_locks)

    def _leave(self) -> None:
        """Leave the fast path. A pending request passes to the ordinary `Session`, which continues
        as if it had started that request itself.
        """
        path = self._path
        request = self._request
        self._path = self._request = None
        self.is_quiet = False

        if path is None or request is None:
            return

        handle = request.handle
        operation = request.operation
        submitted_us = request.submitted_us
        self._deadlines.add(handle, request.deadline_us)
        if request.asked_us is None:
            self._start(handle, operation, submitted_us)
            return

        _, _, cluster = path.sender
        delivery = Delivery(request.message, cluster, request.asked_us)
        if not isinstance(operation, Get):
            asked = SentRequest(path.leader, request.number, delivery)
            self._writes.take_over(handle, operation, submitted_us, asked, request.attempt)
        else:
            submission = Submission(self._requests, handle, submitted_us)
            get = PendingGet(submission, operation, self._gets, request.number)
            assert get.window is not None
            get.window.take_over(get)
            expect_answers([get], path.leader, delivery, request.asked_us)
