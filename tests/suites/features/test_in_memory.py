"""A first cluster has replicas without a data directory only if its administrator says so."""

import json
import re
import shlex
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from raftudp import LocalCluster
from tests.suites.fork_server import LAUNCHER
from tests.suites.integration.commands import call, places, raftudp
from tests.suites.integration.replicas import (
    TIMEOUT_S,
    RealCluster,
    clean_environment,
    wait_until,
)


@pytest.fixture(scope="module")
def backup(tmp_path_factory: pytest.TempPathFactory) -> str:
    file = str(tmp_path_factory.mktemp("backups") / "monday")
    with LocalCluster(1) as cluster:
        cluster.client(timeout=TIMEOUT_S).put("colour", "red")
        where = ("--servers", cluster.addresses["ss-0"], "--key-file", cluster.key_file)
        assert call("backup", file, *where).returncode == 0

    return file


def started(cluster: RealCluster) -> Iterator[RealCluster]:
    try:
        cluster.start(*cluster.names)
        yield cluster
    finally:
        cluster.end()


@pytest.fixture
def empty(tmp_path: Path) -> Iterator[RealCluster]:
    """One empty replica without a data directory."""
    yield from started(RealCluster(tmp_path, 1))


@pytest.fixture
def mixed(tmp_path: Path) -> Iterator[RealCluster]:
    """Two empty replicas, of which ss-0 has a data directory."""
    yield from started(RealCluster(tmp_path, 2, disks={"ss-0": tmp_path / "data"}))


@pytest.fixture
def durable(tmp_path: Path) -> Iterator[RealCluster]:
    yield from started(RealCluster(tmp_path, 1, disks={"ss-0": tmp_path / "data"}))


def is_new(done: subprocess.CompletedProcess[str]) -> bool:
    assert done.returncode == 0, done.stderr
    return bool(json.loads(done.stdout)["is_new"])


def test_init_names_the_replicas_without_a_data_directory(mixed: RealCluster) -> None:
    refused = raftudp(mixed, "init")
    assert refused.returncode == 1
    assert "created: ss-1 has no data directory" in refused.stderr
    assert "add --in-memory" in refused.stderr
    assert not mixed.marker_file.exists()

    assert is_new(raftudp(mixed, "init", "--in-memory", "--json"))


def test_the_first_restore_needs_the_option(empty: RealCluster, backup: str) -> None:
    for options in ((), ("--dry-run",)):
        assert "add --in-memory" in raftudp(empty, "restore", backup, *options).stderr
    assert not empty.marker_file.exists()

    assert is_new(raftudp(empty, "restore", backup, "--in-memory", "--json"))
    assert not is_new(raftudp(empty, "restore", backup, "--json"))


def test_the_variable_replaces_the_option(empty: RealCluster) -> None:
    def init(value: str) -> subprocess.CompletedProcess[str]:
        environment = clean_environment() | {"RAFTUDP_IN_MEMORY": value}
        return LAUNCHER.run(["init", "--json", *places(empty)], "", environment, empty.directory)

    assert "add --in-memory" in init("false").stderr
    assert is_new(init("true"))


def test_an_existing_cluster_needs_no_option(empty: RealCluster) -> None:
    """Also if its marker file must be written again."""
    assert is_new(raftudp(empty, "init", "--in-memory", "--json"))
    assert not is_new(raftudp(empty, "init", "--json"))

    empty.marker_file.unlink()
    assert not is_new(raftudp(empty, "init", "--json"))


def test_a_total_loss_needs_no_option(empty: RealCluster, backup: str) -> None:
    """A restore needs none on new machines either, which have no marker file."""

    def lose_data() -> tuple[str, ...]:
        empty.kill("ss-0")
        lost = json.loads(empty.marker_file.read_text())["cluster_id"]
        return "--after-total-loss", lost, "--yes", lost, "--json"

    assert is_new(raftudp(empty, "init", "--in-memory", "--json"))

    options = lose_data()
    empty.start("ss-0")
    assert is_new(raftudp(empty, "init", *options))

    options = lose_data()
    empty.marker_file.unlink()
    empty.start("ss-0")
    assert is_new(raftudp(empty, "restore", backup, *options))


@pytest.mark.parametrize("reader", ["why", "log", "init"])
@pytest.mark.parametrize("replicas", ["empty", "durable"])
def test_the_advised_command_creates_the_cluster(
    replicas: str, reader: str, request: pytest.FixtureRequest
) -> None:
    """It has the option only where that is needed."""
    cluster = request.getfixturevalue(replicas)

    def advised() -> list[str]:
        if reader == "log":
            text = (cluster.directory / "ss-0.log").read_text()
        elif reader == "why":
            text = raftudp(cluster, "why").stdout
        else:
            text = raftudp(cluster, "init", "--after-total-loss", "00" * 16).stderr
        return re.findall(r'raftudp (init --servers [^"\n]+)', text)

    wait_until(advised)
    words = shlex.split(advised()[-1])

    assert ("--in-memory" in words) == (replicas == "empty")
    assert is_new(call(*words, "--json"))
