"""A plugin for pytest that lists the mutants that no test notices. See tests/README.md.

Each test runs once, to record its lines. Then each mutant gets a fork of this process, and the
nearest tests that reach it. Those that are left are planted together for all other tests. They can
hide each other there, but a mutant counts as killed only if it fails a test by itself. It counts as
survived only if a test has run its new code.
"""

import json
import mmap
import os
import random
import resource
import select
import signal
import sys
import time
from bisect import bisect_left
from collections import Counter, defaultdict
from collections.abc import Sequence
from functools import cache
from itertools import accumulate, zip_longest
from pathlib import Path
from subprocess import CalledProcessError
from types import CodeType
from typing import Any, NamedTuple
from zlib import crc32

import pytest
from _pytest.runner import runtestprotocol

from tests.suites.mutation.mutants import SOURCES, Mutant, all_lines, changed_lines, mutants_of
from tests.suites.mutation.planting import file_name, new_code, plant

HANG_S = 12
MEMORY_BYTES = 4 << 30
NOT_PLANTED = "not planted"
"""What is reported in place of a verdict for a mutant whose code could not be put to the test."""


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--since", help="mutate only the lines changed after this commit")
    parser.addoption("--mutate", nargs="+", help="beginnings of paths in raftudp/, or with shell/")
    parser.addoption("--sample", type=int, help="try only so many mutants")
    parser.addoption("--seconds", type=float, default=0.1, help="of tests for a single mutant")


def lines_since(commit: str) -> dict[str, set[int]]:
    try:
        return changed_lines(commit)
    except CalledProcessError:
        raise pytest.UsageError(f"--since {commit}: git does not know this commit") from None


def wanted_lines(since: str | None, beginnings: Sequence[str] | None) -> dict[str, set[int]]:
    """The lines to mutate, by file. Without either option, they are those changed since `main`."""
    if beginnings is None:
        return lines_since(since or "main")

    lines = all_lines()
    paths = []
    for beginning in beginnings:
        start = beginning
        if beginning.partition("/")[0] not in SOURCES:
            start = f"raftudp/{beginning}"

        matches = [path for path in lines if path.startswith(start)]
        if not matches:
            raise pytest.UsageError(f"--mutate {beginning}: no file begins with {start}")
        paths += matches

    if since is not None:
        lines = lines_since(since)
    return {path: numbers for path, numbers in lines.items() if path in paths}


def passes(test: pytest.Item, following: pytest.Item | None) -> bool:
    return not any(one.failed for one in runtestprotocol(test, log=False, nextitem=following))


def record(tests: Sequence[pytest.Item], changed: dict[str, set[int]]) -> dict[str, Any]:
    """The processor time of each test that passes, and its lines in changed files."""
    paths = {file_name(path): path for path in changed}
    monitoring = sys.monitoring
    records = {}
    lines = defaultdict(list)

    def note(code: CodeType, line: int) -> object:
        if line in changed[path := paths[code.co_filename]]:
            lines[path].append(line)
        return monitoring.DISABLE

    def enter(code: CodeType, _offset: int) -> object:
        if code.co_filename in paths:
            monitoring.set_local_events(monitoring.COVERAGE_ID, code, monitoring.events.LINE)
        return monitoring.DISABLE

    monitoring.use_tool_id(monitoring.COVERAGE_ID, "mutation")
    monitoring.register_callback(monitoring.COVERAGE_ID, monitoring.events.LINE, note)
    monitoring.register_callback(monitoring.COVERAGE_ID, monitoring.events.PY_START, enter)
    monitoring.set_events(monitoring.COVERAGE_ID, monitoring.events.PY_START)
    for test, following in zip_longest(tests, tests[1:]):
        lines = defaultdict(list)
        began_s = time.process_time()
        monitoring.restart_events()
        if passes(test, following):
            records[test.nodeid] = time.process_time() - began_s, dict(lines)
        else:
            print(f"fails without a mutant: {test.nodeid}", flush=True)
    lines = defaultdict(list)
    monitoring.set_events(monitoring.COVERAGE_ID, 0)
    return records


class Run(NamedTuple):
    """The result of running tests with some mutants."""

    passed: int
    """The number of tests before the first that failed or hung."""
    executed: list[Mutant]
    """The mutants whose new code has run."""


def run_in_fork(tests: Sequence[pytest.Item], mutants: Sequence[Mutant], seconds: float) -> Run:
    """Run the tests in a fork, until one fails or hangs. `seconds` is their usual time."""
    codes = new_code(mutants)
    has_run = mmap.mmap(-1, len(mutants) + 1)  # shared with the fork; it can't be empty

    numbers = defaultdict(list)
    for number, mutant in enumerate(mutants):
        for line in mutant.lines():
            numbers[file_name(mutant.path), line].append(number)

    def note(file: str, line: int) -> None:
        for number in numbers[file, line]:
            has_run[number] = True

    ours, theirs = os.pipe()
    if not (child := os.fork()):
        try:
            os.setsid()
            resource.setrlimit(resource.RLIMIT_DATA, (MEMORY_BYTES, MEMORY_BYTES))
            signal.setitimer(signal.ITIMER_PROF, 0.5 + 3 * seconds)
            plant(codes, note)
            os.write(theirs, b".")
            for test, following in zip_longest(tests, tests[1:]):
                if not passes(test, following):
                    break
                os.write(theirs, b".")
        finally:
            os._exit(0)
    os.close(theirs)
    passed = -1
    try:
        # In steps, so that a pause of the whole run is not taken for a test that hangs.
        while any(select.select([ours], [], [], 1)[0] for _ in range(HANG_S)) and os.read(ours, 1):
            passed += 1
    finally:
        os.killpg(child, signal.SIGKILL)
        os.waitpid(child, 0)
        os.close(ours)
    assert passed >= 0, f"can't plant {list(map(str, mutants))}"

    with has_run:
        return Run(passed, [mutant for number, mutant in enumerate(mutants) if has_run[number]])


