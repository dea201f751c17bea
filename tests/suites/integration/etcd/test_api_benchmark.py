"""The comparison of the two servers with etcd, at a small scale."""

from __future__ import annotations

import os
import subprocess
import sys

from tests.suites.integration.etcd.servers import program
from tests.suites.integration.replicas import ROOT
from tests.suites.performance.ethernet import HOST_VARIABLE


def test_the_selected_rows_are_measured() -> None:
    """The loads that need no generator run on both sides. Each gets a row with its goal."""
    program("etcd")
    command = [
        sys.executable,
        "-m",
        "tests.suites.performance.etcd_api",
        "http-get",
        "watches-event",
    ]
    command += ["kubernetes", "--rounds=1", "--seconds=0.3"]
    settings = {**os.environ, HOST_VARIABLE: "127.0.0.1"}
    done = subprocess.run(
        command, cwd=ROOT, env=settings, capture_output=True, text=True, check=False
    )
    rows = [line for line in done.stdout.splitlines() if ", met " in line or ", missed " in line]
    assert [row.split("|")[1].strip() for row in rows] == [
        "64 writers of Kubernetes' updates *",
        "HTTP gateway, 32 readers of one key *",
        "one put of 100 kB to 1,000 watchers *",
    ], done.stderr
