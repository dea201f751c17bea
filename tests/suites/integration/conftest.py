"""Fixtures that several files share. Many files have a `client` of their own.

The longest files run first, so that all workers end at about the same time.
"""

import os
import signal
import sys
from collections.abc import Iterator
from contextlib import chdir
from pathlib import Path

import pytest

from raftudp import Client
from tests.suites.integration.backup_commands import on
from tests.suites.integration.blocked_restores import LARGE
from tests.suites.integration.captured_shell import Captured, Shell
from tests.suites.integration.recipes import RECIPES, Program, Start
from tests.suites.integration.replicas import TIMEOUT_S, RealCluster

LONGEST = {
    *("test_soak.py", "test_histories.py", "test_long_times.py"),
    *("test_patroni.py", "test_rolling_updates.py", "test_host_guides.py"),
    *("test_buttons.py", "test_keys.py", "test_manual_scripts.py"),
}


def pytest_configure(config: pytest.Config) -> None:
    # Otherwise pytest-xdist orders the files by their number of tests.
    config.option.loadscopereorder = False


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    items.sort(key=lambda item: item.path.name not in LONGEST)


@pytest.fixture(scope="module")
def real(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RealCluster]:
    """One replica for the tests of a file."""
    with RealCluster(tmp_path_factory.mktemp("cluster"), 1) as cluster:
        yield cluster


@pytest.fixture
def client(real: RealCluster) -> Iterator[Client]:
    """Each test leaves no lease and no key."""
    with real.client(timeout=TIMEOUT_S) as client:
        yield client
        assert client.leases() == client.list() == []


@pytest.fixture(scope="module")
def high_revisions(real: RealCluster) -> None:
    """The revisions are far above the log indexes, as after a restore."""
    with real.client(timeout=TIMEOUT_S) as client:
        client.advance_revision(10**9, timeout=TIMEOUT_S)


@pytest.fixture
def emptied_client(real: RealCluster, tmp_path: Path) -> Iterator[Client]:
    """A client of the emptied cluster, in an empty working directory."""
    with chdir(tmp_path), real.client(timeout=TIMEOUT_S) as client:
        yield client
        client.delete_prefix("")
        for lease in client.leases():
            client.revoke_lease(lease)


@pytest.fixture
def shell(client: Client, capsys: Captured) -> Shell:
    return Shell(client, capsys)


@pytest.fixture
def start(client: Client, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Start]:
    """Starts a command in a folder that has all programs."""
    monkeypatch.setenv("PATH", str(Path(sys.executable).parent), prepend=os.pathsep)
    monkeypatch.setenv("PYTHONUNBUFFERED", "1")
    monkeypatch.setenv("HOME", str(tmp_path))
    for name, recipe in RECIPES.items():
        (tmp_path / name).write_text(recipe.text)
    started: list[Program] = []

    def start(command: str) -> Program:
        started.append(Program(command, tmp_path / f"{len(started)}.log"))
        return started[-1]

    yield start
    for program in started:
        if program.poll() is None:
            os.killpg(program.pid, signal.SIGKILL)
        program.wait()
        print(program.args, program.output)


@pytest.fixture
def file(real: RealCluster, client: Client) -> str:
    """A backup, after which the key `a` was changed."""
    client.put("large", LARGE)
    client.put("a", "saved")
    path = str(real.directory / "backup")
    assert on(real, "backup", path).returncode == 0
    client.put("a", "later")
    return path
