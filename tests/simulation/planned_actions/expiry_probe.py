"""A simulated client that checks that writes succeed, and that short times to live end."""

from collections.abc import Callable
from itertools import count
from typing import Final

from raftudp.client.requests import Question
from raftudp.core.store.commands import PutWithTtl
from raftudp.errors import ClientError
from raftudp.formats.wire import client_messages as wire
from raftudp.simulation.checks.violations import Violation
from raftudp.simulation.clients.clients import CallerEnvironment
from raftudp.simulation.clients.coroutine_caller import CoroutineCaller

TTL_MS: Final = 1_000
LIFETIME_US_MAXIMUM: Final = 6_000_000
"""How long a key may live. Each new leader starts a short time to live again."""
PAUSE_US: Final = 250_000


class ExpiryProbe(CoroutineCaller):
    """Writes one key with a short time to live after the other, and waits for the end of each."""

    def __init__(
        self, name: str, environment: CallerEnvironment, had_outage_since: Callable[[int], bool]
    ) -> None:
        """`had_outage_since` says whether the quorum was missing since a time, which excuses a
        failure.
        """
        super().__init__(name, environment)
        self._had_outage_since = had_outage_since

    async def _run(self) -> None:
        for number in count():
            key = b"probe/%d" % number
            began_us = self._schedule.now_us
            result = await self._result_of(PutWithTtl(key, b"", TTL_MS, None, None))

            if not isinstance(result, ClientError):
                await self._wait_for_end(key)
            elif not self._had_outage_since(began_us):
                raise Violation("calm", f"the write of {key!r} has failed: {result!r}")

    async def _wait_for_end(self, key: bytes) -> None:
        written_us = self._schedule.now_us

        while self._schedule.now_us - written_us < LIFETIME_US_MAXIMUM:
            await self._sleep(PAUSE_US)
            answer = await self._result_of(Question(wire.LifetimeRequest(0, key)))
            if isinstance(answer, wire.LifetimeAnswer) and answer.left_us is None:
                return

        if not self._had_outage_since(written_us):
            raise Violation("calm", f"{key!r} has a time to live of {TTL_MS} ms, but does not end")
