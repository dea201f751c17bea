"""The main results of the benchmarks, in the README."""

from tests.suites.performance.report import data
from tests.suites.performance.report.page import headlines_text
from tests.suites.repository.generated import ROOT

PAGE = ROOT / "README.md"
TITLES = (
    "writes from one client",
    "writes from 64 clients",
    "a lock, taken by one caller",
    "one writer through etcd's API",
    "pause after the leader dies",
    "slowest 2% of writes at 1% packet loss",
)
"""The rows of the README. After a new measurement, keep as many losses as wins."""


def parts() -> dict[str, str]:
    return {"speed": headlines_text(data.read(), TITLES)}
