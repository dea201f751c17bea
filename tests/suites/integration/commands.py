"""Runs the commands of `raftudp`, most of them on a cluster of `replicas`."""

import os
import subprocess
import sys

from click.testing import CliRunner

from raftudp.cli.dispatch import is_for_shell
from raftudp.cli.main import main
from raftudp_shell.program.program_arguments import separate
from tests.suites.integration.replicas import ROOT, TIMEOUT_S, RealCluster, clean_environment
from tests.suites.terminal_process import TerminalProcess

COMMAND_TIMEOUT_S = 2 * TIMEOUT_S


def call(*words: object) -> subprocess.CompletedProcess[str]:
    """Run `raftudp WORDS` in this process, without a terminal. A new Python takes half a second.

    Only the main thread may call this. Tests of signals, pipes and terminals need a process.
    """
    arguments = list(map(str, words))
    if is_for_shell(arguments[0]):
        arguments = ["shell", *separate(arguments).in_order()]
    environment = dict.fromkeys(os.environ) | _environment()  # None removes a variable
    result = CliRunner().invoke(
        main, arguments, env=environment, catch_exceptions=False, prog_name="raftudp"
    )
    return subprocess.CompletedProcess(arguments, result.exit_code, result.stdout, result.stderr)


def places(cluster: RealCluster) -> list[str]:
    """The options that `raftudp init` and `raftudp recover` have in common."""
    files = ["--marker", str(cluster.marker_file), "--key-file", str(cluster.key_file)]
    return ["--servers", cluster.servers, *files]


def raftudp(cluster: RealCluster, command: str, *words: str) -> subprocess.CompletedProcess[str]:
    """Run `raftudp COMMAND` without a terminal."""
    cluster.wait_until_started()
    return call(command, *places(cluster), *words)


def shell(cluster: RealCluster, *commands: str) -> subprocess.CompletedProcess[str]:
    """Run `raftudp shell -c COMMAND`."""
    options = [word for command in commands for word in ("-c", command)]
    servers = ",".join(cluster.addresses.values())
    cluster.wait_until_started()
    return call("shell", "--servers", servers, "--key-file", cluster.key_file, *options)


def at_a_terminal(cluster: RealCluster, command: str, *words: str) -> TerminalProcess:
    """Run `raftudp COMMAND` at a terminal."""
    return TerminalProcess(
        sys.executable,
        ["-m", "raftudp", command, *places(cluster), *words],
        cwd=ROOT,
        env=_environment(),
        dimensions=(24, 200),
        encoding="utf-8",
        timeout=COMMAND_TIMEOUT_S,
    )


def _environment() -> dict[str, str]:
    return {**clean_environment(), "COLUMNS": "400"}
