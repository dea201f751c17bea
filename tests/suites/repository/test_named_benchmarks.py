"""Each benchmark that a page names has a short run in `tox -e release-integration`."""

from __future__ import annotations

import re

import pytest

from tests.suites.performance.brief_runs import BRIEF_RUNS
from tests.suites.repository.test_references import text_files

WITHOUT_FIGURES = ("integration.prompt_picture", "released.", "repository.generated")
WORDS = r"((?: [a-z][\w-]*)*)"


def untested(page: str) -> list[str]:
    """The modules without a run, and the loads without one."""
    page = page.replace("tox -e benchmarks --", "python -m tests.suites.performance.compare")
    runs, missing = [command.split() for command in BRIEF_RUNS], []
    for module, loads in re.findall(rf"python3?\s+-m\s+tests\.suites\.([\w.]+){WORDS}", page):
        if module.startswith(WITHOUT_FIGURES):
            continue
        words = [word for run in runs if run[0] == module for word in run]
        missing += [
            f"{module} {load}".strip()
            for load in loads.split() or [""]
            if not any(word.startswith(load) for word in words)
        ]
    return missing


def test_the_commands_of_all_pages_have_a_run() -> None:
    pages = [path.read_text("utf-8") for path in text_files() if path.suffix == ".md"]
    assert not untested("\n".join(pages)), "add them to tests/suites/performance/brief_runs.py"


@pytest.mark.parametrize("page", ["`python -m tests.suites.new`", "tox -e benchmarks -- http new"])
def test_a_command_without_a_run_is_found(page: str) -> None:
    assert len(untested(page)) == 1