class Trials:
    """Tries mutants with the tests that reach them."""

    def __init__(
        self, session: pytest.Session, records: dict[str, Any], results: dict[str, str]
    ) -> None:
        self._results = results
        self._untried: dict[Mutant, set[str]] = {}
        self._executed: set[Mutant] = set()
        self._seconds = session.config.option.seconds
        self._tests = {test.nodeid: test for test in session.items if test.nodeid in records}
        self._cost_s = {name: records[name][0] + 0.002 for name in self._tests}
        self._reaching: dict[tuple[str, int], list[str]] = defaultdict(list)
        for name in self._tests:
            for path, lines in records[name][1].items():
                for line in lines:
                    self._reaching[path, line].append(name)
        self._killers: dict[str, set[str]] = defaultdict(set)
        self._passes_alone = cache(lambda name: self._run([name], []))

    def _run(self, names: Sequence[str], mutants: Sequence[Mutant]) -> int:
        seconds = sum(self._cost_s[name] for name in names)
        run = run_in_fork([self._tests[name] for name in names], mutants, seconds)
        self._executed.update(run.executed)
        return run.passed

    def _in_order(self, mutant: Mutant, names: set[str]) -> list[str]:
        """Cheap tests first, and those that are about the mutant's file."""
        path = Path(mutant.path)
        ranks = {}
        spent = Counter[str]()
        for name in sorted(names, key=self._cost_s.__getitem__):
            file = name.partition("::")[0]
            spent[file] += self._cost_s[name]
            nearness = 0
            folder = Path(*Path(file).parts[1:-1])
            if path.is_relative_to("raftudp" / folder) or path.is_relative_to(folder):
                nearness += 1
            if path.stem in file:
                nearness += 2
            if name in self._killers[mutant.path]:
                nearness += 2
            ranks[name] = spent[file] / 5**nearness
        return sorted(ranks, key=ranks.__getitem__)

    def _first(self, names: Sequence[str], seconds: float) -> Sequence[str]:
        return names[: 1 + bisect_left(list(accumulate(map(self._cost_s.get, names))), seconds)]

    def _decide(self, mutant: Mutant, verdict: str) -> None:
        del self._untried[mutant]
        self._results[str(mutant)] = verdict
        print(f"{verdict}: {mutant}", flush=True)

    def try_alone(self, mutant: Mutant) -> None:
        reaching = {name for line in mutant.lines() for name in self._reaching[mutant.path, line]}
        self._untried[mutant] = reaching
        if not new_code([mutant]):
            self._decide(mutant, NOT_PLANTED)
            return
        if not reaching:
            self._decide(mutant, self._results.get(str(mutant), "unreached"))
            return
        self._results[str(mutant)] = "undecided"
        names = self._first(self._in_order(mutant, reaching), self._seconds)
        count = self._run(names, [mutant])
        reaching.difference_update(names[: count + 1])
        if count < len(names) and self._passes_alone(names[count]):
            self._killers[mutant.path].add(names[count])
            self._decide(mutant, "killed")

    def try_together(self) -> None:
        """Give a verdict to each mutant that `try_alone` has left."""
        while waiting := sorted(set().union(*self._untried.values()), key=self._cost_s.get):
            names = self._first(waiting, 1)
            mutants = [one for one, left in self._untried.items() if not left.isdisjoint(names)]
            count = self._run(names, mutants)
            if count < len(names) and not self._find_cause(names[count], mutants):
                count += 1
            for left in self._untried.values():
                left.difference_update(names[:count])
        for mutant in list(self._untried):
            # The tests may have run no new code, for example because a cache had the result.
            self._decide(mutant, "survived" if mutant in self._executed else NOT_PLANTED)

    def _find_cause(self, name: str, mutants: Sequence[Mutant]) -> bool:
        """Search for the mutant that fails this test. Returns whether there is one."""
        suspects = [one for one in mutants if name in self._untried[one]]
        ends = range(1, len(suspects) + 1)
        place = bisect_left(ends, True, key=lambda end: not self._run([name], suspects[:end]))
        if place == len(suspects) or not self._passes_alone(name):
            return False
        needs_others = place and self._run([name], [suspects[place]])
        self._decide(suspects[place], "undecided" if needs_others else "killed")
        return True


def pytest_runtestloop(session: pytest.Session) -> bool:
    options = session.config.option
    saved = session.config.cache
    options.tbstyle = "native"  # the cheapest
    changed = wanted_lines(options.since, options.mutate)

    # Only the wanted lines are recorded, so a run for other lines can't use the records.
    wanted = json.dumps({path: sorted(lines) for path, lines in changed.items()})
    records_key = f"mutation/lines-{crc32(wanted.encode())}"
    records = json.loads(saved.get(records_key, "{}"))
    results = saved.get("mutation/results", {})
    records |= record([test for test in session.items if test.nodeid not in records], changed)
    saved.set(records_key, json.dumps(records))  # without indentation

    mutants = [mutant for path in changed for mutant in mutants_of(path, changed[path])]
    random.Random(0).shuffle(mutants)
    sample = mutants[: options.sample]
    trials = Trials(session, records, results)
    try:
        for mutant in sample:
            if results.get(str(mutant)) != "killed":
                trials.try_alone(mutant)
        trials.try_together()
    finally:
        saved.set("mutation/results", results)
        counts = Counter(results.get(str(mutant), "not tried") for mutant in sample)
        print(f"{len(sample)} of {len(mutants)} mutants: {dict(counts)}")
    return True
