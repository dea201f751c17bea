"""Starts a restore whose output nobody reads."""

import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager

from tests.suites.integration.commands import places
from tests.suites.integration.replicas import (
    ROOT,
    RealCluster,
    clean_environment,
    id_of,
    wait_until,
)

SOONER = """
import runpy
from raftudp.operations.administration import restore_lock
restore_lock.STALL_S = 1.0
runpy.run_module("raftudp", run_name="__main__")
"""
"""`raftudp`, which notices sooner that it is blocked."""
LARGE = bytes(2**20)
"""More than a pipe holds."""


@contextmanager
def started(cluster: RealCluster, *words: str) -> Iterator[subprocess.Popen[bytes]]:
    """A confirmed restore. Nobody reads its output."""
    command = [sys.executable, "-c", SOONER, "restore", *places(cluster), f"--yes={id_of(cluster)}"]
    pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    with subprocess.Popen([*command, *words], cwd=ROOT, env=clean_environment(), **pipes) as one:
        try:
            yield one
        finally:
            one.kill()


@contextmanager
def blocked(cluster: RealCluster, *words: str) -> Iterator[subprocess.Popen[bytes]]:
    """A restore that has begun, and can't write the present data. The cluster reports it."""
    with started(cluster, *words, "--save-current=-") as process, cluster.client() as client:
        assert process.stdout.peek(1), process.stderr.read()
        wait_until(lambda: client.explain().cause == "restore-interrupted")
        yield process
