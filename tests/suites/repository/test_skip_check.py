"""Under `.ci/run`, a missing program or module is a failure."""

import os
import sys
from pathlib import Path

import pytest

from tests.child_programs import run_program
from tests.skip_check import VARIABLE
from tests.suites.repository.files import ROOT

pytestmark = pytest.mark.release

TESTS = """
import pytest
@pytest.mark.skipif(True, reason="helm is not installed")
def test_mark(): pass
def test_call(): pytest.skip("etcd is not installed")
def test_machine(): pytest.skip("this machine has no IPv6")
"""


@pytest.mark.parametrize(
    ("value", "status", "summary"),
    [("", 0, "4 skipped"), ("1", 1, "1 failed, 1 skipped, 2 errors")],
)
def test_only_skips_for_missing_software_fail(
    tmp_path: Path, value: str, status: int, summary: str
) -> None:
    (tmp_path / "test_programs.py").write_text(TESTS)
    (tmp_path / "test_module.py").write_text("import pytest; pytest.importorskip('no_such_module')")
    options = ["-p", "tests.conftest", "--color=no", "--continue-on-collection-errors"]
    done = run_program(
        [sys.executable, "-m", "pytest", *options, f"--basetemp={tmp_path / 'inner'}"],
        cwd=tmp_path,
        env={**os.environ, VARIABLE: value, "PYTHONPATH": str(ROOT)},
    )
    assert done.returncode == status and summary in done.stdout, done.stdout
