"""The operations that wait for an outcome. The session finds each one by its handle.

An answer finds its request by its number. Only the results of writes name a replicated session and
a sequence number instead: see `writes`.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import Final

from raftudp.client.results import Value
from raftudp.client.same_replica import ReplicaAddress
from raftudp.client.session.confirmed_reads import ConfirmedReads
from raftudp.client.session.leadership import LeaderSearch
from raftudp.client.session.monotonic_reads import HighWaterMark
from raftudp.client.session.refusals import not_sent, overloaded
from raftudp.client.session.request_table import Receiver, RequestKind
from raftudp.client.session.request_transport import RequestTransport
from raftudp.client.session.response_timer import ResponseTimer, ResponseTimers
from raftudp.client.session.roster import AnswerSource, KnownServer, Roster
from raftudp.client.session.terms import Terms
from raftudp.client.session.window import RequestWindow
from raftudp.errors import ClientError, NoAnswer, with_reason
from raftudp.formats.wire.client_messages import (
    Answer,
    RefusalReason,
    Request,
    RequestRefused,
)

GROWTH_MAXIMUM: Final = 4
"""The default maximum size of a send window for reads, as a multiple of its initial size."""


class PendingRequests:
    """The pending requests of one session, and the parts of the session that they use."""

    def __init__(
        self,
        *,
        numbers: Iterator[int],
        roster: Roster,
        search: LeaderSearch,
        transport: RequestTransport,
        response_timers: ResponseTimers,
        complete: Callable[[int, Value | ClientError], None],
    ) -> None:
        self.numbers = numbers
        self.roster = roster
        self.search = search
        self.transport = transport
        self.response_timers = response_timers
        self.complete = complete

        self.terms = Terms(roster)
        self.seen_keys = HighWaterMark()
        self.seen_machine = HighWaterMark()
        """The highest log index returned from the user's state machine, which has no revisions."""

        self.by_handle: dict[int, PendingOperation] = {}
        self.by_number: dict[int, PendingRequest] = {}
        self.queue: dict[PendingRequest, None] = {}
        """The requests that the next `flush` sends, in order."""
        self.leaderless: dict[PendingRequest, None] = {}
        """The requests that wait for a leader. They are not in the queue, so that not every `flush`
        checks them.
        """

        timers = response_timers.timers
        self.confirmed_reads = ConfirmedReads(numbers, roster, timers, self.by_number)
        self._windows: dict[object, RequestWindow[PendingRequest]] = {}

    def window_for(
        self, kind: object, size: int, growth: int = GROWTH_MAXIMUM
    ) -> RequestWindow[PendingRequest]:
        """Return the send window for this kind of request, creating it on first use. Each kind has
        its own, so that cheap requests never wait for expensive ones.
        """
        window = self._windows.get(kind)
        if window is None:
            timers = self.response_timers.timers
            window = self._windows[kind] = RequestWindow(timers, size, growth * size)
        return window

    def __iter__(self) -> Iterator[PendingRequest]:
        """Iterate over the pending requests, except writes. Requests that end during the iteration
        are skipped.
        """
        pending = list(self.by_handle.values())
        return (one for one in pending if isinstance(one, PendingRequest) and not one.is_ended)

    def answered_by(self, source: AnswerSource, number: int) -> PendingRequest | None:
        """Return the request that an answer or refusal with this number belongs to, or None.

        A request for a named replica gets nothing from another one. So it also gets no challenge
        with which another replica would execute an action. It looks for its replica instead.
        """
        request = self.by_number.get(number)
        if request is None or request.replica_name in (None, source.identity.name):
            return request

        request.look_elsewhere(source.identity.name)
        return None

    def replace_number(self, old: int, new: int) -> None:
        """Pass the answers with the number `new` to the request that had the number `old`."""
        self.by_number[new] = self.by_number.pop(old)

    def forget_number(self, number: int) -> None:
        """Ignore further answers with this number."""
        self.by_number.pop(number, None)

    def enqueue_all(self, requests: Iterable[PendingRequest]) -> None:
        """Let the next `flush` send these requests, which their send window has admitted."""
        self.queue |= dict.fromkeys(requests)

    def give_up(self, why: NoAnswer, is_affected: Callable[[PendingOperation], bool]) -> None:
        """End the operations that `is_affected` selects with an error. Writes end first, because
        they may be waiting for one of the other requests.
        """
        pending = filter(is_affected, self.by_handle.values())
        for one in sorted(pending, key=lambda one: isinstance(one, PendingRequest)):
            if not one.is_ended:
                one.give_up(why)

    def send_once(self, server: str, message: Callable[[int], Request], now_us: int) -> int:
        """Send a request once, without waiting for its answer. `message` builds the request from a
        new request number, which is returned.
        """
        number = next(self.numbers)
        self.transport.send(server, message(number), now_us)
        return number

    def flush(self, now_us: int) -> None:
        """Send the waiting requests, as far as their send windows allow. Start a leader search if a
        request needs it.
        """
        for window in self._windows.values():
            if window.has_work:
                taken = window.take_repetitions(now_us) + window.take_new(now_us)
                self.queue |= dict.fromkeys(taken)
        if self.leaderless and self.search.leader is not None:
            self.queue = self.leaderless | self.queue
            self.leaderless = {}

        if self.queue:
            queue = self.queue
            self.queue = {}
            for request in queue:
                request.send(now_us)

        if self.leaderless:
            self.search.want(now_us)


