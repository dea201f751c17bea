"""`raftudp lease run`: the script of the manual loses its key however it ends."""

import json
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest

from raftudp import Client
from tests.suites.integration.captured_shell import Shell
from tests.suites.integration.replicas import TIMEOUT_S, RealCluster, clean_environment, wait_until
from tests.suites.integration.up_process import replicas_of, wait_until_gone
from tests.suites.manual import block
from tests.suites.terminal_process import TerminalProcess

pytestmark = [pytest.mark.timeout(120), pytest.mark.usefixtures("high_revisions")]
SCRIPT = block("guides/use/shell.md", "raftudp lease run").text
SHELLS = ("dash", "bash")
WORKER = """#!/bin/sh
trap 'echo terminated; exit 143' TERM
sleep 600 &
echo "runs $$ $!."
read status
exit $status
"""
"""Its background process ignores Ctrl-C."""
PATH = f"{Path(sys.executable).parent}:{os.environ['PATH']}"


@pytest.fixture
def client(emptied_client: Client) -> Client:
    return emptied_client


@contextmanager
def started(
    cluster: RealCluster, name: str, ttl: int
) -> Iterator[tuple[TerminalProcess, list[int]]]:
    """The script at a terminal, with the shell's name in its key, and the worker's processes."""
    Path("worker").write_text(WORKER)
    Path("worker").chmod(0o700)
    text = SCRIPT.replace("--ttl 10", f"--ttl {ttl}").replace("workers/7", f"workers/{name}")
    Path(name).write_text(text.replace(" sh ", f" {name} "))
    settings = {"RAFTUDP_SERVERS": cluster.servers, "RAFTUDP_KEY_FILE": str(cluster.key_file)}
    with TerminalProcess(
        name,
        [f"./{name}"],
        env={**clean_environment(), **settings, "PATH": PATH},
        timeout=TIMEOUT_S,
        preexec_fn=handle_signals,
    ) as script:
        try:
            script.expect(r"runs (\d+) (\d+)\.")
            yield script, list(map(int, script.match.groups()))
        finally:
            with suppress(ProcessLookupError):
                os.killpg(script.pid, signal.SIGKILL)


def handle_signals() -> None:
    """Tests that run in the background, or under `nohup`, ignore these."""
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    signal.signal(signal.SIGHUP, signal.SIG_DFL)


@pytest.mark.parametrize("name", SHELLS)
@pytest.mark.parametrize(
    ("how", "status"),
    {"exit": 7, "Ctrl-C": 130, "TERM": 143, "HUP": 129, "supervisor": 137, "worker": 137}.items(),
)
def test_the_key_ends_with_the_script(
    real: RealCluster, client: Client, name: str, how: str, status: int
) -> None:
    """At once: the lease is too long to expire."""
    with started(real, name, 600) as (script, (worker, _)):
        assert client.get(f"workers/{name}")
        if how == "exit":
            script.sendline("7")
        elif how == "Ctrl-C":
            script.sendintr()
        elif how in ("TERM", "HUP"):
            script.kill(signal.Signals[f"SIG{how}"])
        else:
            os.kill(worker if how == "worker" else replicas_of(script.pid)[0], signal.SIGKILL)
        assert script.wait() == status
        assert not client.list() and not client.leases() and not wait_until_gone([worker])


def test_a_killed_script_and_a_lost_lease(real: RealCluster, client: Client) -> None:
    """All processes end, and so do the keys. The cases share their waiting time."""
    with started(real, "dash", 6) as (revoked, processes):
        client.revoke_lease(client.get("workers/dash").lease)
        with started(real, "bash", 6) as bash, started(real, "dash", 6) as dash:
            for script, others in (bash, dash):
                script.kill(signal.SIGKILL)
                processes.extend(others)
            wait_until(lambda: not client.list())
            assert not wait_until_gone(processes)
        revoked.expect("terminated.*it was revoked")
        assert revoked.wait() == 125


def run(*words: str) -> subprocess.CompletedProcess[str]:
    environment = {**clean_environment(), "PATH": PATH}
    command = [sys.executable, "-m", "raftudp", *words]
    return subprocess.run(command, env=environment, capture_output=True, text=True, check=False)


def test_the_command_gets_the_cluster_and_its_own_options(real: RealCluster) -> None:
    """Options of `raftudp` can be before and after `lease run`, but not after the command."""
    done = run(
        *("--servers", real.servers, "lease", "run", "--key-file", str(real.key_file)),
        *("sh", "-c", 'raftudp lease show "$RAFTUDP_LEASE"; echo "$0"', "--timeout"),
    )
    assert (done.returncode, done.stderr) == (0, "")
    assert done.stdout.endswith("has no keys\n--timeout\n")


@pytest.mark.parametrize(
    ("words", "status", "text"),
    [("--ttl 1.5 true", 2, "whole number"), ("./missing", 127, "lease run: can't run")],
)
def test_wrong_usage(real: RealCluster, words: str, status: int, text: str) -> None:
    """The error says why."""
    done = run("lease", "run", "--servers", real.servers, *words.split())
    assert done.returncode == status and text in done.stderr


def test_the_prompt_names_the_command_for_a_terminal(shell: Shell) -> None:
    """It runs no programs."""
    shell("lease run --ttl 5 -- ./worker --all", status=2)
    assert " lease run --ttl 5 -- ./worker --all" in shell.errors


@pytest.mark.parametrize(
    ("words", "marker"),
    [
        ("--json --marker file lease run", "{}/file"),
        ("lease run --json --marker configmap:a/b", "configmap:a/b"),
        ("lock --marker file name", ""),
    ],
)
def test_the_options_of_other_commands_work(real: RealCluster, words: str, marker: str) -> None:
    """A script can give the same ones to all. Standard output has only that of the command."""
    connection = ("--servers", real.servers, "--key-file", str(real.key_file))
    done = run(*words.split(), *connection, "--", "sh", "-c", 'printf %s "$RAFTUDP_MARKER"')
    assert (done.returncode, done.stderr, done.stdout) == (0, "", marker.format(Path.cwd()))


def test_a_failure_as_json(real: RealCluster) -> None:
    """Without the key, the cluster does not answer."""
    done = run("lease", "run", "--json", "--servers", real.servers, "--timeout", "0.1", "true")
    error = done.stderr.removeprefix("raftudp lease run: ").rstrip()
    assert done.returncode == 125
    assert json.loads(done.stdout) == {"operation": "lease run", "error": error}
