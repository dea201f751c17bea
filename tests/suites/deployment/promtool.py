"""The alerts of the chart, and a way to test them with `promtool`."""

import json
import shutil
from pathlib import Path
from typing import Any

import pytest

from tests.suites.deployment.manifests import DEPLOY, objects, run

MONITORING = DEPLOY / "chart" / "monitoring"
(GROUP,) = objects((MONITORING / "alerts.yaml").read_text())[0]["groups"]
needs_promtool = pytest.mark.skipif(
    not shutil.which("promtool"), reason="promtool is not installed"
)


def side_by_side(cases: list[dict[str, Any]]) -> list[dict[str, Any]]:
    """Join cases that have the same interval, and each a `job` of its own.

    promtool evaluates all rules at each step of each case. Further series cost almost nothing.
    """
    series = [one for case in cases for one in case["input_series"]]
    tests = [one for case in cases for one in case["promql_expr_test"]]
    return [{"interval": cases[0]["interval"], "input_series": series, "promql_expr_test": tests}]


def check_with_promtool(
    directory: Path, rules: object, cases: list[dict[str, Any]], interval: str = "1m"
) -> None:
    (directory / "rules.yaml").write_text(json.dumps(rules))
    tests = {"rule_files": ["rules.yaml"], "evaluation_interval": interval, "tests": cases}
    (directory / "tests.yaml").write_text(json.dumps(tests))
    done = run("promtool", "test", "rules", str(directory / "tests.yaml"))
    assert done.returncode == 0, done.stdout + done.stderr
