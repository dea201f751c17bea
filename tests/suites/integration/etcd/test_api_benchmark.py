"""The comparison of the two servers with etcd, at a small scale."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

from tests.suites.integration.etcd.servers import program
from tests.suites.integration.replicas import ROOT
from tests.suites.performance.ethernet import HOST_VARIABLE
from tests.suites.performance.report import data


def test_the_selected_loads_are_measured(tmp_path: Path) -> None:
    """Loads that need no generator run on both sides, and are saved."""
    program("etcd")
    loads, file = ["api-update", "api-watch-event", "http-read"], tmp_path / "results"
    command = [sys.executable, "-m", "tests.suites.performance.compare", *loads]
    command += ["--rounds=1", "--seconds=0.3", f"--output={file}"]
    settings = {**os.environ, HOST_VARIABLE: "127.0.0.1"}
    done = subprocess.run(
        command, cwd=ROOT, env=settings, capture_output=True, text=True, check=False
    )
    results = data.read(file)
    assert list(results) == loads, done.stderr
    for one in results.values():
        assert min(*one.ours["rate_per_s"], *one.theirs["rate_per_s"]) > 0
