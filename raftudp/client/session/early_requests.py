"""Repeats a request once if its answer is late, long before the request times out.

The repetition does not count as a timeout: no window shrinks, and no server is suspected of having
failed. See raftudp/core/congestion/README.md#early-repetitions.
"""

from collections import OrderedDict
from dataclasses import dataclass
from typing import Final, TypeIs

from raftudp.client.session.request_transport import Delivery, RequestTransport
from raftudp.client.session.roster import KnownServer
from raftudp.core.congestion.path import NEVER
from raftudp.core.congestion.repetitions import RepetitionBudget
from raftudp.formats.wire.admin_messages import Admin
from raftudp.formats.wire.client_messages import (
    NO_PROCESS,
    Answer,
    LockTurn,
    LockWait,
    Request,
    Watch,
    Write,
)

PROBE_OFFSET: Final = 2**62
"""The offset that is added to a write's attempt number to number its probe.

A probe is a copy of a write whose answer is late. It carries no valid server process ID, so it is
never executed. The server's refusal of the probe tells the client to resend the write.
"""
CREDITS_PER_PAGE: Final = 1 / 48
CREDITS_PER_TURN: Final = 1 / 2
"""The credits that a session earns for a watch answer with changes (`CREDITS_PER_PAGE`), and for
the leader's notice that it may try a lock (`CREDITS_PER_TURN`).

Resending a request before its timeout costs a credit. Locks can afford more credits: waiting for a
lock takes at least 14 datagrams, and resending adds only one.
"""
KEPT_US: Final = 2_000_000
"""How long an answered Watch or LockWait request is remembered. A replica resends an answer only
within this time.
"""


def _is_held(request: Request | None) -> TypeIs[Watch | LockWait]:
    """Whether `request` is a Watch or LockWait that allows the replica to delay its answer."""
    if type(request) is Watch or type(request) is LockWait:
        return request.wait_ms > 0
    return False


@dataclass(slots=True)
class _Answered:
    """A recently answered Watch or LockWait request."""

    number: int
    server: KnownServer
    when_us: int
    successor: Delivery | None = None
    """The transmission of the next Watch or LockWait for the same key to the same server. None
    until there is one.
    """


class EarlyRequests:
    """Decides which requests of a session are resent before their timeout, and resends them."""

    def __init__(self, transport: RequestTransport) -> None:
        self._transport = transport
        self.calls: Final = RepetitionBudget()
        self._first_waits = {Watch: RepetitionBudget(), LockWait: RepetitionBudget()}
        """The budgets for resending the first Watch or LockWait of a key before its timeout, by
        request type. Such requests are often late without a loss, so they must not use up the
        budget of other requests.
        """
        self._answered: OrderedDict[bytes, _Answered] = OrderedDict()
        """The recently answered Watch and LockWait requests, by their `key` field, oldest first."""
        self._keys: dict[int, bytes] = {}
        """The keys of `_answered`, by request number."""

    def plan(self, server: KnownServer, delivery: Delivery, now_us: int) -> int:
        """Return the time at which a request that was just sent should be resent early if it is
        still unanswered, or `NEVER`.
        """
        request = delivery.request
        # After two copies of an Admin, a refusal does not prove that it was not executed.
        if request is None or type(request) is Admin or server.unanswered_count:
            return NEVER
        if not _is_held(request):
            return now_us + self.calls.wait_us(type(request), now_us)

        self._forget_old(now_us)
        previous = self._answered.get(request.key)
        if previous is None or previous.server is not server:
            return now_us + self._first_waits[type(request)].wait_us(None, now_us)

        previous.successor = delivery
        return NEVER  # the replica expects this request, and says so if it does not come

    def repeat(self, server: KnownServer, delivery: Delivery, now_us: int) -> None:
        """Resend a request before its timeout, if a copy can help and the repetition budget allows
        it. A write is resent as a probe, which is never executed.
        """
        request = delivery.request
        sent_us = delivery.progress_us
        # A request that was cancelled before it left may have ended as "not done".
        if request is None or not delivery.may_have_arrived:
            return
        if delivery.is_under_way and not delivery.may_be_deferred:
            return

        if _is_held(request):
            if self._first_waits[type(request)].take(now_us):
                self._repeat_wait(server, delivery, now_us)
            return

        if (
            server.repeated_us > (server.answered_us or 0)  # it is down or busy
            or self._transport.is_receiving_from(server.address, sent_us)
            or not self.calls.take(now_us)
        ):
            return

        server.note_repetition(now_us)
        if type(request) is Write:
            # After a real copy, the refusal of the first one would leave the outcome unknown.
            request = Write(NO_PROCESS, request.attempt + PROBE_OFFSET, request.commands)
        self._transport.send(server.address, request, now_us, delivery.cluster)

    def _repeat_wait(self, server: KnownServer, delivery: Delivery, now_us: int) -> None:
        """Resend a Watch or LockWait with its remaining wait time. The replica recognises the
        retransmission by its smaller `wait_ms`.
        """
        request = delivery.request
        if not _is_held(request) or delivery.is_under_way:
            return

        waited_ms = (now_us - delivery.progress_us) // 1_000
        wait_ms = request.wait_ms - 1 - waited_ms
        if wait_ms > 0:
            request = request._replace(wait_ms=wait_ms)
            self._transport.send(server.address, request, now_us, delivery.cluster)

    def note_end(self, server: KnownServer, delivery: Delivery) -> None:
        """Record the response time of a request that has ended, if the server has answered since it
        was sent. Watches and lock waits whose answer the replica may delay are not measured.
        """
        request = delivery.request
        sent_us = delivery.progress_us
        now_us = server.answered_us
        if request is None or now_us is None or now_us < sent_us:
            return
        if not _is_held(request):
            self.calls.note_answer(type(request), sent_us, now_us)

    def receive(self, server: KnownServer, delivery: Delivery, answer: Answer, now_us: int) -> None:
        """Process the first answer to a Watch or LockWait: earn credits for resending, and remember
        the request if another is expected to follow it. Other requests are ignored.
        """
        request = delivery.request
        if not _is_held(request):
            return

        self._forget(request.key)
        if type(answer) is LockTurn:  # the leader expects a write, and no further wait
            self._first_waits[LockWait].earn(CREDITS_PER_TURN)
        else:
            self._first_waits[Watch].earn(CREDITS_PER_PAGE)
            self._answered[request.key] = _Answered(request.request, server, now_us)
            self._keys[request.request] = request.key

    def receive_again(self, number: int, now_us: int) -> None:
        """Handle a duplicate answer to a finished Watch or LockWait. The replica may have missed
        the next request for the same key, so resend that request.
        """
        if (key := self._keys.get(number)) is not None:
            answered = self._answered[key]
            self._forget(key)
            if answered.successor is not None:  # the replica's budget has paid for this
                self._repeat_wait(answered.server, answered.successor, now_us)

    def _forget(self, key: bytes) -> None:
        if answered := self._answered.pop(key, None):
            del self._keys[answered.number]

    def _forget_old(self, now_us: int) -> None:
        while self._answered:
            oldest_key = next(iter(self._answered))
            kept_until_us = self._answered[oldest_key].when_us + KEPT_US
            if now_us <= kept_until_us:
                return
            self._forget(oldest_key)
