"""Puts raftudp and etcd into situations that could stop a cluster, and shows what happens.

    python -m tests.suites.performance.stress                     everything; about ten minutes
    python -m tests.suites.performance.stress watches old-reads --system raftudp --scale 1
    python -m tests.suites.performance.stress overload            the rows whose names begin so

etcd and etcdctl are taken from the PATH. The rows `slow-disk...` need strace, and the right to
trace other processes. The manual's page on benchmarks explains the rows and the columns.
"""

from __future__ import annotations

import asyncio
import shutil
import signal
import sys
import time
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import ExitStack
from functools import partial
from itertools import product
from pathlib import Path
from typing import NamedTuple

from tests.suites.performance.etcd_members import etcd_program
from tests.suites.performance.ethernet import enter_ethernet
from tests.suites.performance.figures import table
from tests.suites.performance.measuring import AbsentError, parser_for, tell
from tests.suites.performance.stress import history, leases, long_commands, overload
from tests.suites.performance.stress.systems import SYSTEMS, System
from tests.suites.performance.stress.trial import Trial


class Row(NamedTuple):
    situation: Callable[[Trial], Awaitable[None]]
    systems: Sequence[str] = tuple(SYSTEMS)
    grows: bool = True
    """Whether it also runs at scales above 1."""
    shares_past: bool = False
    """Whether it can use the cluster of the row before it, which has the many changes already."""
    only_waits: bool = False
    """Whether it takes long and needs little processor time. Such rows run at the same time."""


ROWS = {
    "old-reads": Row(history.read_the_past, shares_past=True),
    "watches": Row(history.resume_watches, shares_past=True),
    "python-watches": Row(history.resume_python_watches, ["raftudp"], shares_past=True),
    "leases": Row(leases.keep_leases),
    "failover-leases": Row(leases.keep_leases_through_a_death, grows=False),
    "large-lease": Row(long_commands.end_large_lease),
    "comparisons": Row(long_commands.compare_many_keys),
    "nested": Row(long_commands.nested_transaction),
    "quiet-connected": Row(history.connected_watch),
    "quiet-resumed": Row(history.resume_after_large_values),
    "slow-disk": Row(long_commands.slow_disk, only_waits=True),
    "slower-disk": Row(long_commands.slower_disk, grows=False, only_waits=True),
    "overload-api-writes": Row(partial(overload.through_the_api, reads=False), grows=False),
    "overload-api-reads": Row(partial(overload.through_the_api, reads=True), grows=False),
    "overload-own-writes": Row(partial(overload.with_own_clients, reads=False), ["raftudp"], False),
    "overload-own-reads": Row(partial(overload.with_own_clients, reads=True), ["raftudp"], False),
}
HEADS = (
    *("situation", "system", "elections", "lost", "small write, s", "took, s"),
    *("processor, s", "memory, MB", "refused, and notes"),
)
ABOUT = """\
Three servers on disk, with default settings{etcd}.
tests/suites/performance/stress/README.md describes the situations.

- Elections: those that no death caused. Lost: watches or leases, of those that were accepted.
- Small write: the longest wait of another process, through etcd's API / with raftudp's own client.
- Processor: the time of all servers. Memory: the peak of the largest server / of `raftudp etcd`.
"""


def cells(trial: Trial) -> list[str]:
    """The columns after the system."""
    notes = [f"{count:,} × `{error}`" for error, count in trial.refused.most_common()]
    if not trial.is_observed:
        return [*[""] * 6, "; ".join(["not measured", *notes, *trial.notes])]
    if waiting := trial.held - trial.kept - trial.lost:
        notes.append(f"{len(waiting):,} were not confirmed in time")
    longest = [max(waits, key=lambda wait: wait.seconds) for waits in trial.waits.values()]
    return [
        str(trial.elections),
        f"{len(trial.lost):,} of {len(trial.held):,}" if trial.held else "",
        " / ".join(f"{'' if wait.is_done else 'over '}{wait.seconds:.2f}" for wait in longest),
        f"{'' if trial.is_finished else 'over '}{trial.ended_s - trial.began_s:.2f}",
        f"{trial.processor_s:.2f}",
        " / ".join(f"{peak / 1e6:,.0f}" for peak in trial.peaks),
        "; ".join([*notes, *trial.notes]),
    ]


class Case(NamedTuple):
    """One line of the results."""

    name: str
    scale: float
    system: str


