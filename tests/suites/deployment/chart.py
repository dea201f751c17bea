"""The objects of the chart, as Helm renders them."""

import json
import shutil
from functools import cache
from pathlib import Path
from typing import Any

from tests.suites.deployment.manifests import DEPLOY, objects, run

CHART = DEPLOY / "chart"
IN_MEMORY = "--set=persistence.enabled=false"
"""Sets the only value that the chart requires. A later `--set` replaces it."""
_run_once = cache(run)


def templated(
    *values: str, release: str = "a", chart: Path = CHART, version: str = "1.37"
) -> list[dict[str, Any]]:
    """The objects of a release, for this version of Kubernetes."""
    options = (f"--kube-version={version}", *(f"--set={each}" for each in values))
    helm = _run_once if chart == CHART else run
    done = helm("helm", "template", release, str(chart), IN_MEMORY, *options)
    assert done.returncode == 0, done.stderr
    return objects(done.stdout)


def by_name(among: list[dict[str, Any]]) -> dict[tuple[str, str], dict[str, Any]]:
    return {(one["kind"], one["metadata"]["name"]): one for one in among}


def parent_chart(directory: Path, chart: Path = CHART) -> Path:
    """A chart that has this one twice, as `orders` and `users`, both without volumes."""
    shutil.copytree(chart, directory / "charts" / "raftudp")
    both = [{"name": "raftudp", "version": "*", "alias": name} for name in ("orders", "users")]
    content = {"apiVersion": "v2", "name": "shop", "version": "1.0.0", "dependencies": both}
    (directory / "Chart.yaml").write_text(json.dumps(content))

    values = {one["alias"]: {"persistence": {"enabled": False}} for one in both}
    (directory / "values.yaml").write_text(json.dumps(values))
    return directory
