"""With RAFTUDP_TEST_REQUIRE_INSTALLED=1, a missing program or module fails its tests.

Such a skip is recognised by its reason: "NAME is not installed", or that of `importorskip`. The
same holds for what whole suites need: network namespaces, the git history, and three nodes.
"""

import os
import re
from collections.abc import Generator

import pytest

VARIABLE = "RAFTUDP_TEST_REQUIRE_INSTALLED"
IS_REQUIRED = os.environ.get(VARIABLE) == "1"
MISSING = re.compile(
    "is not installed|could not import|no live lab|the whole history|fewer than three nodes"
    "|not a git checkout"
)
Report = pytest.TestReport | pytest.CollectReport


def checked(report: Report) -> Report:
    if IS_REQUIRED and report.skipped and isinstance(report.longrepr, tuple):
        _, _, reason = report.longrepr
        if MISSING.search(reason):
            report.outcome = "failed"
            report.longrepr = f"{reason.removeprefix('Skipped: ')} ({VARIABLE} is set)"
    return report


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport() -> Generator[None, Report, Report]:
    return checked((yield))


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_make_collect_report() -> Generator[None, Report, Report]:
    return checked((yield))
