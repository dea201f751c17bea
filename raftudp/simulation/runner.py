"""Runs seeds in one or more processes, and adds up their results.

The result does not depend on the number of processes.
"""

import gc
import os
import signal
import traceback
from collections import deque
from collections.abc import Iterator
from concurrent.futures import Future, ProcessPoolExecutor
from contextlib import contextmanager
from enum import IntEnum
from hashlib import sha256
from multiprocessing import active_children, get_context
from operator import add
from typing import NamedTuple

from raftudp.server.runtime.stopping.parent_death_signal import kill_after
from raftudp.simulation.checks.violations import Stuck, Violation
from raftudp.simulation.results import Counts, RunResult
from raftudp.simulation.settings import Settings
from raftudp.simulation.trace_lines import line
from raftudp.simulation.world import LAST_EVENTS, World

SEEDS_AHEAD = 2
"""The number of runs that are submitted ahead for each process, so that none is idle while another
one is slow.
"""


class WorkerStartError(Exception):
    """The system refuses a worker process, or the pipes and semaphores that it needs."""


class RunFailure(IntEnum):
    """The kinds of failures. The values are the exit statuses of `raftudp simulate`."""

    VIOLATION = 1
    STUCK = 2
    CRASH = 3


class Cause(NamedTuple):
    """Why a run failed."""

    failure: RunFailure
    check: str
    message: str


class Failed(NamedTuple):
    """A failed run."""

    seed: int
    failure: RunFailure
    check: str
    message: str
    recent_events: tuple[str, ...]
    """The last events before the failure, as lines of text."""


def run_seed(settings: Settings, seed: int) -> RunResult | Failed:
    """Run one seed, and return its result or its failure."""
    # A run keeps nearly all objects that it creates, so garbage collection would only waste a tenth
    # of the time.
    gc.disable()
    try:
        return run_world(World(settings, seed))
    finally:
        gc.enable()


def run_world(world: World) -> RunResult | Failed:
    """Run `world`, and return its result or its failure. The caller can read the events of the run
    from `world` afterwards.
    """
    try:
        return world.run()
    except Exception as error:  # every failure of a run is a result here
        recent_events = tuple(map(line, list(world.recent_events)[-LAST_EVENTS:]))
        failure, check, message = describe(error)
        return Failed(world.seed, failure, check, message, recent_events)


def describe(error: Exception) -> Cause:
    """The kind of failure, the check and the message for an exception.

    Assertions of the core count as safety violations.
    """
    if isinstance(error, Violation):
        return Cause(RunFailure.VIOLATION, error.check, str(error))
    if isinstance(error, Stuck):
        return Cause(RunFailure.STUCK, "progress", str(error))
    where = "".join(traceback.format_exception(error)[-4:])
    if isinstance(error, AssertionError):
        return Cause(RunFailure.VIOLATION, "assertion", where)
    return Cause(RunFailure.CRASH, type(error).__name__, where)


def run_seeds(
    settings: Settings, first: int, seeds: int, jobs: int
) -> Iterator[RunResult | Failed]:
    """Run consecutive seeds, and return their results in order."""
    numbers = range(first, first + seeds)
    if jobs <= 1 or seeds == 1:
        _settle()
        yield from (run_seed(settings, seed) for seed in numbers)
        return

    with _pool(jobs) as pool:
        running: deque[Future[RunResult | Failed]] = deque()
        for seed in numbers:
            with _starting_workers():
                running.append(pool.submit(run_seed, settings, seed))
            if len(running) > SEEDS_AHEAD * jobs:
                yield running.popleft().result()
        while running:
            yield running.popleft().result()


@contextmanager
def _pool(jobs: int) -> Iterator[ProcessPoolExecutor]:
    """Provide a pool of `jobs` worker processes. The workers are terminated if the block raises an
    exception, or if this process is killed.

    They start without the working directory in their import path. Otherwise a user's file such as
    `queue.py` would replace a module of the standard library. After the start they get the import
    path of this process.
    """
    os.environ["PYTHONSAFEPATH"] = "1"
    with _starting_workers():
        pool = ProcessPoolExecutor(jobs, get_context("spawn"), _start_worker, (os.getpid(),))
    with pool:
        try:
            yield pool
        except BaseException:
            for process in active_children():
                process.terminate()
            raise


@contextmanager
def _starting_workers() -> Iterator[None]:
    """Processes started within this block ignore Ctrl-C. This process handles it for them.
    Raises WorkerStartError if they can't start.
    """
    before = signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGINT])
    try:
        yield
    except OSError as error:
        raise WorkerStartError(f"the worker processes can't be started ({error})") from error
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, before)


def _start_worker(parent: int) -> None:
    kill_after(parent)
    _settle()


def _settle() -> None:
    """Collect garbage once, and exclude all remaining objects from later collections."""
    gc.collect()
    gc.freeze()


class Report:
    """Adds up the results of runs."""

    def __init__(self) -> None:
        self.seeds = 0
        self.total = Counts()
        self.failed: list[Failed] = []
        self._digest = sha256()

    def add(self, outcome: RunResult | Failed) -> None:
        self.seeds += 1
        if isinstance(outcome, Failed):
            self.failed.append(outcome)
            self._digest.update(f"{outcome.seed} {outcome.check}".encode())
            return
        self._digest.update(outcome.digest.encode())
        self.total = Counts(*map(add, self.total, outcome.counts, strict=True))

    @property
    def digest(self) -> str:
        """32 hexadecimal digits that identify everything that happened in all runs."""
        return self._digest.hexdigest()[:32]

    @property
    def status(self) -> int:
        """The exit status: 0 without failures, otherwise that of the worst failure."""
        kinds = {failed.failure for failed in self.failed}
        for failure in (RunFailure.VIOLATION, RunFailure.CRASH, RunFailure.STUCK):
            if failure in kinds:
                return failure
        return 0
