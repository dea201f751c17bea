"""`client.explain()` and `why`, with real processes that fail in each way."""

import asyncio
import re
import sys
from pathlib import Path

import pytest

from raftudp import AsyncClient, Client, Explanation, LocalCluster
from raftudp.operations.administration.administrative_command import CommandSettings
from raftudp.operations.local.local_cluster import initialize, processes_of, wait_until_answering
from raftudp.operations.local.replica_processes import LocalReplica
from raftudp.server.runtime.key_files.key_creation import create_key_file
from tests.suites.integration.failing_disk import FailingCalls, why_no_library
from tests.suites.integration.replicas import until_timeout
from tests.suites.integration.up_process import DEADLINE_S, environment
from tests.suites.terminal_process import TerminalProcess

pytestmark = pytest.mark.timeout(240)


def expect(client: Client, cause: str, *texts: str) -> Explanation:
    """Wait until the servers show this cause, with these texts."""
    for _ in until_timeout(timeout_s=90):  # a replica reports each pause for a while
        found = client.explain()
        if found.cause == cause and all(text in found.text for text in texts):
            return found
    pytest.fail(f"not {cause} {texts}, but {found}")


async def _expect_async(cluster: LocalCluster, cause: str) -> None:
    async with AsyncClient(list(cluster.addresses.values()), key_file=cluster.key_file) as client:
        for _ in until_timeout():
            if (await client.explain()).cause == cause:
                return
    pytest.fail(f"not {cause}")


def test_each_cause(tmp_path: Path) -> None:
    """Each failure is told from the others."""
    cluster = LocalCluster(directory=tmp_path)
    processes = processes_of(cluster)
    try:
        processes.prepare()
        processes.start_all()
        wait_until_answering(cluster, cluster.names)
        with cluster.client() as client:
            expect(client, "not-created")
            initialize(cluster, client, CommandSettings())
            expect(client, "none")
            _network_and_key(cluster, client)
            _processes(cluster, client, tmp_path)
    finally:
        processes.end_at_once()
    with Client(["nowhere.invalid:6000"], key="ab" * 32) as client:
        expect(client, "name-not-resolved")


@pytest.mark.skipif(why_no_library() is not None, reason=str(why_no_library()))
def test_a_slow_disk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The disk needs long for a write."""
    disk = FailingCalls(tmp_path)
    for name, value in disk.environment.items():
        monkeypatch.setenv(name, value)
    with LocalCluster(replicas=1, has_disks=True) as cluster, cluster.client() as client:
        disk.fail("slow")
        client.put("a", "1")
        expect(client, "slow-disk", f"{cluster.names[0]} is slow: its disk took")


def test_a_server_that_can_not_resolve_a_name(monkeypatch: pytest.MonkeyPatch) -> None:
    """It restarts with another address of a server that is down."""
    with LocalCluster(has_disks=True) as cluster, cluster.client() as client:
        down, other, third = cluster.names
        cluster.kill(down)
        cluster.kill(other)
        servers = f"{third}={cluster.addresses[third]},{down}=nowhere.invalid:6000"
        command_of = processes_of(cluster)._command

        def command(replica: LocalReplica) -> list[str]:
            words = command_of(replica)
            words[words.index("--servers") + 1] = servers
            return [*words, "--address", f"elsewhere.invalid:{replica.port}"]

        monkeypatch.setattr(processes_of(cluster), "_command", command)
        cluster.start(other)
        found = expect(client, "name-not-resolved")
        assert (
            f"{other} can't resolve the name of another server: nowhere.invalid:6000" in found.text
        )


def test_a_refused_vote(monkeypatch: pytest.MonkeyPatch) -> None:
    """A server that lacks entries asks for votes. The line of the voter has the reason.

    The voter waits long before it asks for votes itself.
    """
    with LocalCluster(has_disks=True) as cluster, cluster.client() as client:
        behind, down, voter = cluster.names
        cluster.kill(behind)
        client.put("a", "1")
        cluster.kill(down)
        cluster.kill(voter)
        cluster.start(behind)
        command_of = processes_of(cluster)._command
        patient = ("--election-timeout-ms", "5000-6000")
        monkeypatch.setattr(processes_of(cluster), "_command", lambda r: [*command_of(r), *patient])
        cluster.start(voter)
        for _ in until_timeout():
            lines = {server.name: server.text for server in client.explain().servers}
            if re.search(rf"refused to vote for {behind} \d+ s ago: its (log|term) ", lines[voter]):
                return
    pytest.fail(f"no refused vote in {lines}")


def _network_and_key(cluster: LocalCluster, client: Client) -> None:
    """All processes run."""
    servers = list(cluster.addresses.values())
    with Client(servers, key="ab" * 32) as stranger:
        expect(stranger, "wrong-key")
    leader = cluster.leader()
    other = next(name for name in cluster.names if name != leader)
    cluster.pause(other)
    expect(client, "member-down", f"{other} does not answer")
    cluster.resume(other)
    expect(client, "overloaded", f"{other} is overloaded or was suspended")
    cluster.partition(other)
    expect(client, "member-apart", f"gets no answer from {other}")
    cluster.partition(*cluster.names)
    expect(client, "members-apart")
    asyncio.run(_expect_async(cluster, "members-apart"))
    cluster.heal()
    expect(client, "none")


def _processes(cluster: LocalCluster, client: Client, directory: Path) -> None:
    """One process after the other ends, with its data."""
    first, second, _ = cluster.names
    cluster.kill(first)
    found = expect(client, "member-down", f"{first} is not running")
    assert found.command is not None and f"raftudp serve --name {first} " in found.command
    _another_key(cluster, client, first)
    cluster.kill(second)
    expect(client, "members-down")
    _waiting_command(cluster, directory)
    cluster.start(first)
    cluster.start(second)
    expect(client, "quorum-lost")
    for name in cluster.names:
        cluster.kill(name)
    expect(client, "not-running")


def _another_key(cluster: LocalCluster, client: Client, name: str) -> None:
    """A server that does not run is started with another key. The others refuse what it sends."""
    processes = processes_of(cluster)
    key_file = processes.key_file
    processes.key_file = cluster.directory / "another-key"
    create_key_file(processes.key_file)
    processes.start(name)
    processes.key_file = key_file
    expect(client, "wrong-key", f"{name} does not answer", "unknown key")
    cluster.kill(name)


def _waiting_command(cluster: LocalCluster, directory: Path) -> None:
    """At a terminal, a command that waits shows why."""
    shell = TerminalProcess(
        sys.executable,
        [
            *("-m", "raftudp_shell", "--servers", ",".join(cluster.addresses.values())),
            *("--key-file", str(cluster.key_file), "-c", "put a 1"),
        ],
        env=environment(directory),
        dimensions=(24, 200),
        encoding="utf-8",
        timeout=DEADLINE_S,
    )
    shell.expect_exact("waiting for an answer to 'put'")
    shell.expect_exact(", because 1 of 3 members answers")
    shell.close(force=True)
