"""The main results of the benchmarks, in the README."""

from __future__ import annotations

from tests.suites.performance.report import data
from tests.suites.performance.report.page import headlines_text
from tests.suites.repository.generated import ROOT

PAGE = ROOT / "README.md"


def parts() -> dict[str, str]:
    return {"speed": headlines_text(data.read())}
