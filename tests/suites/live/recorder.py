"""Clients that record every operation, in several threads of one process.

This module imports only raftudp, so that it can be copied to any place where that is installed,
such as a pod. Times are CLOCK_MONOTONIC in nanoseconds, which all processes of a machine share.
"""

import random
import sys
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass

from raftudp import Client, NoAnswer, NotDone, OutcomeUnknown
from raftudp.simulation.checks.history import (
    CallResult,
    CompareArgument,
    History,
    OperationKind,
    Recorded,
)

FIRST_OPERATIONS = 20
"""Operations of each thread before the start of the work is announced."""
POLL_S = 0.05
PROCESS_STEP = 10_000
"""After a write of unknown outcome, a client continues with a process number that is greater by
this.
"""
MIXTURE = {
    OperationKind.READ: 20,
    OperationKind.WRITE: 45,
    OperationKind.COMPARE: 20,
    OperationKind.DELETE: 15,
}
"""The operations of every second thread. The others only read.

A deposed leader may continue to answer reads, but a thread that also writes would wait for another
server.
"""


@dataclass(frozen=True)
class Plan:
    """The work of one process of clients."""

    first_process: int
    """The process number of the first thread in the history. The others follow."""
    threads: int
    servers: list[str]
    key_file: str
    keys: list[str]
    timeout_s: float
    pause_ms: float
    """The average time between two operations of a thread."""
    seed: int


class Recorder:
    """One thread with its own client. It runs one operation at a time, and records all of them."""

    def __init__(self, plan: Plan, number: int, stop: threading.Event, timeout_s: float) -> None:
        self._plan = plan
        self._process = plan.first_process + number
        self._mixture = {OperationKind.READ: 1} if number % 2 else MIXTURE
        self._client = Client(plan.servers, key_file=plan.key_file, timeout=timeout_s)
        self._stop = stop
        self._random = random.Random(plan.seed * 1_000 + self._process)
        self._count = 0
        self._seen: dict[str, bytes | None] = {}
        self._history = History()
        self.failure: BaseException | None = None

    def close(self) -> None:
        """Close the client."""
        self._client.close()

    @property
    def operations(self) -> list[Recorded]:
        """All recorded operations."""
        return self._history.operations()

    @property
    def is_beginning(self) -> bool:
        """Whether the thread has done too few operations to be announced."""
        return self._count < FIRST_OPERATIONS

    def run(self) -> None:
        """Work until told to stop."""
        try:
            while not self._stop.is_set():
                kind = self._random.choices(*zip(*self._mixture.items(), strict=True))[0]
                self.record(kind, self._random.choice(self._plan.keys))
                self._stop.wait(self._random.expovariate(1e3 / self._plan.pause_ms))
        except BaseException as error:
            self.failure = error
            raise

    def record(self, kind: OperationKind, key: str) -> bool:
        """Run one operation. Returns whether its outcome is known."""
        self._count += 1
        argument: bytes | CompareArgument | None = None
        new = f"{self._process}:{self._count}".encode()
        if kind is OperationKind.WRITE:
            argument = new
        elif kind is OperationKind.COMPARE:
            argument = CompareArgument(self._seen.get(key), new)
        history = self._history
        began = time.monotonic_ns()
        number = history.invoke(self._process, kind, key.encode(), argument, began)
        try:
            result, revision = self._ask(key, argument, kind)
        except NotDone:
            history.refuse(number, time.monotonic_ns())
        except OutcomeUnknown, NoAnswer:
            self._process += PROCESS_STEP
            return False
        else:
            history.complete(number, result, time.monotonic_ns(), revision)
            self._remember(key, argument, result)
        return True

    def _ask(
        self, key: str, argument: bytes | CompareArgument | None, kind: OperationKind
    ) -> tuple[CallResult, int]:
        if isinstance(argument, CompareArgument):
            swapped = self._client.compare_and_set(key, *argument)
            return swapped.swapped, swapped.revision
        if argument is not None:
            return True, self._client.put(key, argument).revision
        if kind is OperationKind.DELETE:
            deleted = self._client.delete(key)
            return deleted.found, deleted.revision
        item = self._client.get(key)
        return (None, 0) if item is None else (item.value, item.revision)

    def _remember(
        self, key: str, argument: bytes | CompareArgument | None, result: CallResult
    ) -> None:
        """Save the last known value of the key, which a compare expects."""
        if isinstance(argument, CompareArgument):
            if result:
                self._seen[key] = argument.new
        elif argument is not None:
            self._seen[key] = argument
        else:
            self._seen[key] = None if isinstance(result, bool) else result


def say_nothing() -> None:
    """Do nothing: no caller waits for the first operations."""


def work(
    plan: Plan, last_timeout_s: float, announce: Callable[[], None] = say_nothing
) -> list[Recorded]:
    """Run the clients until a line arrives, then read all keys with a long timeout.

    Calls `announce` when each thread has done some operations, so that there is data that could be
    lost.
    """
    stop = threading.Event()
    recorders = [Recorder(plan, n, stop, plan.timeout_s) for n in range(plan.threads)]
    threads = [threading.Thread(target=one.run, daemon=True) for one in recorders]
    for thread in threads:
        thread.start()
    pairs = list(zip(recorders, threads, strict=True))
    while any(one.is_beginning and thread.is_alive() for one, thread in pairs):
        time.sleep(POLL_S)
    announce()
    sys.stdin.readline()
    stop.set()
    for thread in threads:
        thread.join()
    failures = [one.failure for one in recorders if one.failure]
    if failures:
        raise failures[0]
    last = Recorder(plan, plan.threads, stop, last_timeout_s)
    for key in plan.keys:
        assert last.record(OperationKind.READ, key), (
            "the cluster does not answer reads after the faults have ended"
        )
    recorders.append(last)
    for one in recorders:
        one.close()
    return [operation for one in recorders for operation in one.operations]
