"""A process with the real `AsyncClient`. Its socket, event loop, clocks and randomness are
simulated.
"""

import asyncio
import logging
from collections.abc import Callable, Coroutine, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from functools import partial
from random import SystemRandom
from types import SimpleNamespace
from typing import Any, Final, cast

from raftudp.client.async_client import AsyncClient
from raftudp.client.async_state import AsyncState
from raftudp.client.client_base import state_of
from raftudp.client.connection.link import Link
from raftudp.client.locks.termination import SigtermHandler
from raftudp.client.queues.surroundings import Surroundings
from raftudp.client.requests import ClientOperation
from raftudp.client.results import Value
from raftudp.common import clock
from raftudp.core.consensus.vocabulary import Cluster
from raftudp.diagnosis.places import NOWHERE
from raftudp.errors import ClientError
from raftudp.simulation.applications.answer_faults import AnswerFaults
from raftudp.simulation.applications.event_loop import SimulatedLoop
from raftudp.simulation.clients.clients import CallerEnvironment, SimulatedCaller
from raftudp.simulation.clients.coroutine_caller import TIMEOUT_S
from raftudp.simulation.environment.simulated_clock import MILLION
from raftudp.simulation.servers.process import TIME_OF_DAY_US

_CLIENT_LOG: Final = logging.getLogger("raftudp.client")


class _SimulatedLink(SimulatedCaller):
    """A replacement for the `Link` of an `AsyncClient` that uses the simulated network."""

    is_forked = False
    socket = SimpleNamespace(fileno=lambda: -1)

    def __init__(
        self,
        name: str,
        environment: CallerEnvironment,
        faults: AnswerFaults,
        wake: Callable[[], None],
    ) -> None:
        super().__init__(name, environment)
        self.session = self._session
        self.servers = list(self._servers)
        self._faults = faults
        self._wake = wake
        self._has_submitted = False
        self._arrived: list[object] = []
        self._completed: list[tuple[int, Value | ClientError]] = []
        self._is_closed = False

    @property
    def cluster(self) -> Cluster | None:
        return self.session.roster.cluster

    def receive(self, packets: Sequence[object]) -> None:
        """Keep the packets until the next `turn`, as a socket does."""
        if not self._is_closed:
            if not self._arrived:
                self._wake()
            self._arrived += packets

    def submit(self, operation: ClientOperation, time_us: int, deadline_us: int) -> int:
        self._has_submitted = True
        return self.session.submit(operation, time_us, deadline_us)

    def turn(self) -> list[tuple[int, Value | ClientError]]:
        arrived = self._arrived
        self._arrived = []
        self._completed = []

        passed = []
        for packet in arrived:
            opened = self._open_packet(packet)
            if opened and self._faults.lets_pass(opened):
                passed.append(opened)
        super().receive(passed)

        if self._has_submitted:
            kept = self._faults.take_kept(self._process)
            if kept:
                self.receive(kept)
        self._has_submitted = False
        return self._completed

    send_submitted = turn

    def wait_s(self) -> float | None:
        due_us = self.session.next_deadline()
        return None if due_us is None else max(due_us - self._schedule.now_us, 0) / MILLION

    def close(self) -> None:
        self._is_closed = True

    def _set_timer(self, _when_us: int | None) -> None:
        """Do nothing: `AsyncClient` sets its own timer from `wait_s`."""

    def _complete(self, handle: int, value: Value | ClientError, _: Cluster | None) -> None:
        self._completed.append((handle, value))


class _Client(AsyncClient):
    def __init__(self, open_link: Callable[..., _SimulatedLink]) -> None:
        self._raftudp_state = AsyncState(cast("partial[Link]", open_link), NOWHERE, TIMEOUT_S)


class _LatestMessage(logging.Handler):
    text = ""

    def emit(self, record: logging.LogRecord) -> None:
        self.text = record.getMessage()


class ClientProcess:
    """A simulated process that runs one program with an `AsyncClient`. An exception that the
    program raises ends the simulated run.
    """

    def __init__(
        self,
        name: str,
        environment: CallerEnvironment,
        callers: dict[str, SimulatedCaller],
        faults: AnswerFaults,
        program: Callable[[ClientProcess], Coroutine[Any, Any, None]],
    ) -> None:
        """Start the program. The process adds its link to `callers` when the client opens it."""
        self.name = name
        self.random = environment.random
        self._environment = environment
        self._callers = callers
        self._faults = faults
        self._log = _LatestMessage()

        schedule = environment.schedule
        loop = SimulatedLoop(schedule, self._isolated)  # type: ignore[abstract]  # it has no I/O
        self._loop = loop
        self.surroundings = Surroundings(
            loop.time, lambda: 1_000 * (TIME_OF_DAY_US + loop.now_us), self.random, lambda: name
        )
        self._replacements = self._simulated_system()

        self.client: Final[AsyncClient] = _Client(self._open_link)
        self.is_alive = True

        self._task = self._loop.create_task(program(self))
        self._task.add_done_callback(self._exit)

    def __repr__(self) -> str:
        return f"<{self.name}, whose last message is {self._log.text!r}>"

    def pause(self, duration_us: int) -> None:
        """Pause the whole process for `duration_us`, including its lease renewals. A duration of 0
        ends a pause.
        """
        self._loop.pause(duration_us)

    def call_soon(self, function: Callable[[], object]) -> None:
        """Call a function in this process, as a signal handler does."""
        self._loop.call_soon(function)

    def cancel(self) -> None:
        """Cancel the program, as Ctrl-C does."""
        self._task.cancel()

    def kill(self) -> None:
        """End the process. It sends nothing more."""
        if self.is_alive:
            self.is_alive = False
            state_of(self.client).fail("the process has ended")
            self._loop.close()

    def _exit(self, task: asyncio.Task[None]) -> None:
        if self.is_alive:
            self._environment.schedule.after(0, self.kill)
            if not task.cancelled():
                task.result()

    def _open_link(self, wake: Callable[[], None]) -> _SimulatedLink:
        link = _SimulatedLink(self.name, self._environment, self._faults, wake)
        self._callers[self.name] = link
        return link

    def _simulated_system(self) -> list[tuple[object, str, object]]:
        """The patches (owner, name, replacement) for clocks, randomness, signals and logging. The
        client has no parameters for them, so they are applied while its code runs.
        """
        loop = self._loop
        time = SimpleNamespace(
            clock_gettime=lambda _clock: loop.time(),
            clock_gettime_ns=lambda _clock: 1_000 * loop.now_us,
            time_ns=self.surroundings.time_ns,
        )
        seeded_draws = [
            (SystemRandom, name, staticmethod(getattr(self.random, name)))
            for name in ("random", "getrandbits", "randbytes")
        ]

        return [
            (clock, "time", time),
            *seeded_draws,
            (SigtermHandler, "install", lambda _handler: False),
            (_CLIENT_LOG, "handlers", [self._log]),
            (_CLIENT_LOG, "propagate", False),
        ]

    @contextmanager
    def _isolated(self) -> Iterator[None]:
        with ExitStack() as stack:
            for owner, name, replacement in self._replacements:
                stack.callback(setattr, owner, name, vars(owner)[name])
                setattr(owner, name, replacement)
            yield
