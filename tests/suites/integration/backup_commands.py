"""Runs `backup`, `restore` and related commands on a real cluster."""

import json
import subprocess
from typing import Any

from click.testing import CliRunner, Result

from raftudp import LocalCluster
from raftudp.cli.backup import backup_command
from tests.suites.integration.commands import call
from tests.suites.integration.replicas import RealCluster

INTERRUPTED = """
import os, runpy, sys
from raftudp.client.restore_requests import RestoreRequests

process, number = int(sys.argv.pop(1)), int(sys.argv.pop(1))

def send_blocks(*arguments, send_blocks=RestoreRequests.send_blocks, **options):
    for block, result in send_blocks(*arguments, **options):
        if block.number == 1:
            os.kill(process or os.getpid(), number)
        yield block, result

RestoreRequests.send_blocks = send_blocks
runpy.run_module("raftudp", run_name="__main__")
"""
"""`raftudp`, which sends a signal after two blocks. Arguments: process (0: itself) and signal."""


def answer(done: subprocess.CompletedProcess[str]) -> dict[str, Any]:
    assert "Traceback" not in done.stderr
    (line,) = done.stdout.splitlines()
    return json.loads(line)


def on(cluster: RealCluster, *words: str) -> subprocess.CompletedProcess[str]:
    """Run a command on this cluster."""
    cluster.wait_until_started()
    return call(*words, "--json", "--servers", cluster.servers, "--key-file", cluster.key_file)


def backup(*words: object) -> Result:
    return CliRunner().invoke(backup_command, list(map(str, words)), catch_exceptions=False)


def where(cluster: LocalCluster) -> list[str]:
    servers = ",".join(map("=".join, cluster.addresses.items()))
    return [f"--servers={servers}", f"--key-file={cluster.key_file}"]
