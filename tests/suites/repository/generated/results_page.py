"""The results of the benchmarks."""

from tests.suites.performance.report import data
from tests.suites.performance.report.page import page_text
from tests.suites.repository.generated import ROOT

PAGE = ROOT / "tests/suites/performance/RESULTS.md"


def page() -> str:
    return page_text(data.read())
