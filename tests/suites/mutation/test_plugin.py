"""The tool for mutants gives the right verdicts in a small project of known faults."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[3]
FILES = {
    "raftudp/__init__.py": "",
    "raftudp/parts.py": """
from functools import cache

class Counter:
    def next(self, number: int) -> int:
        return number + 1  # killed

def recorder(seen):
    def record(items):
        for item in (  # killed
            items
        ):
            seen.append(item)  # killed
    return record

SEEN = []
record = recorder(SEEN)

def unchecked(number):
    def inner():
        return number + 1  # survived
    return inner()

def is_small(number):
    return -9 < 0 < number < 9  # survived

def unused(number):
    return number + 1  # unreached

@cache
def cached(number):
    return number + 1  # not planted

if not SEEN:
    def deleted(number):
        return number + 1  # not planted

del deleted
""",
    "shell/raftudp_shell/__init__.py": """
def is_empty(text):
    return text == ""  # killed
""",
    "test_parts.py": """
import gc
from raftudp import parts
from raftudp_shell import is_empty

gc.freeze()

def test_all():
    parts.SEEN.clear()
    parts.record([1])
    parts.unchecked(1)
    parts.is_small(1)
    assert parts.SEEN == [1]
    assert parts.Counter().next(1) == parts.cached(1) == 2
    assert is_empty("")

def test_survivors():
    parts.unchecked(1)
    parts.is_small(1)
""",
}
"""A comment has the expected result for the mutant in its line."""


@pytest.mark.release
def test_each_mutant_gets_its_result(tmp_path: Path) -> None:
    pytest.importorskip("cosmic_ray")
    expected = set()
    for name, text in FILES.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
        for number, line in enumerate(text.splitlines(), 1):
            if result := line.partition("  # ")[2]:
                expected.add(f"{result}: {name}:{number}")

    folders = (tmp_path, tmp_path / "shell", ROOT)
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join(map(str, folders))}
    command = [sys.executable, "-m", "pytest", "-p", "tests.suites.mutation.plugin"]
    command += ["test_parts.py", "--mutate", "parts", "shell"]
    command += ["--seconds", "0"]  # each mutant gets one test alone, and the other with the rest
    output = subprocess.check_output(command, cwd=tmp_path, env=environment, text=True)

    assert set(re.findall(r"(?m)^[a-z ]+: \S+\.py:\d+", output)) == expected


@pytest.mark.release
def test_both_options_narrow_the_lines(monkeypatch: pytest.MonkeyPatch) -> None:
    pytest.importorskip("cosmic_ray")
    from tests.suites.mutation import plugin

    changed = {"raftudp/limits.py": {7}, "raftudp/errors.py": {8}}
    monkeypatch.setattr(plugin, "changed_lines", lambda _: changed)
    monkeypatch.chdir(ROOT)

    assert plugin.wanted_lines("main", ["limits"]) == {"raftudp/limits.py": {7}}
    assert plugin.wanted_lines(None, None) == changed
