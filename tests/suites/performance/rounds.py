"""A group of loads that share their clusters, and its rounds."""

import signal
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any, NamedTuple

from tests.suites.performance.measuring import AbsentError, Throughput, processor_s
from tests.suites.performance.sides import Side

PAUSE_S = 0.1
PAUSES_MAXIMUM = 20
IDLE_SHARE = 0.35
"""The sides count as idle if together they use less of a processor during a pause."""
RATE = "/s"
"""The only unit for which a higher value is better."""

type Measure = Callable[[Any, float], float | Throughput]
"""Measures a running side for at least so many seconds, or does a task once."""


class Load(NamedTuple):
    """One row of the results."""

    name: str
    title: str
    unit: str
    measure: Measure


class Group(NamedTuple):
    """One table of the results."""

    title: str
    text: str
    ours: Callable[[Path], Side]
    """Its argument is the folder with the version of raftudp."""
    peer: Callable[[], Side]
    loads: Sequence[Load]
    runs_previous: bool = True
    """Whether `ours` can be the previous release."""


class Round(NamedTuple):
    values: dict[tuple[str, str], float]
    """By load and side."""
    processor_us: dict[tuple[str, str], float]
    """By load and side, for the loads that return a `Throughput`."""
    versions: dict[str, str]


class LoadError(Exception):
    """One load has failed. Its cause has the reason."""

    def __init__(self, load: Load) -> None:
        super().__init__(load.name)
        self.load = load


def one_round(
    sides: Mapping[str, Callable[[], Side]], loads: Sequence[Load], seconds: float, limit_s: float
) -> Round:
    """Start new clusters, and run each load on them in the order of `sides`.

    Two clusters of the same code differ in speed. With new ones in each round, that difference is
    part of the interval. Raises LoadError, or AbsentError if a side does not start.
    """
    values = {}
    processor_us = {}
    running: dict[str, Side] = {}
    with ExitStack() as stack:
        for name, create in sides.items():
            _wait_until_idle(running)
            with _time_limit(limit_s):
                running[name] = stack.enter_context(create())

        for load in loads:
            for name, side in running.items():
                _wait_until_idle(running)
                value = _measure(load, side, seconds, limit_s)
                if isinstance(value, Throughput):
                    processor_us[load.name, name] = _rounded(load, value.processor_us)
                    value = value.rate_per_s
                values[load.name, name] = _rounded(load, value)

        return Round(values, processor_us, {name: side.version() for name, side in running.items()})


def _measure(load: Load, side: Side, seconds: float, limit_s: float) -> float | Throughput:
    try:
        with _time_limit(limit_s):
            return load.measure(side, seconds)
    except Exception as error:
        raise LoadError(load) from error


def _rounded(load: Load, value: float) -> float:
    """Four significant digits. Raises LoadError for 0, which has no ratio."""
    if not value:
        raise LoadError(load) from AbsentError(
            "the turn was too short for a figure: give more --seconds"
        )
    return float(f"{value:.4g}")


def _wait_until_idle(running: Mapping[str, Side]) -> None:
    """What is left from one turn, such as writing a snapshot, must not count in the next."""
    processes = [process for side in running.values() for process in side.processes()]
    if not processes:
        return

    for _ in range(PAUSES_MAXIMUM):
        before_s = processor_s(processes)
        time.sleep(PAUSE_S)
        if processor_s(processes) - before_s < IDLE_SHARE * PAUSE_S:
            return


class _Overdue(KeyboardInterrupt):
    """asyncio would swallow most other exceptions from a signal handler."""


@contextmanager
def _time_limit(limit_s: float) -> Iterator[None]:
    def interrupt(*_: object) -> None:
        raise _Overdue

    before = signal.signal(signal.SIGALRM, interrupt)
    timer = signal.getitimer(signal.ITIMER_REAL)
    try:
        signal.setitimer(signal.ITIMER_REAL, limit_s)
        yield
    except _Overdue:
        raise AbsentError(f"a turn took longer than {limit_s:g} s") from None
    finally:
        signal.setitimer(signal.ITIMER_REAL, *timer)
        signal.signal(signal.SIGALRM, before)
