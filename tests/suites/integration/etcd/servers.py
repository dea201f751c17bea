"""Processes for the tests of etcd's API: `raftudp etcd`, a real etcd, and other programs."""

import json
import os
import shutil
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest

from raftudp import LocalCluster
from raftudp.gateways.shared.access.token_file import create_token_file, read_token_file
from tests.suites.fork_server import LAUNCHER, StartedProcess
from tests.suites.integration.http_gateway.callers import TIMEOUT_S, cluster_options, until
from tests.suites.integration.replicas import clean_environment, free_ports

OPEN = ("--anonymous-token", "administrator")


def program(name: str) -> str:
    """The path of a program. Without it, the test is skipped."""
    return shutil.which(name) or pytest.skip(f"{name} is not installed: see tests/README.md")


def tcp_ports(count: int) -> list[int]:
    return free_ports(count, socket.SOCK_STREAM)


def accepts(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@contextmanager
def running(
    command: Sequence[object], log_file: Path, environment: Mapping[str, str] | None = None
) -> Iterator[StartedProcess]:
    """Run a program during a block. If the block fails, pytest shows the end of its output."""
    variables = {**clean_environment(), **(environment or {})}
    with (
        log_file.open("ab") as log,
        LAUNCHER.start(list(map(str, command)), log, variables, log_file.parent) as process,
    ):
        try:
            yield process
        except BaseException:
            print(f"{log_file}:\n{log_file.read_text(errors='replace')[-4_000:]}")
            raise
        finally:
            process.terminate()
            with suppress(subprocess.TimeoutExpired):
                process.wait(TIMEOUT_S)
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)


def administrator_token(cluster: LocalCluster) -> str:
    create_token_file(cluster.directory / "token")
    return read_token_file(cluster.directory / "token")[0]


def log_of(cluster: LocalCluster, port: int) -> list[dict[str, object]]:
    text = (cluster.directory / f"etcd-{port}.jsonl").read_text()
    return [json.loads(line) for line in text.splitlines()]


@contextmanager
def server_process(
    cluster: LocalCluster, port: int, *options: object, errors: Sequence[str] = ()
) -> Iterator[StartedProcess]:
    """`raftudp etcd`. It must log no other `errors` than these events."""
    administrator_token(cluster)
    command = [sys.executable, "-m", "raftudp", "etcd", "--listen", f"127.0.0.1:{port}"]
    command += [*cluster_options(cluster), "--token-file", str(cluster.directory / "token")]
    with running([*command, *options], cluster.directory / f"etcd-{port}.jsonl") as process:
        until(lambda: process.poll() is not None or accepts(port))
        assert process.poll() is None
        yield process
    assert process.returncode in (0, -signal.SIGKILL)
    logged = [line for line in log_of(cluster, port) if line["level"] == "error"]
    assert [line["event"] for line in logged] == list(errors), logged


@contextmanager
def server(cluster: LocalCluster, *options: object, errors: Sequence[str] = ()) -> Iterator[int]:
    """The same on a free port, which the block gets."""
    (port,) = tcp_ports(1)
    with server_process(cluster, port, *options, errors=errors):
        yield port


@contextmanager
def real_etcd(directory: Path) -> Iterator[int]:
    """One member of etcd."""
    port, peer_port = tcp_ports(2)
    url = f"http://127.0.0.1:{port}"
    peer_url = f"http://127.0.0.1:{peer_port}"
    command = [program("etcd"), "--data-dir", directory / "etcd", "--unsafe-no-fsync"]
    command += ["--listen-client-urls", url, "--advertise-client-urls", url]
    command += ["--listen-peer-urls", peer_url, "--initial-advertise-peer-urls", peer_url]
    with running([*command, "--initial-cluster", f"default={peer_url}"], directory / "etcd.log"):
        until(lambda: etcdctl(port, "endpoint", "health", check=False).returncode == 0)
        yield port


def etcdctl_command(ports: int | Sequence[int], *words: object) -> list[str]:
    ports = [ports] if isinstance(ports, int) else ports
    endpoints = ",".join(f"127.0.0.1:{port}" for port in ports)
    timeouts = [f"--dial-timeout={TIMEOUT_S}s", f"--command-timeout={TIMEOUT_S}s"]
    return [program("etcdctl"), f"--endpoints={endpoints}", *timeouts, *map(str, words)]


def etcdctl(
    port: int, *words: object, text: str = "", check: bool = True
) -> subprocess.CompletedProcess[str]:
    """Run etcdctl to its end, with `text` as its input."""
    command = etcdctl_command(port, *words)
    done = subprocess.run(command, input=text, capture_output=True, text=True, check=False)
    assert not (check and done.returncode), done.stderr
    return done
