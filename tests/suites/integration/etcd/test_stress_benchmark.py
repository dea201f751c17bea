"""The benchmark of situations under stress, at a small scale."""

from __future__ import annotations

import os
import subprocess
import sys

from tests.suites.integration.replicas import ROOT
from tests.suites.performance.ethernet import HOST_VARIABLE


def test_resumed_watches_are_confirmed() -> None:
    """The benchmark's own gRPC client writes and watches, and each row is in the table."""
    command = [sys.executable, "-m", "tests.suites.performance.stress", "watches", "python-watches"]
    command += ["--system=raftudp", "--scale=0.02", "--limit=60"]
    settings = {**os.environ, HOST_VARIABLE: "127.0.0.1"}
    done = subprocess.run(
        command, cwd=ROOT, env=settings, capture_output=True, text=True, check=True
    )
    lines = [line for line in done.stdout.splitlines() if "| raftudp " in line]
    assert [line.split("|")[4].strip() for line in lines] == ["0 of 20", "0 of 10"], done.stderr
    assert "not " not in done.stderr
