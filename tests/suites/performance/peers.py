"""Compares raftudp with etcd, PySyncObj and the lower limits: rates in turn, and their ratios."""

from __future__ import annotations

import tempfile
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import NamedTuple

from raftudp.errors import RaftudpError
from tests.suites.performance.figures import Figure, Spread, goal_text, ratio, table
from tests.suites.performance.measuring import AbsentError, in_turn, tell
from tests.suites.performance.release import RELEASE, build_release
from tests.suites.performance.sides import (
    BarePipeline,
    Echo,
    EtcdFromPython,
    EtcdWithGenerator,
    Load,
    PySyncObj,
    Raftudp,
    RaftudpFromPython,
    Side,
)

ALONE = (Load("write", 1, 1), Load("write", 64, 64), Load("write", 1_000, 1_000))
"""Independent clients with one operation each."""
TOGETHER = (Load("write", 1, 64), Load("write", 1, 1_000))
"""One client with many outstanding operations."""
READS = (Load("read", 1, 1), Load("read", 64, 64))
FROM_PYTHON = tuple(
    Load(kind, 1, outstanding, value_bytes)
    for kind in ("write", "read")
    for outstanding, value_bytes in ((1, 64), (64, 64), (64, 4_000), (2, 1_000_000))
)

MEMORY, DISK = "raftudp, in memory", "raftudp, on disk"
PURE_PYTHON = "raftudp, on disk, without the native module"
BARE_MEMORY, BARE_DISK = "bare pipeline, in memory", "bare pipeline, on disk"
ETCD, SYNC_OBJ, ECHO = "etcd", "PySyncObj", "bare UDP echo"

Sides = Mapping[str, tuple[Callable[[], Side], Sequence[Load]]]

SYSTEMS: Sides = {
    DISK: (lambda: Raftudp(on_disk=True), (*ALONE, *TOGETHER, *READS)),
    ETCD: (EtcdWithGenerator, (*ALONE, *TOGETHER, *READS)),
    PURE_PYTHON: (
        lambda: Raftudp(on_disk=True, is_pure_python=True),
        (*ALONE, *TOGETHER, *READS),
    ),
    BARE_DISK: (lambda: BarePipeline(on_disk=True), (ALONE[0], *TOGETHER)),
    MEMORY: (lambda: Raftudp(on_disk=False), (*ALONE, *TOGETHER)),
    SYNC_OBJ: (PySyncObj, TOGETHER),
    BARE_MEMORY: (lambda: BarePipeline(on_disk=False), (ALONE[0], *TOGETHER)),
    ECHO: (Echo, (Load("write", 1, 1), Load("write", 1, 64))),
}


STYLES = ("threads", "asyncio")
PROGRAMS: Sides = {
    "raftudp, threads": (lambda: RaftudpFromPython("threads"), FROM_PYTHON),
    "raftudp, asyncio": (lambda: RaftudpFromPython("asyncio"), FROM_PYTHON),
    "etcd, threads": (partial(EtcdFromPython, style="threads"), FROM_PYTHON),
    "etcd, asyncio": (partial(EtcdFromPython, style="asyncio"), FROM_PYTHON),
}


class Ratio(NamedTuple):
    """Two sides that are compared with one load."""

    what: str
    ours: str
    theirs: str
    load: Load
    figure: str = "rate_per_s"
    """What is compared. For times, a lower ratio is better."""


def of_rates(what: str, ours: str, theirs: str, loads: Sequence[Load]) -> list[Ratio]:
    """The ratio of the rates with each load."""
    return [Ratio(what, ours, theirs, load) for load in loads]


RATIOS = (
    *of_rates("writes, etcd", DISK, ETCD, (*ALONE, *TOGETHER)),
    *of_rates("linearizable reads, etcd", DISK, ETCD, READS),
    Ratio("processor time of a write, etcd", DISK, ETCD, ALONE[1], "processor_us"),
    *of_rates("writes in memory, PySyncObj", MEMORY, SYNC_OBJ, TOGETHER),
    Ratio("median time of a write in memory, one UDP round trip", MEMORY, ECHO, ALONE[0], "p50_ms"),
    *of_rates("writes, bare pipeline, in memory", MEMORY, BARE_MEMORY, TOGETHER),
    *of_rates("writes, bare pipeline, on disk", DISK, BARE_DISK, TOGETHER),
)
GOALS = {
    Ratio("writes, etcd", DISK, ETCD, ALONE[0]): 1.2,
    Ratio("writes, etcd", DISK, ETCD, ALONE[1]): 2.5,
    Ratio("linearizable reads, etcd", DISK, ETCD, READS[0]): 1.5,
    Ratio("linearizable reads, etcd", DISK, ETCD, READS[1]): 2.2,
}
assert GOALS.keys() <= {*RATIOS}
PROGRAM_RATIOS = tuple(
    Ratio(f"{load.kind}s with {style}, etcd", f"raftudp, {style}", f"etcd, {style}", load)
    for style in STYLES
    for load in FROM_PYTHON
)

