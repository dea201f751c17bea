"""Decides when the requests of one kind are sent, so that a client does not overload a replica.

A window limits three things:

- How many requests are unanswered. An answer makes the window larger. A request that is refused as
  overload, or whose caller gives up, makes it smaller. Late answers shrink it only to its initial
  size: with a slow disk all answers are late, and a smaller window would not make them faster.
- How many requests are repeated. Each repetition takes a credit. Credits come with answers, and
  slowly with time. New requests wait while a repetition waits for a credit.
- Which of the waiting requests is next. Normally it is the oldest one. See `_take_next`.
"""

from collections import OrderedDict
from typing import Final

from raftudp.client.session.timers import RoundTrips, Timers
from raftudp.limits import INTEGER_MAXIMUM

SIZE_MINIMUM: Final = 16
SIZE_LOST: Final = 8
"""Number of requests by which a send window shrinks when a request that was sent is refused as
overload, or its caller gives up.
"""
SLOW_GROWTH: Final = 1 / 16
"""How much a full send window grows per answer, in requests, during an overload (a caller has
recently given up on an unsent request). Otherwise it grows by 1.
"""
CREDITS_MAXIMUM: Final = 256
CREDITS_PER_ANSWER: Final = 2
"""Credits that each answer earns; resending one request costs one credit. It is more than one, so
that resending speeds up again after an outage.
"""
CREDITS_PER_TICK: Final = 8
TICK_US: Final = 250_000
BACKLOG_US: Final = 1_000_000
"""The waiting time of the oldest request at which the window starts to send the newest and the
oldest request alternately.
"""
GIVEN_UP_US_MINIMUM: Final = 100_000
"""How long the oldest unsent request must have waited for its timeout or cancellation to count as a
sign of overload.
"""
GIVEN_UP_KEPT_US: Final = 1_000_000
"""How long a send window counts as overloaded after the caller of its oldest unsent request has
given up.
"""


