"""A group of loads that share their running systems, and the rounds of one load."""

import signal
import time
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager
from typing import Any, NamedTuple

from tests.suites.performance.measuring import AbsentError, processor_s
from tests.suites.performance.report.data import Rounds, key_of
from tests.suites.performance.sides import Side

PAUSE_S = 0.1
PAUSES_MAXIMUM = 10
IDLE_SHARE = 0.35
"""Both sides count as idle if they use less of a processor during a pause."""

type Values = dict[str, float]
"""The figures of one side in one round, by name."""
type Round = Callable[[float], Values]
"""Measures for about so many seconds."""
type Measure = Callable[[Any, float], Values]
"""The same for a given side of a `Pair`."""


class Pair(NamedTuple):
    """raftudp, and what it is compared with."""

    ours: Any
    theirs: Any
    """One side, or a dictionary of several. A row's `peer` then selects one."""
    processes: Sequence[int] = ()
    """A round begins when these are idle."""
    version: str = ""
    """Of the programs that only this group uses."""


class Group(NamedTuple):
    start: Callable[[float], AbstractContextManager[Pair]]
    """Its argument is the factor for the amount of prepared data."""
    loads: Mapping[str, Measure]


@contextmanager
def pair_of(ours: Side, theirs: Side, version: str = "") -> Iterator[Pair]:
    with theirs, ours:
        yield Pair(ours, theirs, [*ours.processes(), *theirs.processes()], version)


def alternate(
    pair: Pair,
    measure: Measure,
    is_enough: Callable[[Rounds, Rounds], bool],
    seconds: float,
    limit_s: float,
    peers: Collection[str] = (),
) -> tuple[Rounds, Rounds]:
    """Measure the sides in turn. Raises AbsentError if a round takes longer than the limit."""
    ours: Rounds = {}
    theirs: Rounds = {}
    others = [(pair.theirs[peer], theirs, peer) for peer in peers] or [(pair.theirs, theirs, "")]
    sides = [(pair.ours, ours, ""), *others]
    while True:
        for side, figures, peer in sides:
            wait_until_idle(pair.processes)
            with _time_limit(limit_s):
                for name, value in measure(side, seconds).items():
                    figures.setdefault(key_of(name, peer), []).append(float(f"{value:.4g}"))
        if is_enough(ours, theirs):
            return ours, theirs
        sides.reverse()


def wait_until_idle(processes: Sequence[int]) -> None:
    """What is left from one round, such as ending its watches, must not count in the next."""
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
        raise AbsentError(f"a round took longer than {limit_s:g} s") from None
    finally:
        signal.setitimer(signal.ITIMER_REAL, *timer)
        signal.signal(signal.SIGALRM, before)
