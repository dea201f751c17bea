"""The results of the benchmarks."""

from tests.suites.performance import figures
from tests.suites.performance.report import page_text
from tests.suites.repository.generated import ROOT

PAGE = ROOT / "tests/suites/performance/RESULTS.md"


def page() -> str:
    return page_text(figures.read())