class RequestWindow[T]:
    """A send window: limits how many requests of one kind are in flight or resent, and queues the
    rest.
    """

    def __init__(self, timers: Timers, size: int, size_maximum: int) -> None:
        self._timers = timers
        self._size: float = size
        self._first_size = size
        self._size_maximum = size_maximum

        self.round_trips = RoundTrips()
        """How long the answers to this kind of request take."""
        self.progress_us = 0
        """When a range read in this window last received a page. 0 if none has."""

        self.sent: set[T] = set()
        """The requests in flight, which count towards the size of the window."""
        self._waiting: OrderedDict[T, int] = OrderedDict()
        """The unsent requests that wait for room in the window, each mapped to the time of its
        submission, oldest first.
        """
        self._passed_over: OrderedDict[T, int] = OrderedDict()
        """The unsent requests whose callers will probably give up before an answer comes, each
        mapped to the time of its submission. During an overload, they are sent only if no other
        request waits.
        """
        self._repetitions: OrderedDict[T, None] = OrderedDict()
        """An ordered set of the late or refused requests that wait to be resent. Resending each
        costs one of `_credits`.
        """
        self.has_work = False
        """Whether there may be requests to send or resend. It can remain True after they have
        ended, until the next `take_new`.
        """

        self._credits = CREDITS_MAXIMUM
        self._next_tick_us = 0
        self._wake_up_us = 0
        self._now_us = 0
        """The time of the latest `take_new`."""

        self._given_up_us = -GIVEN_UP_KEPT_US
        self._wait_us_maximum = 0
        """The waiting time beyond which a request is passed over during an overload. It is half of
        the time that the oldest request had waited when its caller gave up.
        """
        self._is_turn_of_newest = False
        self._is_limiting = False
        """Whether the latest `take_new` has left requests waiting."""

    @property
    def waiting_count(self) -> int:
        """How many requests were not sent yet."""
        return len(self._waiting) + len(self._passed_over)

    @property
    def has_one(self) -> bool:
        """Whether exactly one request is in flight."""
        return len(self.sent) == 1

    @property
    def is_full(self) -> bool:
        """Whether a new request would have to wait."""
        return len(self.sent) + self.waiting_count >= self._size

    @property
    def _is_overloaded(self) -> bool:
        return self._now_us < self._given_up_us + GIVEN_UP_KEPT_US

    def holds_back(self, request: T) -> bool:
        """Whether this request was not sent because there was no room for it."""
        return request not in self.sent and self._is_limiting

    def add(self, request: T, submitted_us: int) -> None:
        """Queue a request until the window has room for it. The request may have been in a window
        before.
        """
        self._waiting[request] = submitted_us
        self.has_work = True

    def take_over(self, request: T) -> None:
        """Count a request that the fast path has already sent as in flight."""
        self._waiting.pop(request, None)
        self.sent.add(request)

    def repeat(self, request: T) -> None:
        """Queue a request again, because its answer is late or it was refused."""
        if request in self.sent:
            self._repetitions[request] = None
            self.has_work = True
            if self._size > self._first_size:
                self._size -= 1

    def cancel_repetition(self, request: T) -> None:
        """Cancel the queued repetition of a request that is being sent anyway, for example to a new
        leader.
        """
        if self._repetitions:
            self._repetitions.pop(request, None)

    def note_page(self, now_us: int) -> None:
        """Record that a range read in this window makes progress."""
        self.progress_us = now_us

    def shrink(self) -> None:
        """Shrink the window by `SIZE_LOST` requests, but not below its minimum, because the cluster
        could not serve a request.
        """
        self._size = max(self._size - SIZE_LOST, min(SIZE_MINIMUM, self._first_size))

    def remove(self, request: T, *, is_answered: bool) -> None:
        """Remove a request that has ended, or that must wait elsewhere. An answered request can
        enlarge the window and earn credits.
        """
        if request not in self.sent:
            self._remove_waiting(request)
            return

        self.sent.remove(request)
        if self._repetitions:
            self._repetitions.pop(request, None)
        elif is_answered and self._waiting and self._size < self._size_maximum:
            self._size += SLOW_GROWTH if self._is_overloaded else 1

        if is_answered and self._credits < CREDITS_MAXIMUM:
            self._credits += CREDITS_PER_ANSWER

    def _remove_waiting(self, request: T) -> None:
        is_oldest = request in self._passed_over or request is next(iter(self._waiting), None)
        submitted_us = self._passed_over.pop(request, None) or self._waiting.pop(request, None)
        if submitted_us is not None and is_oldest:
            waited_us = self._now_us - submitted_us
            if waited_us >= GIVEN_UP_US_MINIMUM:
                self._given_up_us = self._now_us
                self._wait_us_maximum = waited_us // 2

    def take_repetitions(self, now_us: int) -> list[T]:
        """The requests to send again now."""
        repetitions = self._repetitions
        if not repetitions:
            return []

        if now_us >= self._next_tick_us:
            ticks = 1 + (now_us - self._next_tick_us) // TICK_US
            self._credits = min(self._credits + ticks * CREDITS_PER_TICK, CREDITS_MAXIMUM)
            self._next_tick_us = now_us + TICK_US

        count = min(self._credits, len(repetitions))
        self._credits -= count
        taken = [repetitions.popitem(last=False)[0] for _ in range(count)]

        if repetitions and self._wake_up_us != self._next_tick_us:
            self._wake_up_us = self._next_tick_us
            self._timers.wake_up_at(self._wake_up_us)
        return taken

    def take_new(self, now_us: int, count_maximum: int = INTEGER_MAXIMUM) -> list[T]:
        """The requests to send now for the first time. They get a place in the window."""
        self._now_us = now_us
        waiting = self._waiting
        count = min(int(self._size) - len(self.sent), count_maximum)
        if self._repetitions or count <= 0:
            self.has_work = self._is_limiting = bool(self._repetitions or self.waiting_count)
            return []

        if len(waiting) <= count and not self._passed_over:  # by far the most frequent
            taken = list(waiting)
            waiting.clear()
        else:
            taken = [self._take_next(now_us) for _ in range(min(count, self.waiting_count))]

        self.sent.update(taken)
        self.has_work = self._is_limiting = bool(waiting or self._passed_over)
        return taken

    def _take_next(self, now_us: int) -> T:
        """Remove and return the next request to send: the oldest, with two exceptions.

        During an overload, requests that have waited long are sent only if no other request waits.
        Their callers would probably give up before the answer, which wastes the replica's work.

        While there is a backlog, the newest and the oldest request alternate. Thus new calls need
        not wait for the whole backlog, and old requests don't starve.
        """
        waiting = self._waiting
        passed_over = self._passed_over
        is_overloaded = self._is_overloaded
        if is_overloaded:
            while waiting:
                request, submitted_us = next(iter(waiting.items()))
                if now_us - submitted_us <= self._wait_us_maximum:
                    break
                passed_over[request] = waiting.pop(request)
            if not waiting:
                return passed_over.popitem()[0]

        oldest = passed_over if passed_over and not is_overloaded else waiting
        waited_us = now_us - next(iter(oldest.values()))
        if waited_us >= BACKLOG_US and waiting:
            self._is_turn_of_newest = not self._is_turn_of_newest
            newest_submitted_us = next(reversed(waiting.values()))
            is_new = now_us - newest_submitted_us < waited_us // 2
            if self._is_turn_of_newest and is_new:
                return waiting.popitem()[0]
        return oldest.popitem(last=False)[0]
