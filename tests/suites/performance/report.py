"""The texts that show the results: their page, the README's table and the manual's summary."""

import textwrap
from collections import defaultdict
from collections.abc import Iterator, Sequence
from statistics import geometric_mean

from tests.suites.performance.figures import Measured, Results
from tests.suites.performance.loads import groups
from tests.suites.performance.ratios import Ratio
from tests.suites.performance.rounds import RATE, Group, Load
from tests.suites.repository.generated import table

UNCLEAR = "unclear"
NOT_MEASURED = "not measured"
LEGEND = """\
A ratio is raftudp's value divided by etcd's, with its 95% confidence interval. Higher
is better for rates, and lower for times and memory. If the interval includes 1, it is unclear which
system is better."""
INTRODUCTION = """\
All servers and clients shared one machine. So rely on the ratios: the values themselves show only
the order of magnitude. You can also
[measure your own cluster](../../../raftudp/docs/guides/operate/benchmark.md).
[Where the time goes](README.md#where-the-time-goes) gives reasons."""
PROCESSOR_TIME = """\
The load generators share the processors with the servers, and so affect the rates. The next table
leaves them out. It has the processor time of all three servers in the same turns, in user mode and
in the kernel, divided by the number of calls. That includes the servers' work to accept the
clients."""
METHOD = """\
## Method

- Each round starts new clusters, which the rows of one table share. The sides take turns in each
  load, and the others are idle meanwhile. Their order is reversed after each round.
- A turn lasts at least 2 s. A failover, backup, restore or restart happens once in a turn, and a
  command three times.
- Each round gives one ratio. A row has their geometric mean, and its 95% confidence interval
  (Student's t, on the logarithms). The number of rounds is fixed before the run.
- The interval covers the differences between clusters, and the machine's noise during these
  minutes. It does not cover another day or another machine. Of 20 intervals, about one misses the
  true ratio.
- Unless a table says otherwise, each store has three servers that sync to disk, with default
  settings. Keys have up to 16 bytes, and values 64. Writes go to up to 10,000 keys. Reads are
  linearizable, and all ask for one key. Packets have at most 1,500 bytes, as on Ethernet, but
  loopback passes a burst of them in one step, except under loss.
- raftudp encrypts every datagram, and its gateways write an audit log. etcd and the
  gateways are used without TLS. etcd's callers go straight to its leader, without authentication.
- raftudp's load generator is written in Python, and etcd's in Go. Both take processor time from the
  servers.
- Short turns on new clusters do not show slow effects, such as a growing history. More processors
  can change the ratios: etcd can use many, and a replica of raftudp does most of its work on one.

[results.json](results.json) has the value of each round. You can
[repeat the comparison](README.md#compare-with-etcd).
"""


def ratio_of(measured: Measured, side: str = "peer") -> Ratio:
    return Ratio.of(measured.rounds["ours"], measured.rounds[side])


def winner(load: Load, ratio: Ratio) -> str:
    if ratio.low <= 1 <= ratio.high:
        return UNCLEAR

    is_higher = ratio.mean > 1
    wants_higher = load.unit == RATE
    return "raftudp" if is_higher == wants_higher else "etcd"


def group_tables(group: Group, results: Results) -> str:
    """The measured loads, and below them the servers' processor time for those that have it."""
    rows = [(load, results[load.name]) for load in group.loads if load.name in results]
    processor_rows = [
        (load._replace(unit=" µs"), measured._replace(rounds=measured.processor_us))
        for load, measured in rows
        if measured.processor_us
    ]

    parts = [_table("figure", rows)]
    if processor_rows:
        parts += [_wrapped(PROCESSOR_TIME), _table("processor time for one call", processor_rows)]
    return "\n\n".join(parts)


def _table(subject: str, rows: Sequence[tuple[Load, Measured]]) -> str:
    """There is a column for the previous release if one of the rows has it."""
    sides = {side for _, measured in rows for side in measured.rounds}

    heads = [subject, "rounds", "raftudp"]
    if "peer" in sides:
        heads += ["etcd", "ratio", "better"]
    if "previous" in sides:
        heads.append("ratio to an earlier release")

    lines = []
    for load, measured in rows:
        ours = measured.rounds["ours"]
        cells = [load.title, str(len(ours)), _mean_text(ours, load.unit)]
        if "peer" in measured.rounds:
            ratio = ratio_of(measured)
            cells.append(_mean_text(measured.rounds["peer"], load.unit))
            cells += [ratio.text(), winner(load, ratio)]
        if "previous" in measured.rounds:
            release = measured.versions["previous"]
            cells.append(f"{release}: {ratio_of(measured, 'previous').text()}")
        lines.append(cells + [""] * (len(heads) - len(cells)))
    return table(heads, lines)


def page_text(results: Results) -> str:
    parts = [
        "<!-- Generated from results.json. See README.md in this folder. -->",
        "# How fast is raftudp?",
        _wrapped(LEGEND),
        _wrapped(INTRODUCTION),
    ]
    for group in groups():
        parts += [f"## {group.title}", *map(_wrapped, group.text.split("\n\n"))]
        parts.append(group_tables(group, results))
    return "\n\n".join([*parts, "## Runs", _runs_text(results), METHOD])


def headlines_text(results: Results, names: Sequence[str]) -> str:
    """The loads with these names."""
    lines = []
    machines = set()
    for load, measured in _compared(results):
        if load.name in names:
            ratio = ratio_of(measured)
            lines.append([load.title, ratio.text(), winner(load, ratio)])
            machines.add(measured.run.machine)

    where = "; ".join(sorted(machines)) or NOT_MEASURED
    setting = (
        f"Each store has three servers with disks, which share a machine with the clients: {where}."
    )
    heads = ["figure", "ratio to etcd", "better"]
    return "\n\n".join([_wrapped(f"{setting} {LEGEND}"), table(heads, lines)])


def summary_text(results: Results) -> str:
    """All loads, sorted by the system that is better."""
    lines = []
    for load, measured in _compared(results):
        ratio = ratio_of(measured)
        lines.append([winner(load, ratio), load.title, ratio.text()])

    lines.sort(key=lambda line: (line[0] == UNCLEAR, line[0] != "raftudp"))
    return "\n\n".join([_wrapped(LEGEND), table(["better", "figure", "ratio to etcd"], lines)])


def _compared(results: Results) -> Iterator[tuple[Load, Measured]]:
    for group in groups():
        for load in group.loads:
            if load.name in results:
                yield load, results[load.name]


def _runs_text(results: Results) -> str:
    """A line for each run that the rows are from. The largest run does not list its loads."""
    names = defaultdict(list)
    for name, measured in results.items():
        names[measured.run].append(name)

    lines: list[str] = []
    for run in sorted(names, key=lambda run: -len(names[run])):
        versions = {version for name in names[run] for version in results[name].versions.values()}
        text = f"- Commit {run.commit} with `--seconds {run.seconds:g}` on {run.machine}."
        text += f" Versions: {', '.join([run.python, *sorted(versions)])}."
        if lines:
            text += f" Only the loads {', '.join(names[run])}."
        lines.append(_wrapped(text, "  "))
    return "\n".join(lines) or NOT_MEASURED


def _mean_text(values: Sequence[float], unit: str) -> str:
    """The geometric mean, with two significant digits."""
    rounded = float(f"{geometric_mean(values):.2g}")
    return f"{rounded:,.0f}{unit}" if rounded >= 100 else f"{rounded:g}{unit}"


def _wrapped(text: str, indent: str = "") -> str:
    return textwrap.fill(
        text, 120, subsequent_indent=indent, break_on_hyphens=False, break_long_words=False
    )