@dataclass(slots=True, eq=False)
class Submission:
    """The context of a submitted operation: its session's pending requests, its handle, and the
    time of submission.
    """

    requests: PendingRequests
    handle: int
    time_us: int


class PendingOperation(ABC):
    """The base class of a session's unfinished requests and writes."""

    handle: int | None
    is_ended: bool
    is_for_leader = True

    @property
    def waits_for_leader(self) -> bool:
        """Whether this operation needs the leader, so that the session must search for one if none
        is known.
        """
        return self.is_for_leader

    def extend_deadline(self, _now_us: int, /) -> bool:
        """Extend the operation's expired deadline if it deserves more time, and return whether it
        was extended. By default it is not.
        """
        return False

    @abstractmethod
    def give_up(self, why: NoAnswer | None = None) -> None:
        """End the operation with an error. `why` is the reason, or None after a timeout."""


class PendingRequest(PendingOperation):
    """An unfinished request other than a write. A new request waits in its send window, or is
    queued for the next `flush` if it has no window.
    """

    handle: int
    is_ended = False
    response_timer: ResponseTimer | None = None
    """The timer that waits for the answer to this request's latest message, or None."""
    tries = 0
    """How often the request was sent with its current number."""
    _refusals = 0
    overloaded_server: KnownServer | None = None
    """The server that last refused this request, if the reason was overload. None otherwise."""
    replica_name: str | None = None
    """The name of the only replica that may answer. None if the caller named none."""
    _wrong_replica: str | None = None
    """The name of another replica that has answered at `directed_to`. None if none has."""
    _detour: str | None = None
    """Why the request has left the address that its caller gave. None if it has not."""

    def __init__(
        self,
        submission: Submission,
        kind: RequestKind,
        server: str | None = None,
        *,
        stale: bool = False,
        number: int | None = None,
        window: RequestWindow[PendingRequest] | None = None,
    ) -> None:
        requests = self.requests = submission.requests
        self.handle = submission.handle
        self.submitted_us = submission.time_us
        self.kind = kind

        self.directed_to = server
        """The address of the only server that is asked, if the caller named one."""
        if isinstance(server, ReplicaAddress):
            self.replica_name = server.name
            self.directed_to = str(server)  # the roster must not pass the name on to other requests
        self.is_for_leader = kind.receiver is Receiver.LEADER and server is None and not stale

        self.number = number or next(requests.numbers)
        requests.by_handle[self.handle] = requests.by_number[self.number] = self

        self.window = window
        if window is None:
            requests.queue[self] = None
        else:
            window.add(self, self.submitted_us)

    @abstractmethod
    def send(self, now_us: int) -> None:
        """Send the next message."""

    @abstractmethod
    def receive(self, source: AnswerSource, answer: Answer, now_us: int) -> None:
        """Process an answer that has the number of this request."""

    @abstractmethod
    def refused(
        self, source: AnswerSource, answer: RequestRefused, number: int, now_us: int
    ) -> None:
        """Process the refusal of the message with this number."""

    @abstractmethod
    def epoch_changed(self) -> None:
        """Restart or end the request if a recovery of the cluster affects it."""

    def leader_changed(self) -> None:
        """Resend the request to the new leader if it still waits for another server. The session
        calls this only if `waits_for_leader` is true.
        """
        timer = self.response_timer
        if timer is not None and timer.server is not self.requests.search.leader:
            self.enqueue()

    def look_elsewhere(self, wrong_replica: str) -> None:
        """Look for the named replica, because `wrong_replica` has answered in its place.

        The request moves to the replica's address in the member list. If it is there already, the
        address counts as silent, so that the client looks for another IP address.
        """
        assert self.directed_to is not None
        assert self.replica_name is not None
        roster = self.requests.roster
        own_address = roster.address_of_member(self.replica_name)

        if own_address in (None, self.directed_to):
            self._wrong_replica = wrong_replica
            roster.went_unanswered(roster.server_at(self.directed_to))
        else:
            self._detour = f"{self.directed_to} leads to {wrong_replica}"
            self.directed_to = own_address
            self.ask_again()

    def ask_again(self) -> None:
        """Resend the request at once, and ignore the answers to its earlier messages."""
        self.renumber()
        self.enqueue()

    def note_moved(self, _server: KnownServer, /) -> None:
        """Handle the change of a server's IP address. By default, nothing happens."""

    def choose_server(self, leader: KnownServer | None) -> KnownServer | None:
        """The server to ask now. If there is none, the request waits for a leader."""
        if self.directed_to is not None:
            return self.requests.roster.server_at(self.directed_to)
        if not self.is_for_leader:
            return self.requests.roster.most_likely()
        if leader is None:
            self.requests.leaderless[self] = None
        return leader

    def enqueue(self) -> None:
        """Let the next `flush` call `send`."""
        if not self.is_ended:
            self.requests.queue[self] = None
            if self.window is not None:
                self.window.cancel_repetition(self)

    def repeat(self) -> None:
        """Resend a request that timed out or was refused, as soon as its send window allows."""
        if self.window is None:
            self.enqueue()
        else:
            self.window.repeat(self)

    def repeat_later(self, now_us: int) -> None:
        """Repeat a refused request after a pause, unless it is sent before for another reason."""

        def repeat() -> None:
            if self.tries == tries:
                self.repeat()

        tries = self.tries
        self._refusals += 1
        self.requests.response_timers.later(repeat, now_us, self._refusals)

    def note_refusal(self, server: KnownServer, reason: RefusalReason) -> None:
        """Record whether `server` refused the request because of overload, and shrink the send
        window if so.
        """
        self.overloaded_server = server if reason is RefusalReason.OVERLOADED else None
        if self.overloaded_server is not None and self.window is not None:
            self.window.shrink()

    def renumber(self) -> None:
        """Give the request a new request number, so that late answers to its earlier messages are
        ignored.
        """
        self.stop_waiting()
        self.requests.by_number.pop(self.number, None)
        self.number = next(self.requests.numbers)
        self.tries = 0
        self.requests.by_number[self.number] = self

    def move_to(self, window: RequestWindow[PendingRequest]) -> None:
        """Leave the present send window after an answer, and wait for room in `window`."""
        assert self.window is not None, "a request without a window never waits"
        self.renumber()
        self.requests.queue.pop(self, None)
        self.requests.leaderless.pop(self, None)
        self.window.remove(self, is_answered=True)

        self.window = window
        window.add(self, self.submitted_us)

    def stop_waiting(self) -> None:
        """Cancel the timer, unless other requests in the same message still wait."""
        timer = self.response_timer
        self.response_timer = None
        if timer is not None:
            timer.unanswered -= 1
            if timer.unanswered == 0:
                timer.cancel()

    def why_unanswered(self) -> NoAnswer:
        """Why there is no answer, as far as is known."""
        window = self.window
        server = self.overloaded_server
        if server is not None and not server.unanswered_count:
            return overloaded(server)
        if window is not None and window.holds_back(self) and self.requests.search.serving:
            return not_sent(window.waiting_count)

        if self.directed_to is None:
            return self.requests.roster.explain(self.submitted_us)

        if self._wrong_replica is not None:
            text = (
                f"{self.replica_name} does not answer: its address {self.directed_to} leads to"
                f" {self._wrong_replica}. `raftudp status` shows which replicas run"
            )
            return NoAnswer(text, "silent")
        if self._detour is not None:
            text = (
                f"{self.replica_name} did not answer at {self.directed_to}, and {self._detour}."
                " `raftudp status` shows which replicas run"
            )
            return NoAnswer(text, "silent")
        return self.requests.roster.explain_silence(self.directed_to)

    def give_up(self, why: NoAnswer | None = None) -> None:
        """End the request with an error. `why` is the reason, or None if the call has timed out."""
        if why is None and self.window is not None and self.tries:
            self.window.shrink()
        if why is None:
            roster = self.requests.roster
            self.finish(roster.with_unusable_answer(self.why_unanswered(), self.submitted_us))
        else:
            self.finish(with_reason(NoAnswer("", why.reason), why))

    def finish(self, value: Value | ClientError) -> None:
        """End with this result."""
        self.drop(is_answered=not isinstance(value, ClientError))
        self.requests.complete(self.handle, value)

    def drop(self, *, is_answered: bool = False) -> None:
        """End without a result."""
        self.is_ended = True
        self.stop_waiting()
        requests = self.requests
        del requests.by_handle[self.handle]
        requests.by_number.pop(self.number, None)
        requests.queue.pop(self, None)
        requests.leaderless.pop(self, None)
        if self.window is not None:
            self.window.remove(self, is_answered=is_answered)
