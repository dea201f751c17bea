"""The figures of one measurement, ratios of two, and the file with the results."""

from __future__ import annotations

import os
import platform
import re
import shlex
import statistics
import subprocess
import sys
import sysconfig
from collections.abc import Mapping, Sequence
from importlib.metadata import version
from pathlib import Path
from typing import NamedTuple

from raftudp.benchmark.latencies import Latencies
from tests.suites.performance.etcd_members import etcd_program
from tests.suites.performance.ethernet import packets_text
from tests.suites.performance.measuring import AbsentError

ROOT = Path(__file__).resolve().parents[3]


class Figure(NamedTuple):
    """The result of one side for one load."""

    rate_per_s: float
    p50_ms: float
    p99_ms: float
    p999_ms: float
    max_ms: float
    servers_us: float | None = None
    """The processor time of all servers for one operation; None if it was not measured."""
    generator_us: float | None = None
    """The same of the load generator."""
    leader_us: float | None = None
    """The leader's share of `servers_us`."""

    @property
    def processor_us(self) -> float:
        """The processor time of all processes together for one operation."""
        assert self.servers_us is not None and self.generator_us is not None, "not measured"
        return self.servers_us + self.generator_us

    def __str__(self) -> str:
        used = "" if self.servers_us is None else f", {self.processor_us:,.0f} us each"
        return f"{self.rate_per_s:,.0f} a second, p50 {self.p50_ms:.3g} ms{used}"

    def with_processor_time(self, servers_s: float, generator_s: float, operations: int) -> Figure:
        """The same figure with the processor time that these operations took."""
        return self._replace(
            servers_us=servers_s * 1e6 / operations, generator_us=generator_s * 1e6 / operations
        )

    @classmethod
    def of(cls, rate_per_s: float, latencies: Latencies) -> Figure:
        """Create a figure from recorded times."""
        times_us = [latencies.percentile_us(share) or 0 for share in (0.5, 0.99, 0.999)]
        return cls(rate_per_s, *(time_us / 1e3 for time_us in (*times_us, latencies.longest_us)))


class Spread(NamedTuple):
    """The values of several rounds."""

    median: float
    least: float
    most: float

    @classmethod
    def of(cls, values: Sequence[float]) -> Spread:
        return cls(statistics.median(values), min(values), max(values))

    def text(self, digits: int) -> str:
        """For example `2.1 (1.9 to 2.4)`."""
        median, least, most = (f"{value:,.{digits}f}" for value in self)
        return median if least == most else f"{median} ({least} to {most})"


def ratio(ours: Sequence[float], theirs: Sequence[float]) -> Spread:
    """The ratio for each round, because the speed of the machine affects both sides of a round."""
    return Spread.of([our / their for our, their in zip(ours, theirs, strict=True)])


def goal_text(goal: float, *, is_met: bool) -> str:
    return f"{goal:g}, {'met' if is_met else 'missed'}"


def runs_text(rounds: int, seconds: float) -> str:
    """What all comparisons of one run have in common."""
    text = f"Rounds: {rounds}, of about {seconds:g} s for each side. {packets_text()}"
    try:
        told = subprocess.check_output([etcd_program(), "--version"], text=True)
    except AbsentError:
        return text
    return f"{text} etcd has version {told.split()[2]}."


def table(heads: Sequence[str], rows: Sequence[Sequence[str]]) -> str:
    """A Markdown table with aligned columns."""
    lines = [heads, *rows]
    widths = [max(len(line[column]) for line in lines) for column in range(len(heads))]

    def line(cells: Sequence[str]) -> str:
        padded = (cell.ljust(width) for cell, width in zip(cells, widths, strict=True))
        return f"| {' | '.join(padded)} |"

    ruler = f"| {' | '.join('-' * width for width in widths)} |"
    return "\n".join([line(heads), ruler, *map(line, rows)])


def write_results(path: Path, sections: Mapping[str, str], load_before: float, runs: str) -> None:
    """Replace the file with the sections of this run, by title. So it never mixes two commits.

    `load_before` is the load average before the run. `runs` is from `runs_text`.
    """
    run = f"One run of `{_command()}`.\n\n{_circumstances(load_before)}"
    text = "".join(f"\n## {title}\n\n{body.strip()}\n" for title, body in sections.items())
    method = METHOD.format(runs=runs)
    path.write_text(f"# Benchmark results\n\n{run}\n\n{method}{text}")


def update_results(
    path: Path, sections: Mapping[str, str], order: Sequence[str], load_before: float, runs: str
) -> None:
    """Replace or add only these sections. Each names its own run. `order` has all titles."""
    head, *rest = re.split(r"^## (.*)\n", path.read_text(), flags=re.MULTILINE)
    bodies = dict(zip(rest[::2], rest[1::2], strict=True))
    run = f"From a separate run of `{_command()}`. {_circumstances(load_before)} {runs}"
    bodies |= {title: f"{run}\n\n{body}" for title, body in sections.items()}
    titles = [title for title in dict.fromkeys([*order, *bodies]) if title in bodies]
    text = "".join(f"\n## {title}\n\n{bodies[title].strip()}\n" for title in titles)
    path.write_text(f"{head.rstrip()}\n{text}")


def _command() -> str:
    """The command of this run, as it is typed in a clone."""
    module = getattr(sys.modules["__main__"].__spec__, "name", "").removesuffix(".__main__")
    return shlex.join(["python", "-m", module, *sys.argv[1:]])


METHOD = """\
[The manual](../../raftudp/docs/benchmark.md#comparison-with-other-systems) says how to repeat this,
and where the time goes.

- If nothing else is said: three servers and the load generator on one machine, keys of 16 bytes,
  values of 64 bytes, rates in operations per second.
- {runs}
- Absolute figures depend on the machine and on the other programs that ran. A ratio compares two
  sides that took turns within one run: it is the median of the rounds, with the lowest and the
  highest.
- Processor time is that of one operation, in microseconds, in user mode and in the kernel. It
  depends less on other programs than a rate does.
- raftudp and the bare pipeline encrypt every datagram. The others do not encrypt.
"""


QUIET_LOAD = 1.0
"""With a load average below this, the machine counts as quiet."""


def _circumstances(load_before: float) -> str:
    """The commit, the machine, the versions, and the load of other programs."""
    quiet = (
        ""
        if load_before < QUIET_LOAD
        else ", so the machine was not quiet, and absolute figures mean little"
    )
    processor = re.search(r"^model name\s*: (.*)$", Path("/proc/cpuinfo").read_text(), re.MULTILINE)
    commit = subprocess.run(
        ["git", "rev-parse", "--short", "HEAD"],
        cwd=ROOT,
        capture_output=True,
        text=True,
        check=False,
    ).stdout.strip()
    is_optimised = "--enable-optimizations" in str(sysconfig.get_config_var("CONFIG_ARGS"))
    built = "" if is_optimised else " (built without optimisations)"
    libraries = ", ".join(f"{name} {version(name)}" for name in ("cbor2", "cryptography"))
    return (
        f"Commit {commit or 'unknown'}; "
        f"{processor[1] if processor else platform.machine()}, {os.cpu_count()} processors, Linux "
        f"{platform.release()}; CPython {platform.python_version()}{built}, {libraries}. Load"
        f" average of the machine: {load_before:.1f} before the run{quiet}."
    )
