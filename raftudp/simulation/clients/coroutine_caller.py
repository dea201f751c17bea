"""A simulated client whose program is a coroutine. The simulator's events run it, not asyncio."""

import types
from abc import abstractmethod
from collections.abc import Coroutine, Generator
from typing import Any, Final

from raftudp.client.requests import ClientOperation
from raftudp.client.results import Value
from raftudp.core.consensus.vocabulary import Cluster
from raftudp.errors import ClientError
from raftudp.simulation.clients.clients import TIMEOUT_US, CallerEnvironment, SimulatedCaller

TIMEOUT_S: Final = TIMEOUT_US / 1_000_000


@types.coroutine
def suspend() -> Generator[None, Any, Any]:
    """Wait for the next `_resume`, and return its value."""
    return (yield)


class CoroutineCaller(SimulatedCaller):
    """The base class for simulated clients whose program is a coroutine, the method `_run`."""

    def __init__(self, name: str, environment: CallerEnvironment) -> None:
        super().__init__(name, environment)
        self.has_finished = False
        self._program: Coroutine[None, Any, None] = self._run()
        self._schedule.after(0, self._resume, None)

    @abstractmethod
    async def _run(self) -> None:
        """Run the client's program. Subclasses implement it."""

    def end(self) -> None:
        """End the program where it is."""
        self.has_finished = True
        self._program.close()

    @property
    def cluster(self) -> Cluster | None:
        """The cluster and recovery epoch that last answered this client, or None."""
        return self._session.roster.cluster

    async def _result_of(
        self, operation: ClientOperation, timeout_s: float = TIMEOUT_S
    ) -> Value | ClientError:
        now_us = self._schedule.now_us
        self._session.submit(operation, now_us, now_us + int(timeout_s * 1_000_000))
        self._settle()
        result: Value | ClientError = await suspend()
        return result

    async def _sleep(self, duration_us: int) -> None:
        self._schedule.after(duration_us, self._resume, None)
        await suspend()

    def _complete(self, _: int, value: Value | ClientError, __: Cluster | None) -> None:
        self._schedule.after(0, self._resume, value)

    def _resume(self, value: object) -> None:
        if self.has_finished:
            return
        try:
            self._program.send(value)
        except StopIteration:
            self.has_finished = True
