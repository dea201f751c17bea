"""Programs with the application key, on real replicas."""

import subprocess
import sys
from pathlib import Path

import pytest

from raftudp import Client, LocalCluster, NotDone
from tests.child_programs import run_program
from tests.suites.integration.released_version import released_source
from tests.suites.integration.replicas import TIMEOUT_S, clean_environment
from tests.suites.released.sources import PREVIOUS

REFUSED = "application key does not allow"


def python(*arguments: object, cwd: Path) -> subprocess.CompletedProcess[str]:
    return run_program(
        [sys.executable, *map(str, arguments)],
        cwd=cwd,
        env=clean_environment(),
        stdin=subprocess.DEVNULL,
        timeout=TIMEOUT_S,
    )


@pytest.fixture(scope="module")
def key_file(local: LocalCluster, tmp_path_factory: pytest.TempPathFactory) -> Path:
    file = tmp_path_factory.mktemp("application") / "key"
    arguments = ("keygen", "--application", "--key-file", local.key_file, file)
    assert python("-m", "raftudp", *arguments, cwd=file.parent).returncode == 0
    assert file.stat().st_mode & 0o077 == 0
    return file


def test_an_application_does_its_work(local: LocalCluster, key_file: Path) -> None:
    """It knows only the leader, and continues when that fails. It sees no key of the system."""
    with local.client(timeout=TIMEOUT_S) as administrator:
        administrator.put("raftudp/system/hidden", "x")
    leader = local.leader()
    with Client(local.addresses[leader], key_file=key_file, timeout=TIMEOUT_S) as client:
        with client.lock("job", ttl=60):
            assert client.transact(put={"large": "x" * 500_000})
        for call in (client.get, client.delete, lambda key: next(iter(client.watch(key)))):
            with pytest.raises(NotDone, match=REFUSED):
                call("raftudp/system/hidden")
        local.kill(leader)
        assert not list(client.list("raftudp/"))
        assert client.get("large").value == b"x" * 500_000
    local.start(leader)
    local.wait_until_ready()


@pytest.mark.parametrize(
    "command",
    [
        *("status", "why", "members", "store ss-0", "stop ss-0", "init --marker m"),
        *("backup file", "backup --from ss-0 file"),
    ],
)
def test_commands_for_administrators_name_the_key(
    local: LocalCluster, key_file: Path, command: str, tmp_path: Path
) -> None:
    """They fail, and don't call the servers silent."""
    servers = ",".join(f"{name}={address}" for name, address in local.addresses.items())
    options = ("--servers", servers, "--key-file", key_file)
    ended = python("-m", "raftudp", *command.split(), *options, cwd=tmp_path)
    assert ended.returncode != 0
    assert REFUSED in " ".join((ended.stdout + ended.stderr).split())


def test_why_shows_what_the_client_sees(local: LocalCluster, key_file: Path) -> None:
    """It finds the members that it was not given."""
    leader = local.leader()
    stopped = next(name for name in local.names if name != leader)
    options = ("--servers", local.addresses[leader], "--key-file", key_file)
    local.kill(stopped)
    shown = python("-m", "raftudp", "why", *options, cwd=key_file.parent).stdout
    local.start(stopped)
    local.wait_until_ready()
    assert "A read works" in shown and f"{local.addresses[stopped]} refuses UDP" in shown


def test_du_counts_only_visible_keys(local: LocalCluster, key_file: Path, tmp_path: Path) -> None:
    """The keys of the system stay hidden."""
    options = ("--servers", ",".join(local.addresses.values()), "--key-file", key_file)
    keys = {"raftudp/system/du": "", "raftudp/visible/du": ""}
    with local.client(timeout=30) as client:
        client.transact(put=keys)
        shown = python("-m", "raftudp", "du", "raftudp/", *options, cwd=tmp_path).stdout
        client.transact(delete=list(keys))
    assert "raftudp/visible/" in shown and "system" not in shown


@pytest.mark.parametrize(
    "command", ["keygen --application", "serve --name a --servers a=127.0.0.1:1"]
)
def test_it_is_no_cluster_key(key_file: Path, command: str, tmp_path: Path) -> None:
    """No replica starts with it, and no key is derived from it."""
    ended = python("-m", "raftudp", *command.split(), "--key-file", key_file, cwd=tmp_path)
    assert ended.returncode == 2
    assert "the cluster key is needed" in ended.stdout + ended.stderr


def test_released_clients_use_both_keys(local: LocalCluster, key_file: Path) -> None:
    """So programs need no update, and can get their key in any order."""
    program = """
import sys, raftudp
for key_file in sys.argv[2:]:
    with raftudp.Client(sys.argv[1], key_file=key_file) as client, client.lock("old"):
        client.put("old", raftudp.__file__)
        print(client.get("old").value.decode())
"""
    source = released_source(PREVIOUS)
    servers = ",".join(local.addresses.values())
    ended = python("-c", program, servers, local.key_file, key_file, cwd=source)
    assert ended.stdout.split() == [str(source / "raftudp" / "__init__.py")] * 2, ended.stderr
