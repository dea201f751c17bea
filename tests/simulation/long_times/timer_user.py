"""A simulated client that creates keys, counters and leases with long times to live, renews some of
them, and queries their remaining time.
"""

from typing import Final

from raftudp.client.requests import ClientOperation, Question
from raftudp.client.results import Renewed
from raftudp.core.store.commands import PutWithTtl, RenewTtl
from raftudp.core.store.keys.commands import GrantLease, Increment
from raftudp.core.store.keys.leases import lease_name
from raftudp.formats.wire import client_messages as wire
from raftudp.simulation.clients.clients import CallerEnvironment
from raftudp.simulation.clients.coroutine_caller import CoroutineCaller
from raftudp.simulation.environment.simulated_clock import MILLION
from tests.simulation.long_times.bounds import ExpiryBounds, LongTimer

KEPT_PREFIX: Final = b"kept/"
"""The prefix of the keys that restores leave unchanged."""
TIMERS: Final = 18
TTLS_MS: Final = (300_001, 320_000)
PAUSE_US: Final = 10 * MILLION
_KINDS: Final = ("key", "counter", "lease")


class TimerUser(CoroutineCaller):
    """A client that makes one call at a time, and reports the results to `ExpiryBounds`."""

    def __init__(
        self, environment: CallerEnvironment, bounds: ExpiryBounds, renews_until_us: int
    ) -> None:
        super().__init__("timers", environment)
        self._bounds = bounds
        self._renews_until_us = renews_until_us

    async def _run(self) -> None:
        random = self._random
        timers = self._bounds.timers
        for number in range(1, TIMERS + 1):
            key = b"%b%d" % (KEPT_PREFIX if number % 2 else b"", number)
            timer = LongTimer(_KINDS[number % 3], number, key, random.randint(*TTLS_MS))
            timers.append(timer)
            self._bounds.promise(timer, self._schedule.now_us)
            await self._result_of(_creation_of(timer))
            await self._sleep(random.randrange(PAUSE_US))

        while True:
            if self._schedule.now_us < self._renews_until_us:
                await self._renew(random.choice(timers[: TIMERS // 3]))
            await self._ask(random.choice(timers))
            await self._sleep(random.randrange(PAUSE_US))

    async def _renew(self, timer: LongTimer) -> None:
        if timer.kind == "counter":  # this must not move its end
            await self._result_of(_creation_of(timer))
            return
        for _ in range(3):
            sent_us = self._schedule.now_us
            self._bounds.allow_restart(timer)
            is_confirmed = await self._try_renewal(timer)
            self._bounds.allow_restart(timer)
            if is_confirmed:
                self._bounds.promise(timer, sent_us)
                return

    async def _try_renewal(self, timer: LongTimer) -> bool:
        if timer.kind == "key":
            result = await self._result_of(RenewTtl(timer.key, b"held", timer.ttl_ms))
            return isinstance(result, Renewed) and result.done
        result = await self._result_of(Question(wire.renewal_of(lease_name(timer.number))))
        return isinstance(result, wire.RenewalAnswer) and bool(result.ttls_ms[0])

    async def _ask(self, timer: LongTimer) -> None:
        sent_us = self._schedule.now_us
        sent = self._bounds.now
        answer = await self._result_of(
            Question(wire.LeaseRequest(0, timer.number, None))
            if timer.kind == "lease"
            else Question(wire.LifetimeRequest(0, timer.key))
        )
        if timer.exists and isinstance(answer, wire.LeaseAnswer | wire.LifetimeAnswer):
            await self._sleep(MILLION)  # until the bounds know of a new leader
            self._bounds.note_answer(timer, answer.left_us or 0, sent_us, sent)


def _creation_of(timer: LongTimer) -> ClientOperation:
    if timer.kind == "key":
        return PutWithTtl(timer.key, b"held", timer.ttl_ms, None, None)
    if timer.kind == "counter":
        return Increment(timer.key, 1, TIMERS + timer.number, timer.ttl_ms)
    return GrantLease(timer.number, timer.ttl_ms)
