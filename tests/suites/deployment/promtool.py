"""The alerts of the chart, and a way to test them with `promtool`."""

import shutil
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.suites.deployment.manifests import DEPLOY, run

MONITORING = DEPLOY / "chart" / "monitoring"
(GROUP,) = yaml.safe_load((MONITORING / "alerts.yaml").read_text())["groups"]
needs_promtool = pytest.mark.skipif(
    not shutil.which("promtool"), reason="promtool is not installed"
)


def check_with_promtool(
    directory: Path, rules: object, cases: list[dict[str, Any]], interval: str = "1m"
) -> None:
    (directory / "rules.yaml").write_text(yaml.safe_dump(rules))
    tests = {"rule_files": ["rules.yaml"], "evaluation_interval": interval, "tests": cases}
    (directory / "tests.yaml").write_text(yaml.safe_dump(tests))
    done = run("promtool", "test", "rules", str(directory / "tests.yaml"))
    assert done.returncode == 0, done.stdout + done.stderr
