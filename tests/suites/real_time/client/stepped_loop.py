"""An event loop that a test runs turn by turn, with real clients and one replica in memory."""

import asyncio
import selectors
from collections.abc import Callable, Coroutine
from contextlib import ExitStack
from functools import partial
from typing import Any

import pytest

from raftudp import AsyncClient
from raftudp.client.async_state import AsyncState
from raftudp.common import clock
from raftudp.diagnosis.places import NOWHERE
from tests.in_memory_async_client import InMemoryLink
from tests.in_memory_cluster import InMemoryCluster, one_replica
from tests.simulated_time import SimulatedTime

START_S = 1_000.0
TURN_S = 1e-5
IDLE_S = 0.1
"""The most time that one turn skips. A turn that skips this much counts as idle."""
PATIENCE_S = 20.0
"""The simulated time after which a wait counts as a hang."""
TURNS_MAXIMUM = 20_000
"""The number of turns after which a wait counts as a hang, if the loop is never idle."""


class DirectClient(AsyncClient):
    """A client of replicas in memory. Unlike `InMemoryAsyncClient`, it adds no tasks."""

    def __init__(self, replicas: InMemoryCluster) -> None:
        self.replicas = replicas
        self._raftudp_state = AsyncState(partial(InMemoryLink, replicas, NOWHERE), NOWHERE, 10.0)


class SkippingSelector(selectors.DefaultSelector):
    """A selector that never waits. It reports how long its event loop wanted to wait."""

    def __init__(self, skip: Callable[[float | None], None]) -> None:
        super().__init__()
        self._skip = skip

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        self._skip(timeout)
        return super().select(0)


class SteppedLoop:
    """The loop, the clients and the replica share one simulated clock.

    The test itself is no task, so it can cancel all tasks, as `asyncio.run` does at its end.
    """

    def __init__(self, stack: ExitStack) -> None:
        self.now_s = START_S
        self.is_idle = False
        self.replicas = one_replica()
        self.errors: list[dict[str, Any]] = []
        """What the loop's exception handler was told."""
        self._tasks: list[asyncio.Task[Any]] = []

        simulated = SimulatedTime(lambda: self.now_s)
        patch = stack.enter_context(pytest.MonkeyPatch.context())
        patch.setattr(clock, "time", simulated)

        self._loop = asyncio.SelectorEventLoop(SkippingSelector(self._begin_turn))
        self._loop.time = simulated.monotonic
        self._loop.set_task_factory(self._new_task)
        self._loop.set_exception_handler(lambda _, told: self.errors.append(told))
        stack.callback(self._loop.close)

        self._clients: list[AsyncClient] = []
        stack.callback(self._end)

    def _new_task(self, loop: Any, work: Any, **options: Any) -> asyncio.Task[Any]:
        task = asyncio.Task(work, loop=loop, **options)
        self._tasks.append(task)
        return task

    def _begin_turn(self, wait_s: float | None) -> None:
        self.is_idle = wait_s is None or wait_s >= IDLE_S
        skipped_s = IDLE_S if self.is_idle else max(wait_s, TURN_S)
        self.now_s += skipped_s
        self.replicas.run(round(skipped_s * 1_000_000))

        self._loop.stop()  # it takes effect at the end of this turn

    def _end(self) -> None:
        """End what a failed check has left, so that it disturbs no later test."""
        for _ in range(100):
            if not self.tasks:
                break
            for task in self.tasks:
                task.cancel()
            self.turn()

        for client in self._clients:
            self.run(client.close())

    @property
    def tasks(self) -> list[asyncio.Task[Any]]:
        """The tasks that have not ended, the oldest first."""
        return [task for task in self._tasks if not task.done()]

    def forget_ended_tasks(self) -> None:
        self._tasks = self.tasks

    def new_client(self) -> AsyncClient:
        client = DirectClient(self.replicas)
        self._clients.append(client)
        return client

    def start(self, work: Coroutine[Any, Any, Any]) -> asyncio.Task[Any]:
        return self._loop.create_task(work)

    def turn(self) -> None:
        self._loop.run_forever()

    def pause(self, seconds: float) -> None:
        """Let time pass for the replica, while the loop's process stands still."""
        self.now_s += seconds
        self.replicas.run(round(seconds * 1_000_000))

    def until(
        self, condition: Callable[[], object], failure: str, patience_s: float = PATIENCE_S
    ) -> None:
        """Run turns until `condition` is met. `failure` is the message if it never is."""
        end_s = self.now_s + patience_s
        for _ in range(TURNS_MAXIMUM):
            if condition():
                return
            if self.now_s > end_s:
                break
            self.turn()
        raise AssertionError(failure)

    def skip(self, seconds: float) -> None:
        end_s = self.now_s + seconds
        self.until(lambda: self.now_s >= end_s, "the loop is never idle", seconds + PATIENCE_S)

    def run(self, work: Coroutine[Any, Any, Any]) -> Any:
        task = self.start(work)
        self.until(task.done, f"this call hangs: {work}")
        return task.result()
