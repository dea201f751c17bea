"""One situation on one system: its connections, its time limits, and all that is observed."""

from __future__ import annotations

import asyncio
import json
import os
import signal
import sys
import time
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from contextlib import asynccontextmanager, suppress
from typing import TypeVar

from raftudp.errors import ClientError
from raftudp.gateways.etcd.protocol.messages import Proto, pb
from tests.suites.performance.figures import ROOT
from tests.suites.performance.measuring import AbsentError, peak_bytes, processor_s, reset_peak
from tests.suites.performance.stress.grpc_client import RETRY_S, CallError, Connection, connect
from tests.suites.performance.stress.small_writer import Wait
from tests.suites.performance.stress.systems import RaftudpSystem, System

T = TypeVar("T")

PREPARATION_LIMIT_S = 240.0
AFTERWARDS_S = 1.0
"""How long the observation goes on after a situation. Followers apply a command later."""


class Trial:
    """A situation prepares its data, and then does its work within `observed`."""

    def __init__(self, system: System, scale: float, limit_s: float) -> None:
        self.system, self.scale, self.limit_s = system, scale, limit_s
        self._connections: list[Connection] = []
        self._killed: int | None = None
        self.what = ""
        """The situation with its sizes."""
        self.notes: list[str] = []
        self.refused: Counter[str] = Counter()
        """By the text of the error."""
        self.held: set[int] = set()
        """The watches or leases that the system has accepted."""
        self.kept: set[int] = set()
        """Those that were seen to work at the end."""
        self.lost: set[int] = set()
        """Those that have ended. The others still waited when the situation was given up."""
        self.is_observed = self.is_finished = self.has_crashed = False
        self.began_s = self.ended_s = 0.0
        self.elections = 0
        """Without those from the death of a leader to the next write."""
        self.waits: dict[str, list[Wait]] = {}
        self.processor_s = 0.0
        """Of all servers."""
        self.peaks: list[int] = []
        """In bytes: of the largest replica, and of the etcd gateway."""

    def scaled(self, size: int) -> int:
        return max(1, round(size * self.scale))

    async def run(self, situation: Callable[[Trial], Awaitable[None]]) -> None:
        """Ends also if the system hangs."""
        try:
            async with asyncio.timeout(PREPARATION_LIMIT_S) as self._preparation:
                await situation(self)
        except TimeoutError:
            self.notes.append(f"the preparation took more than {PREPARATION_LIMIT_S:g} s")
        except (CallError, ClientError) as error:
            self.notes.append(f"failed: {error}")
        except AbsentError as error:
            self.notes.append(str(error))
        finally:
            self.disconnect()

    async def connect(self) -> Connection:
        self._connections.append(await connect(self.system.ports))
        return self._connections[-1]

    def disconnect(self) -> None:
        while self._connections:
            self._connections.pop().close()

    async def attempt(self, connection: Connection, method: str, request: Proto) -> Proto | None:
        """The response, or None if the request is refused."""
        try:
            return await connection.ask(method, request)
        except CallError as error:
            self.refused[str(error)] += 1
            return None

    async def insist(self, method: str, request: Proto) -> Proto:
        """The response to a request that is repeated until it succeeds."""
        while True:
            connection = await self.connect()
            with suppress(CallError):
                return await connection.ask(method, request)
            connection.close()
            await asyncio.sleep(RETRY_S)

    async def kill_leader(self) -> None:
        """Kill the leader, and wait for the next write."""
        term = self.system.term()
        self._killed = self.system.leader_process()
        os.kill(self._killed, signal.SIGKILL)
        killed_s, outcome = time.monotonic(), "no write for"
        try:
            await self.insist("KV/Put", pb.PutRequest(key=b"after the death"))
            outcome = "a write after"
        finally:
            took_s = time.monotonic() - killed_s
            caused = self.system.term() - term
            self.elections -= caused
            elections = f"{caused} election{'s' * (caused != 1)}"
            self.notes.append(f"{outcome} {took_s:.1f} s and {elections}")

    @asynccontextmanager
    async def observed(
        self, planned_s: float = 0, afterwards_s: float = AFTERWARDS_S
    ) -> AsyncIterator[None]:
        """Observe the system during this block. The block is cancelled if it takes `limit_s` longer
        than planned.
        """
        system = self.system
        replicas, api = system.processes(), [system.api_process] if system.api_process else []
        async with self._small_writer():
            self._preparation.reschedule(None)
            self.elections -= system.term()
            for process in replicas + api:
                reset_peak(process)
            before_s, self.began_s = processor_s(replicas + api), time.monotonic()
            deadline_s = self.began_s + planned_s + self.limit_s
            try:
                async with asyncio.timeout(deadline_s - time.monotonic()):
                    yield
                self.is_finished = True
            except TimeoutError:
                self.notes.append("not finished")
            except (CallError, ClientError) as error:
                self.notes.append(f"failed: {error}")
            self.ended_s = time.monotonic()
            self.processor_s = processor_s(replicas + api) - before_s
            self.disconnect()
            await asyncio.sleep(afterwards_s)
            with suppress(TimeoutError):  # a pause may begin after the last answer
                async with asyncio.timeout(deadline_s - time.monotonic()):
                    await self.insist("KV/Put", pb.PutRequest(key=b"afterwards"))
                    await asyncio.sleep(RETRY_S)
        self.peaks = [max(map(peak_bytes, replicas)), *map(peak_bytes, api)]
        self.elections += system.term()
        self.is_observed = True
        if any(not peak_bytes(process) for process in replicas + api if process != self._killed):
            self.has_crashed = True
            self.notes.append("a server has crashed")

    @asynccontextmanager
    async def _small_writer(self) -> AsyncIterator[None]:
        words = [*map(str, self.system.ports)]
        words += self.system.where if isinstance(self.system, RaftudpSystem) else ()
        writer = await asyncio.create_subprocess_exec(
            *(sys.executable, "-m", "tests.suites.performance.stress.small_writer", *words),
            stdin=asyncio.subprocess.PIPE,
            stdout=asyncio.subprocess.PIPE,
            cwd=ROOT,
            start_new_session=True,
        )
        assert writer.stdin is not None and writer.stdout is not None
        try:
            if not await writer.stdout.readline():
                raise CallError("the first small write")
            yield
            writer.stdin.close()
            told = json.loads(await writer.stdout.read())
            self.waits = {way: [Wait(*wait) for wait in waits] for way, waits in told.items()}
        finally:
            with suppress(ProcessLookupError):
                os.kill(writer.pid, signal.SIGKILL)
            await writer.wait()


async def for_each(items: Iterable[T], at_once: int, do: Callable[[T], Awaitable[object]]) -> None:
    """Handle the items, several at a time. The first error ends all."""
    remaining = iter(items)

    async def work() -> None:
        for item in remaining:
            await do(item)

    workers = [asyncio.create_task(work()) for _ in range(at_once)]
    try:
        await asyncio.gather(*workers)
    finally:
        for worker in workers:
            worker.cancel()
