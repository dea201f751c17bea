"""Puts raftudp and etcd into situations that could stop a cluster, and shows what happens.

    python -m tests.benchmarks.stress                     everything; about ten minutes
    python -m tests.benchmarks.stress watches old-reads --system raftudp --scale 1
    python -m tests.benchmarks.stress overload            the rows whose names begin so

etcd and etcdctl are taken from the PATH. The rows `slow-disk...` need strace, and the right to
trace other processes. The manual's page on benchmarks explains the rows and the columns.
"""

from __future__ import annotations

import asyncio
import shutil
import signal
import sys
import time
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import ExitStack
from functools import partial
from itertools import product
from pathlib import Path
from typing import NamedTuple

from tests.benchmarks.etcd_members import etcd_program
from tests.benchmarks.figures import table
from tests.benchmarks.measuring import AbsentError, parser_for, tell
from tests.benchmarks.sides import output_of
from tests.benchmarks.stress import history, leases, long_commands, overload
from tests.benchmarks.stress.systems import SYSTEMS, System
from tests.benchmarks.stress.trial import Trial


class Row(NamedTuple):
    situation: Callable[[Trial], Awaitable[None]]
    systems: Sequence[str] = tuple(SYSTEMS)
    grows: bool = True
    """Whether it also runs at scales above 1."""
    shares_past: bool = False
    """Whether it can use the cluster of the row before it, which has the many changes already."""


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
    "slow-disk": Row(long_commands.slow_disk),
    "slower-disk": Row(long_commands.slower_disk, grows=False),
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
[The manual](../../raftudp/docs/benchmark.md#under-stress) describes the situations.

- Elections: those that no death caused. Lost: watches or leases, of those that were accepted.
- Small write: the longest wait of another process, through etcd's API / with raftudp's own client.
- Processor: the time of all servers. Memory: the peak of the largest server / of `raftudp etcd`.
"""


def cells(trial: Trial) -> list[str]:
    """The columns after the system."""
    notes = [f"{count:,} × `{error}`" for error, count in trial.refused.most_common()]
    if not trial.is_observed:
        return [*[""] * 6, "; ".join(["not measured", *notes, *trial.notes])]
    longest = [max(waits, key=lambda wait: wait.seconds) for waits in trial.waits.values()]
    return [
        str(trial.elections),
        f"{len(trial.held - trial.kept):,} of {len(trial.held):,}" if trial.held else "",
        " / ".join(f"{'' if wait.is_done else 'over '}{wait.seconds:.2f}" for wait in longest),
        f"{'' if trial.is_finished else 'over '}{trial.ended_s - trial.began_s:.2f}",
        f"{trial.processor_s:.2f}",
        " / ".join(f"{peak / 1e6:,.0f}" for peak in trial.peaks),
        "; ".join([*notes, *trial.notes]),
    ]


def trials(
    names: Sequence[str], system_name: str, scale: float, limit_s: float, keep: Path | None
) -> Iterator[tuple[str, Trial]]:
    """Run these rows on one system. Each has a new cluster, unless it can share a healthy one."""
    with ExitStack() as running:
        system: System | None = None
        for name in names:
            row, began_s = ROWS[name], time.monotonic()
            if system_name not in row.systems or (scale > 1 and not row.grows):
                continue
            if system is None or not row.shares_past:
                running.close()
                system = running.enter_context(SYSTEMS[system_name]())
            trial = Trial(system, scale, limit_s)
            try:
                asyncio.run(trial.run(row.situation))
            except AbsentError as error:
                trial.notes.append(str(error))
            if keep:
                (folder := keep / f"{name}-{scale:g}-{system_name}").mkdir(0o777, True, True)
                for log in system.directory.glob("*.log"):
                    shutil.copy(log, folder)
            if trial.elections or not (trial.is_finished and row.shares_past):
                system = None
            told = zip(HEADS[2:], cells(trial), strict=True)
            text = "; ".join(f"{head}: {cell}" for head, cell in told if cell)
            tell(f"{name} x{scale:g}, {system_name} ({time.monotonic() - began_s:.0f} s): {text}")
            yield name, trial


def measure(
    names: Sequence[str],
    systems: Sequence[str],
    scales: Sequence[float],
    limit_s: float,
    keep: Path | None,
) -> str:
    """The text for the results."""
    etcd, lines = "", []
    if "etcd" in systems:
        try:
            etcd_program("etcdctl")
            etcd = f"; {output_of([etcd_program(), '--version']).splitlines()[0]}"
        except AbsentError as error:
            etcd = f". etcd was not measured, because {error}"
            systems = [system for system in systems if system != "etcd"]
    for scale, system in product(scales, systems):
        for name, trial in trials(names, system, scale, limit_s, keep):
            lines.append(((names.index(name), scale), [trial.what, system, *cells(trial)]))
    rows = [row for _, row in sorted(lines, key=lambda line: line[0])]
    return f"{ABOUT.format(etcd=etcd)}\n{table(HEADS, rows)}"


def main() -> None:
    parser = parser_for(__doc__)
    parser.add_argument("rows", nargs="*", help=f"beginnings of: {', '.join(ROWS)}")
    parser.add_argument("--system", action="append", choices=list(SYSTEMS), help="default: both")
    parser.add_argument("--scale", action="append", type=float, help="default: 1 and 10")
    parser.add_argument(
        "--limit", type=float, default=20, help="seconds after which a situation is given up"
    )
    parser.add_argument("--keep", type=Path, help="copy raftudp's logs into this folder")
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
        print(measure(names, options.system or [*SYSTEMS], scales, options.limit, options.keep))
    except AbsentError as error:
        sys.exit(f"not measured: {error}")
    except KeyboardInterrupt:
        sys.exit("not measured: interrupted")


if __name__ == "__main__":
    main()