class Runner:
    """Runs cases, and keeps their trials."""

    def __init__(self, limit_s: float, keep: Path | None) -> None:
        self._limit_s, self._keep = limit_s, keep
        self.trials: dict[Case, Trial] = {}

    def in_turn(self, cases: Sequence[Case]) -> None:
        """Each case gets a new cluster, unless it can share a healthy one."""
        with ExitStack() as running:
            shared: dict[tuple[float, str], System] = {}
            for case in cases:
                can_share = ROWS[case.name].shares_past
                system = shared.pop(case[1:], None)
                if system is None or not can_share:
                    running.close()
                    shared.clear()
                    system = running.enter_context(SYSTEMS[case.system]())
                self._run({case: system})
                trial = self.trials[case]
                if can_share and trial.is_finished and not (trial.elections or trial.has_crashed):
                    shared[case[1:]] = system

    def together(self, cases: Sequence[Case]) -> None:
        """All cases at the same time, each with a cluster of its own."""
        with ExitStack() as running:
            self._run({case: running.enter_context(SYSTEMS[case.system]()) for case in cases})

    def _run(self, systems: Mapping[Case, System]) -> None:
        async def run_all() -> None:
            await asyncio.gather(*(self._run_one(*each) for each in systems.items()))

        asyncio.run(run_all())

    async def _run_one(self, case: Case, system: System) -> None:
        trial = self.trials[case] = Trial(system, case.scale, self._limit_s)
        began_s, label = time.monotonic(), f"{case.name}-{case.scale:g}-{case.system}"
        await trial.run(ROWS[case.name].situation)
        if self._keep:
            (self._keep / label).mkdir(parents=True, exist_ok=True)
            for log in system.directory.glob("*.log"):
                shutil.copy(log, self._keep / label)
        told = zip(HEADS[2:], cells(trial), strict=True)
        text = "; ".join(f"{head}: {cell}" for head, cell in told if cell)
        tell(f"{label} ({time.monotonic() - began_s:.0f} s): {text}")


def measure(
    names: Sequence[str],
    systems: Sequence[str],
    scales: Sequence[float],
    limit_s: float,
    keep: Path | None,
) -> str:
    """The table, with its legend."""
    etcd = ""
    if "etcd" in systems:
        try:
            etcd_program("etcdctl")
            etcd_program()
        except AbsentError as error:
            etcd = f". etcd was not measured, because {error}"
            systems = [system for system in systems if system != "etcd"]
    cases = [
        Case(name, scale, system)
        for scale, system, name in product(scales, systems, names)
        if system in ROWS[name].systems and (scale <= 1 or ROWS[name].grows)
    ]
    runner = Runner(limit_s, keep)
    runner.in_turn([case for case in cases if not ROWS[case.name].only_waits])
    runner.together([case for case in cases if ROWS[case.name].only_waits])
    cases.sort(key=lambda case: (names.index(case.name), case.scale))
    rows = [[runner.trials[case].what, case.system, *cells(runner.trials[case])] for case in cases]
    return f"{ABOUT.format(etcd=etcd)}\n{table(HEADS, rows)}"


def main() -> None:
    parser = parser_for(__doc__)
    parser.add_argument("rows", nargs="*", help=f"beginnings of: {', '.join(ROWS)}")
    parser.add_argument("--system", action="append", choices=list(SYSTEMS), help="default: both")
    parser.add_argument("--scale", action="append", type=float, help="default: 1 and 10")
    parser.add_argument(
        "--limit", type=float, default=15, help="seconds after which a situation is given up"
    )
    parser.add_argument("--keep", type=Path, help="copy the servers' logs into this folder")
    options = parser.parse_args()
    if unknown := [row for row in options.rows if not any(name.startswith(row) for name in ROWS)]:
        parser.error(f"no row begins with {unknown[0]}; the rows are {', '.join(ROWS)}")
    scales = options.scale or [1, 10]
    if not all(0 < scale <= 100 for scale in scales) or not 0 < options.limit <= 3_600:
        parser.error("--scale must be above 0 and at most 100, --limit above 0 and at most 3600")
    names = [name for name in ROWS if name.startswith(tuple(options.rows or [""]))]
    for number in (signal.SIGTERM, signal.SIGHUP):  # asyncio swallows most other exceptions
        signal.signal(number, signal.default_int_handler)
    try:
        enter_ethernet()
        print(measure(names, options.system or [*SYSTEMS], scales, options.limit, options.keep))
    except AbsentError as error:
        sys.exit(f"not measured: {error}")
    except KeyboardInterrupt:
        sys.exit("not measured: interrupted")


if __name__ == "__main__":
    main()
