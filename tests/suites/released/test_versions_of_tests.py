"""An old release runs a file of tests unless a later one has the same cases."""

from __future__ import annotations

import pytest

from tests.suites.released.versions_of_tests import newest_versions

TEST = "tests/suites/test_a.py"
OLD = {
    TEST: """
from tests.shell.fakes import run
from tests.suites import table
from tests.suites.programs import PROGRAM
""",
    "tests/shell/fakes.py": "",
    "tests/suites/conftest.py": "",
    "tests/suites/table.py": "MACHINE = 'tests.suites.bank:Bank'",
    "tests/suites/bank.py": "",
    "tests/suites/programs.py": "PROGRAM = block('reference/locks.md'), glob('tutorials/**/*.md')",
    "tests/suites/unused.py": "",
    "raftudp/docs/reference/locks.md": "",
    "raftudp/docs/reference/watches.md": "",
    "raftudp/docs/tutorials/shell.md": "",
}
WITHOUT_EFFECT = {
    "tests/shell/fakes.py",
    "tests/suites/unused.py",
    "raftudp/docs/reference/watches.md",
}


@pytest.mark.parametrize("changed", OLD)
def test_a_change_of_the_cases_makes_a_version(changed: str) -> None:
    new = {**OLD, changed: f"{OLD[changed]}\n# changed"}
    files = newest_versions({"old": OLD, "new": new}, ["tests/suites/test_*.py"])
    assert files == {"old": [] if changed in WITHOUT_EFFECT else [TEST], "new": [TEST]}


@pytest.mark.parametrize(("options", "expected"), [("params=TABLE", [TEST]), ("", [])])
def test_the_module_of_a_fixture_counts_if_it_can_have_parameters(
    options: str, expected: list[str]
) -> None:
    conftest = f"from tests.suites.unused import TABLE\nfixture({options})"
    old = {**OLD, "tests/suites/conftest.py": conftest}
    new = {**old, "tests/suites/unused.py": "TABLE = [1]"}
    assert newest_versions({"old": old, "new": new}, [TEST])["old"] == expected


def test_a_deleted_file_runs_with_its_last_release() -> None:
    files = newest_versions({"first": OLD, "second": OLD, "third": {}}, [TEST])
    assert files == {"first": [], "second": [TEST], "third": []}
