"""Timers for answers: a request is repeated if its answer does not come in time."""

from collections.abc import Callable
from random import Random
from typing import Final, NamedTuple

from raftudp.client.session.early_requests import EarlyRequests
from raftudp.client.session.leadership import LeaderSearch
from raftudp.client.session.request_transport import Delivery, RequestTransport
from raftudp.client.session.roster import KnownServer
from raftudp.client.session.timers import RoundTrips, Timer, Timers, retry_us
from raftudp.limits import TRANSFER_SILENCE_US

IDLE_US: Final = 150_000
"""Time without an answer from the leader after which a client counts as idle, and searches for the
leader as soon as an answer is late. A leader that is told to stop answers for at least this long,
so only an idle client can have missed the shutdown.
"""


class SentRequest(NamedTuple):
    """A request that was sent to a server."""

    server: KnownServer
    number: int
    """The sequence number of a write."""
    delivery: Delivery


class ResponseTimer:
    """Waits for the answers to one message."""

    __slots__ = (
        "_is_held",
        "_on_timeout",
        "_planned_us",
        "_shared",
        "_timer",
        "_wait_us",
        "checked_us",
        "delivery",
        "server",
        "unanswered",
    )

    def __init__(
        self,
        shared: ResponseTimers,
        server: KnownServer,
        delivery: Delivery,
        *,
        wait_us: int,
        on_timeout: Callable[[], None],
        is_held: bool,
        requests_count: int,
    ) -> None:
        """`is_held` means that the server may delay its answer. `requests_count` is the number of
        requests that share the message.
        """
        self._shared = shared
        self.server = server
        self.delivery = delivery
        self._wait_us = wait_us
        self._on_timeout = on_timeout
        self._is_held = is_held

        self.unanswered = requests_count
        """The number of requests in the message that still wait for an answer. The timer is
        cancelled when it reaches 0.
        """
        self.checked_us = 0
        """When the request timed out. 0 until then."""
        self._planned_us = 0
        """The time from which the early repetition was planned."""
        self._timer: Timer | None = None

    def cancel(self) -> None:
        """Stop waiting, and send no more parts of the request."""
        self._shared.early.note_end(self.server, self.delivery)
        self.delivery.end()
        if self._timer is not None:
            self._timer.cancel()
            self._end()

    def start(self, now_us: int) -> None:
        self._planned_us = now_us
        early_us = self._shared.early.plan(self.server, self.delivery, now_us)
        if early_us < now_us + self._wait_us:
            self._timer = self._shared.timers.schedule(early_us, self._repeat_early)
        else:
            self.wait_until(now_us + self._wait_us)

    def _repeat_early(self, now_us: int) -> None:
        server = self.server
        search = self._shared.search
        sent_us = self.delivery.progress_us
        if sent_us > self._planned_us:
            # Parts have arrived meanwhile. The usual round trip counts from the last of them.
            self.start(sent_us)
            return

        if now_us < sent_us + self._wait_us:
            self._shared.early.repeat(server, self.delivery, now_us)
            was_idle = sent_us - (server.answered_us or 0) > IDLE_US
            # The budget of early repetitions limits this too. A large request has none.
            is_late = server.repeated_us == now_us or self.delivery.is_under_way
            if was_idle and is_late and server is search.leader:
                search.verify(now_us)
        self._check(now_us)

    def wait_until(self, when_us: int) -> None:
        """Schedule the next check of the request's timeout for `when_us`."""
        self._timer = self._shared.timers.schedule(when_us, self._check)

    def _check(self, now_us: int) -> None:
        delivery = self.delivery
        server = self.server
        wait_us = self._wait_us
        due_us = delivery.progress_us + wait_us

        if due_us > now_us:
            self.wait_until(due_us)
            return
        if self._may_be_arriving(now_us):
            self.wait_until(now_us + wait_us)
            return

        # A request in parts may wait behind others, whose acknowledgements show that all is well.
        since_us = now_us - wait_us if delivery.is_under_way else delivery.progress_us
        if (server.answered_us or 0) <= since_us:
            self._shared.search.doubt(server, now_us)

        # The leader needs about as long for each follower as this client needed for the leader.
        if delivery.is_under_way or now_us < due_us + 2 * delivery.duration_us:
            self.wait_until(now_us + wait_us)
        else:
            on_timeout = self._on_timeout
            self.checked_us = now_us
            delivery.forget_request()
            self._end()
            on_timeout()

    def _may_be_arriving(self, now_us: int) -> bool:
        """Whether to postpone the timeout, because parts that are arriving from the server may
        belong to this request's answer.

        Usually a timeout is harmless: the request is repeated, and the replica ignores the copy.
        But a watch would move to another replica.
        """
        return (
            self._is_held
            and now_us < self.delivery.progress_us + TRANSFER_SILENCE_US
            and self._shared.transport.is_receiving_from(
                self.server.address, now_us - self._wait_us
            )
        )

    def _end(self) -> None:
        """Remove the callback, which refers to this object. Otherwise only the garbage collector
        could free both.
        """
        self._timer = None
        self._on_timeout = _already_ended


def _already_ended() -> None:
    raise AssertionError("a response timer ends once")


class ResponseTimers:
    """Creates response timers. Each repetition of a request waits longer."""

    def __init__(
        self, timers: Timers, transport: RequestTransport, search: LeaderSearch, random: Random
    ) -> None:
        self.timers = timers
        self.transport = transport
        self.search = search
        self.early = EarlyRequests(transport)
        self._random = random
        self.round_trips = RoundTrips()
        """How long the answers to writes and gets take."""

    def expect(
        self,
        server: KnownServer,
        delivery: Delivery,
        tries: int,
        on_timeout: Callable[[], None],
        now_us: int,
        *,
        held_us: int = 0,
        of_kind: RoundTrips | None = None,
        requests_count: int = 1,
    ) -> ResponseTimer:
        """Call `on_timeout` if no answer comes in time.

        `tries`: how many earlier requests got no answer. `held_us`: how long the server may wait
        before it answers. `of_kind`: the round trips of this kind of request, if it may take longer
        than a write or a get. `requests_count`: how many requests share the message.

        The time starts when the last part of the request arrived, as far as is known.
        """
        timeout_us = self.round_trips.timeout_us
        if of_kind is not None:
            timeout_us = max(timeout_us, of_kind.timeout_us)
        wait_us = held_us + retry_us(tries, self._random, minimum_us=timeout_us)
        response_timer = ResponseTimer(
            self,
            server,
            delivery,
            wait_us=wait_us,
            on_timeout=on_timeout,
            is_held=held_us > 0,
            requests_count=requests_count,
        )
        if tries:  # after a timeout, a busy server must not get each request twice
            response_timer.wait_until(now_us + wait_us)
        else:
            response_timer.start(now_us)
        return response_timer

    def answered(self, server: KnownServer, asked_us: int) -> None:
        """Record the round-trip time of a write or a get, measured from its first transmission at
        `asked_us`. Call this only if no other server was asked.
        """
        if server.answered_us is not None:
            self.round_trips.note_unless_lost(server.answered_us - asked_us)

    def later(self, action: Callable[[], None], now_us: int, refusals: int = 1) -> None:
        """Run an action after a pause, for example after a refusal that is temporary. From the
        third refusal on, the pause doubles.
        """
        wait_us = retry_us(max(1, refusals - 1), self._random)
        self.timers.schedule(now_us + wait_us, lambda _: action())
