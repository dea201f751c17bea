"""Compares counters and job queues with those of kazoo and RQ, in alternating rounds.

    python -m tests.suites.performance.job_queue                                 the usual rows
    python -m tests.suites.performance.job_queue jobs start --systems=raftudp    only our queue

tests/suites/performance/README.md says what the systems need.
"""

from __future__ import annotations

import json
import signal
import sys
import time
from argparse import Namespace
from collections import defaultdict
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple, TypeAlias

from tests.suites.performance.comparison import circumstances
from tests.suites.performance.comparison.group import Values, wait_until_idle
from tests.suites.performance.ethernet import HOST, enter_ethernet, replica_host
from tests.suites.performance.figures import ROOT, Spread, ratio, table
from tests.suites.performance.job_queue.servers import Peer, Redis, ZooKeeper
from tests.suites.performance.measuring import AbsentError, in_turn, parser_for, tell
from tests.suites.performance.release import RELEASE, released_source
from tests.suites.performance.report.data import QUEUES_FILE, Rounds, spread_text
from tests.suites.performance.sides import Raftudp, output_of
from tests.suites.repository.generated import render

SYSTEMS = {
    "raftudp": "raftudp",
    "puts": "raftudp's puts",
    "kazoo": "kazoo, three ZooKeepers",
    "rq": "RQ, one Redis",
    "release": f"raftudp {RELEASE}",
}
"""With the heads of their columns."""
WITH_QUEUES = ("raftudp", "kazoo", "rq", "release")
JOB_FIGURES = {
    "rate_per_s": "jobs a second",
    "requests": "requests a job",
    "processor_ms": "ms of processor time a job",
    "servers_ms": "of these in the servers",
}
FIGURES = {
    "increments": {"rate_per_s": "increments a second"},
    "jobs": JOB_FIGURES,
    "backlog": JOB_FIGURES,
    "start": {"p50_ms": "ms until a job starts"},
}
"""What the table shows of each kind of load."""


class Load(NamedTuple):
    kind: str
    """A method of `one_round.Round`."""
    clients: int
    """Callers or workers."""
    title: str
    systems: Sequence[str] = WITH_QUEUES


USUAL_LOADS = {
    "increments-one": Load("increments", 1, "1 caller", tuple(SYSTEMS)),
    "increments-16": Load("increments", 16, "16 callers", tuple(SYSTEMS)),
    "jobs-one": Load("jobs", 1, "1 worker"),
    "jobs-8": Load("jobs", 8, "8 workers"),
    "start-one": Load("start", 1, "1 idle worker"),
    "start-16": Load("start", 16, "16 idle workers"),
}
LOADS = USUAL_LOADS | {
    "crowd-short": Load("jobs", 100, "100 workers", ("raftudp", "release")),
    "crowd-long": Load("backlog", 100, "100 workers, long queue", ("raftudp", "release")),
}

Results: TypeAlias = dict[str, dict[str, Rounds]]
"""By load and system."""


class System(NamedTuple):
    side: Raftudp | Peer
    client: str
    """A key of `clients.CLIENTS`."""
    source: Path = ROOT
    """The folder with the raftudp of its clients."""

    def measure(self, load: Load, options: Namespace) -> Values:
        """One round, with keys of its own. Raises AbsentError, also for a wrong outcome."""
        name = f"round-{time.monotonic_ns()}"
        words = [sys.executable, "-m", "tests.suites.performance.job_queue.one_round"]
        words += [f"--load={load.kind}", f"--count={load.clients}", f"--client={self.client}"]
        words += [f"--{one}={getattr(options, one)}" for one in ("seconds", "jobs", "waiting")]
        words += [f"--name={name}", *self.side.where, *map(str, self.side.processes())]
        values = json.loads(output_of(words, self.source))
        if isinstance(self.side, Raftudp):  # a long queue leaves most of its jobs
            with self.side.cluster.client(timeout=60) as client:
                client.delete_prefix(name)
        return values


def parse_options(words: Sequence[str]) -> Namespace:
    parser = parser_for(__doc__)
    about_loads = f"beginnings of {', '.join(LOADS)}; default: all but crowd"
    parser.add_argument("loads", nargs="*", help=about_loads)
    parser.add_argument("--systems", default=",".join(SYSTEMS), help="default: %(default)s")
    parser.add_argument("--rounds", type=int, default=3, help="for each system; default: 3")
    parser.add_argument("--seconds", type=float, default=1, help="of a round; default: 1")
    parser.add_argument("--jobs", type=int, default=200, help="added at once; default: 200")
    parser.add_argument("--waiting", type=int, default=100_000, help="jobs in the long queue")
    parser.add_argument("--save", action="store_true", help="replace the published table")
    options = parser.parse_intermixed_args(words)
    is_usual = all(getattr(options, one) == parser.get_default(one) for one in ("systems", "jobs"))
    if options.save and (
        options.loads or not is_usual or options.rounds < 3 or options.seconds < 1
    ):
        parser.error("--save needs at least 3 rounds of 1 s, and no loads, --systems or --jobs")
    for wanted in options.loads:
        if not any(name.startswith(wanted) for name in LOADS):
            parser.error(f"no load begins with {wanted!r}; they are {', '.join(LOADS)}")
    systems = set(options.systems.split(","))
    if not systems <= SYSTEMS.keys():
        parser.error(f"--systems takes some of {','.join(SYSTEMS)}")
    if options.rounds < 1 or not 0.1 <= options.seconds <= 60 or not 10 <= options.jobs <= 1_000:
        parser.error("give at least 1 for --rounds, 0.1 to 60 --seconds, and 10 to 1,000 --jobs")
    if options.waiting <= 2 * options.jobs:
        parser.error("--waiting must be more than twice --jobs")
    wanted = tuple(options.loads or USUAL_LOADS)
    options.loads = {
        name: load
        for name, load in LOADS.items()
        if name.startswith(wanted) and systems.intersection(load.systems)
    }
    if not options.loads:
        parser.error("these systems have none of these loads")
    systems &= {system for load in options.loads.values() for system in load.systems}
    options.systems = [name for name in SYSTEMS if name in systems]
    return options