Measured = dict[tuple[str, Load], dict[int, Figure]]
"""The figures by round. One is missing if its measurement failed."""


def measure_systems(rounds: int, seconds: float) -> str:
    """Compare all systems, each with its own load generator."""
    return _measure(SYSTEMS, RATIOS, rounds, seconds)


def measure_release(rounds: int, seconds: float) -> str:
    """Compare this checkout with the previous release and with etcd, each on disk."""
    small = (*ALONE[:2], TOGETHER[1], *READS)
    large = (
        Load("write", 1, 64, 4_000),
        Load("write", 1, 64, 20_000),
        Load("write", 1, 2, 1_000_000),
    )
    loads = (*small, *large, Load("read", 1, 2, 1_000_000))
    released = f"raftudp {RELEASE}, on disk"
    ratios = of_rates(f"the release {RELEASE}", DISK, released, loads) + of_rates(
        ETCD, DISK, ETCD, small
    )
    with tempfile.TemporaryDirectory(prefix="raftudp-benchmark-") as directory:
        source = build_release(Path(directory))
        sides: Sides = {
            DISK: (partial(Raftudp, on_disk=True), loads),
            released: (partial(Raftudp, on_disk=True, source=source), loads),
            ETCD: (EtcdWithGenerator, small),
        }
        return _measure(sides, ratios, rounds, seconds)


def measure_programs(rounds: int, seconds: float) -> str:
    """Compare ordinary Python programs that use raftudp and etcd."""
    about = (
        "One Python process with as many threads or asyncio tasks as operations are outstanding."
        " All share one client, or one connection to etcd's leader by grpcio. On disk."
    )
    return f"{about}\n\n{_measure(PROGRAMS, PROGRAM_RATIOS, rounds, seconds)}"


def _measure(sides: Sides, ratios: Sequence[Ratio], rounds: int, seconds: float) -> str:
    """Measure all sides in turn, several times. The order is reversed each time."""
    measured: Measured = defaultdict(dict)
    absent: dict[str, str] = {}
    failed: list[str] = []
    versions: dict[str, None] = {}
    for name, (make, _) in sides.items():
        side = make()
        try:
            versions |= dict.fromkeys(side.version().split(", "))
        except AbsentError as error:
            absent[name] = str(error)
        side.stop()
    for number, name in in_turn(rounds, [name for name in sides if name not in absent]):
        make, loads = sides[name]
        with _noting(failed, f"{name}, round {number + 1}"), make() as side:
            for load in loads:
                with _noting(failed, f"{name}, {load}, round {number + 1}"):
                    figure = measured[name, load][number] = side.measure(load, seconds)
                    tell(f"round {number + 1} of {rounds}: {name}, {load}: {figure}")
    parts = [_ratios(ratios, measured), _rates(measured)]
    # The top of the page has etcd's version.
    if others := [each for each in versions if each and not each.startswith(ETCD)]:
        parts.insert(0, f"With {', '.join(others)}.")
    lacking = [*(f"{name}: {why}" for name, why in absent.items()), *failed]
    if lacking:
        parts.append(f"Not measured: {'; '.join(lacking)}.")
    return "\n\n".join(parts)


@contextmanager
def _noting(failed: list[str], what: str) -> Iterator[None]:
    try:
        yield
    except (AbsentError, RaftudpError) as error:
        failed.append(f"{what}: {error}")


def _ratios(ratios: Sequence[Ratio], measured: Measured) -> str:
    rows = []
    for each in ratios:
        ours, theirs = (measured.get((name, each.load), {}) for name in (each.ours, each.theirs))
        text, verdict = "not measured", ""
        if both := ours.keys() & theirs.keys():
            figures = ([getattr(side[n], each.figure) for n in both] for side in (ours, theirs))
            share = ratio(*figures)
            text = share.text(2)
            if goal := GOALS.get(each):
                verdict = goal_text(goal, is_met=share.median >= goal)
        rows.append([each.what, str(each.load), text, verdict])
    heads = ["raftudp compared with", "load", "ratio", "goal: at least"]
    columns = len(heads) if any(row[-1] for row in rows) else -1
    return table(heads[:columns], [row[:columns] for row in rows])


def _rates(measured: Measured) -> str:
    rows = []
    for (name, load), by_round in measured.items():
        figures = list(by_round.values())
        rates = Spread.of([figure.rate_per_s for figure in figures])
        times = [
            f"{Spread.of([figure[place] for figure in figures]).median:.3g}" for place in (1, 2, 3)
        ]
        used = [
            "" if None in values else f"{Spread.of([each or 0 for each in values]).median:,.0f}"
            for values in (
                [figure.servers_us for figure in figures],
                [figure.generator_us for figure in figures],
            )
        ]
        rows.append([name, str(load), rates.text(0), *times, *used])
    heads = ["system", "load", "per second", "p50 ms", "p99 ms", "p99.9 ms"]
    return table([*heads, "servers, us", "load generator, us"], rows)
