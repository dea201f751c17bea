"""The main results of the benchmarks, in the README."""

from tests.suites.performance import figures
from tests.suites.performance.report import headlines_text
from tests.suites.repository.generated import ROOT

PAGE = ROOT / "README.md"
LOADS = (
    "read-1",
    "write-1",
    "write-64",
    "write-1MB",
    "api-write-1",
    "failover",
    "loss-small",
    "restore",
)
"""The rows of the README. After a new measurement, keep as many losses as wins."""


def parts() -> dict[str, str]:
    return {"speed": headlines_text(figures.read(), LOADS)}
