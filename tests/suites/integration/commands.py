"""Runs the commands on a cluster of `replicas`, as users do."""

from __future__ import annotations

import subprocess
import sys

import pexpect

from tests.suites.integration.replicas import ROOT, TIMEOUT_S, RealCluster, clean_environment

COMMAND_TIMEOUT_S = 2 * TIMEOUT_S


def places(cluster: RealCluster) -> list[str]:
    """The options that `raftudp init` and `raftudp recover` have in common."""
    files = ["--marker", str(cluster.marker_file), "--key-file", str(cluster.key_file)]
    return ["--servers", cluster.servers, *files]


def raftudp(cluster: RealCluster, command: str, *words: str) -> subprocess.CompletedProcess[str]:
    """Run `raftudp COMMAND` without a terminal."""
    return _run("raftudp", command, *places(cluster), *words)


def shell(cluster: RealCluster, *commands: str) -> subprocess.CompletedProcess[str]:
    """Run `raftudp-shell -c COMMAND`."""
    options = [word for command in commands for word in ("-c", command)]
    servers = ",".join(cluster.addresses.values())
    return _run(
        "raftudp_shell", "--servers", servers, "--key-file", str(cluster.key_file), *options
    )


def at_a_terminal(cluster: RealCluster, command: str, *words: str) -> pexpect.spawn[str]:
    """Run `raftudp COMMAND` at a terminal."""
    return pexpect.spawn(
        sys.executable,
        ["-m", "raftudp", command, *places(cluster), *words],
        cwd=ROOT,
        env=_environment(),
        dimensions=(24, 200),
        encoding="utf-8",
        timeout=COMMAND_TIMEOUT_S,
    )


def _run(module: str, *words: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [sys.executable, "-m", module, *words],
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        cwd=ROOT,
        env=_environment(),
        timeout=COMMAND_TIMEOUT_S,
        check=False,
    )


def _environment() -> dict[str, str]:
    return {**clean_environment(), "COLUMNS": "400"}
