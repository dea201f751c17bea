"""A plugin for pytest that lists the mutants that no test notices. See tests/README.md.

Each test runs once, to record its lines. Then each mutant gets a fork of this process, and the
nearest tests that reach it. Those that are left are planted together for all other tests. They can
hide each other there, but a mutant counts as killed only if it fails a test by itself.
"""

from __future__ import annotations

import json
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
from types import CodeType
from typing import Any

import pytest
from _pytest.runner import runtestprotocol

from tests.suites.mutation.mutants import Mutant, changed_lines, mutants_of, new_code

HANG_S = 12
MEMORY_BYTES = 4 << 30


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--since", default="main", help="mutate the lines changed after this commit")
    parser.addoption("--mutate", nargs="+", default=[""], help="beginnings of paths in raftudp/")
    parser.addoption("--sample", type=int, help="try only so many mutants")
    parser.addoption("--seconds", type=float, default=0.1, help="of tests for a single mutant")


def passes(test: pytest.Item, following: pytest.Item | None) -> bool:
    return not any(one.failed for one in runtestprotocol(test, log=False, nextitem=following))


def record(tests: Sequence[pytest.Item], changed: dict[str, set[int]]) -> dict[str, Any]:
    """The processor time of each test that passes, and its lines in changed files."""
    paths = {str(Path(path).resolve()): path for path in changed}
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


def count_passing(tests: Sequence[pytest.Item], mutants: Sequence[Mutant], seconds: float) -> int:
    """Run the tests in a fork, until one fails or hangs. `seconds` is their usual time."""
    codes = new_code(mutants)
    ours, theirs = os.pipe()
    if not (child := os.fork()):
        try:
            os.setsid()
            resource.setrlimit(resource.RLIMIT_DATA, (MEMORY_BYTES, MEMORY_BYTES))
            signal.setitimer(signal.ITIMER_PROF, 0.5 + 3 * seconds)
            for function, code in codes.items():
                function.__code__ = code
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
    return passed


class Trials:
    """Tries mutants with the tests that reach them."""

    def __init__(
        self, session: pytest.Session, records: dict[str, Any], results: dict[str, str]
    ) -> None:
        self._results = results
        self._untried: dict[Mutant, set[str]] = {}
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
        return count_passing([self._tests[name] for name in names], mutants, seconds)

    def _in_order(self, mutant: Mutant, names: set[str]) -> list[str]:
        """Cheap tests first, and those that are about the mutant's file."""
        path = Path(mutant.path)
        ranks = {}
        spent = Counter[str]()
        for name in sorted(names, key=self._cost_s.__getitem__):
            file = name.partition("::")[0]
            spent[file] += self._cost_s[name]
            nearness = 0
            if path.is_relative_to(Path("raftudp", *Path(file).parts[1:-1])):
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
            self._decide(mutant, "survived")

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
    changed = changed_lines(options.since)
    records = json.loads(saved.get("mutation/lines", "{}"))
    results = saved.get("mutation/results", {})
    records |= record([test for test in session.items if test.nodeid not in records], changed)
    saved.set("mutation/lines", json.dumps(records))  # without indentation
    wanted = tuple(f"raftudp/{beginning}" for beginning in options.mutate)
    paths = [path for path in changed if path.startswith(wanted)]
    mutants = [mutant for path in paths for mutant in mutants_of(path, changed[path])]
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
