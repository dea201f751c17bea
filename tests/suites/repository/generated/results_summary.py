"""Which system is better in each benchmark, in the manual's comparison."""

from tests.suites.performance import figures
from tests.suites.performance.report import summary_text
from tests.suites.repository.generated import ROOT

PAGE = ROOT / "raftudp/docs/explanations/comparison.md"


def parts() -> dict[str, str]:
    return {"speed": summary_text(figures.read())}