def start_systems(options: Namespace, stack: ExitStack) -> dict[str, System]:
    """Raises AbsentError. The peers come first, because they may be missing."""
    systems = {}
    for name, peer in (("rq", Redis), ("kazoo", ZooKeeper)):
        if name in options.systems:
            try:
                systems[name] = System(stack.enter_context(peer()), name)
            except AbsentError as error:
                raise AbsentError(f"{error}\nTo go without it, omit {name} in --systems.") from None
    if "kazoo" in systems:
        tell("warming up ZooKeeper")  # Java compiles the code that it runs often
        longer = Namespace(**vars(options) | {"seconds": min(4 * options.seconds, 10)})
        for load in ("increments-one", "jobs-8"):
            systems["kazoo"].measure(LOADS[load], longer)
    if {"raftudp", "puts"}.intersection(options.systems):
        side = stack.enter_context(Raftudp(on_disk=True))
        systems |= {name: System(side, name) for name in ("raftudp", "puts")}
    if "release" in options.systems:
        source = stack.enter_context(released_source())
        side = stack.enter_context(Raftudp(on_disk=True, source=source))
        systems["release"] = System(side, "raftudp", source)
    return {name: systems[name] for name in options.systems}


def measure(load: Load, systems: dict[str, System], options: Namespace) -> dict[str, Rounds]:
    """The rounds of each system that has this load. Raises AbsentError."""
    servers = list({process for one in systems.values() for process in one.side.processes()})
    results: dict[str, Rounds] = {
        name: defaultdict(list) for name in systems if name in load.systems
    }
    for number, name in in_turn(options.rounds, list(results)):
        wait_until_idle(servers)
        try:
            values = systems[name].measure(load, options)
        except AbsentError as error:
            raise AbsentError(f"{name}, round {number + 1}: {error}") from None
        for figure in FIGURES[load.kind]:
            results[name][figure].append(float(f"{values[figure]:.4g}"))
    return results


def table_text(results: Results, systems: Sequence[str]) -> str:
    """The medians and ranges, then the first system's values divided by those of the others."""
    first, *others = systems
    rows = []
    for name, sides in results.items():
        for figure, title in FIGURES[LOADS[name].kind].items():
            values = {one: sides[one][figure] if one in sides else [] for one in systems}
            row = [f"{title}: {LOADS[name].title}"]
            row += [spread_text(Spread.of(one)) if one else "" for one in values.values()]
            for ours, theirs in ((values[first], values[one]) for one in others):
                row.append(ratio(ours, theirs).text(2) if ours and theirs and all(theirs) else "")
            rows.append(row)
    ratios = [f"ratio to {SYSTEMS[one].partition(',')[0]}" for one in others]
    return table(["figure", *(SYSTEMS[one] for one in systems), *ratios], rows)


def run(options: Namespace) -> list[str]:
    """Print the table of the loads that succeed, and return the others. Raises AbsentError."""
    results: Results = {}
    began_s = time.monotonic()
    commit, machine, versions = circumstances.commit(), circumstances.machine(), []
    with ExitStack() as stack:
        systems = start_systems(options, stack)
        for system in systems.values():
            versions += system.side.versions if isinstance(system.side, Peer) else []
        for name, load in options.loads.items():
            try:
                results[name] = measure(load, systems, options)
                tell(f"{name} done after {time.monotonic() - began_s:.0f} s")
            except AbsentError as error:
                tell(f"{name}: {error}")
    text = (
        f"{table_text(results, options.systems)}\n\n"
        f"Commit {commit}; {machine}.\n{', '.join([circumstances.python(), *versions])}.\n"
        f"Rounds for each system: {options.rounds} of at least {options.seconds:g} s."
    )
    print(text)
    missing = [name for name in options.loads if name not in results]
    if options.save and not missing:
        save(text)
    return missing


def save(text: str) -> None:
    QUEUES_FILE.write_text(f"{text}\n", "utf-8")
    page, rendered = render("results_page")
    page.write_text(rendered, "utf-8")


def main() -> None:
    options = parse_options(sys.argv[1:])
    try:
        enter_ethernet()
        if options.save and replica_host() != HOST:
            sys.exit("--save needs Ethernet's packet size: unset BENCHMARK_HOST")
        for number in (signal.SIGTERM, signal.SIGHUP):  # so the servers are stopped
            signal.signal(number, signal.default_int_handler)
        if missing := run(options):
            sys.exit(f"not measured: {' '.join(missing)}")
    except AbsentError as error:
        sys.exit(f"not measured: {error}")
    except KeyboardInterrupt:
        sys.exit("interrupted")


if __name__ == "__main__":
    main()
