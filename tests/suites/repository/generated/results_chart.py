"""The chart of the benchmarks' results."""

from tests.suites.performance.report import data
from tests.suites.performance.report.chart import chart_text
from tests.suites.repository.generated import ROOT

PAGE = ROOT / "tests/suites/performance/results.svg"


def page() -> str:
    return chart_text(data.read())
