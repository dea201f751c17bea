"""The commands that measure the published figures still run. Their figures mean nothing here."""

import re
import sys

import pytest

from tests.child_programs import run_program
from tests.suites.integration.etcd.servers import program
from tests.suites.integration.replicas import ROOT, clean_environment
from tests.suites.performance.brief_runs import BRIEF_RUNS
from tests.suites.performance.ethernet import HOST_VARIABLE

ATTEMPTS = 3
"""On a busy machine, a short round can end before its first answer. A broken command fails all."""


def prints_figures(command: str) -> bool:
    done = run_program(
        [sys.executable, "-m", *f"tests.suites.{command}".split()],
        cwd=ROOT,
        env={**clean_environment(), HOST_VARIABLE: "127.0.0.1"},
    )
    output = done.stdout + done.stderr
    print(output)
    if lack := re.search("this needs (Linux|.* two processors).*|these programs are not.*", output):
        pytest.skip(lack[0])
    if done.returncode or re.search("not measured|not confirmed|unfinished after", output):
        return False
    return re.search(BRIEF_RUNS[command], done.stdout) is not None


@pytest.mark.release
@pytest.mark.timeout(600)
@pytest.mark.parametrize("command", BRIEF_RUNS)
def test_it_prints_its_figures(command: str) -> None:
    if command.startswith("performance.compare"):
        program("etcd")
    elif command.startswith("model."):
        program("spin")
    assert any(prints_figures(command) for _ in range(ATTEMPTS))
