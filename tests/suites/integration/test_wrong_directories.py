"""Servers that are started with a wrong data directory, and data that was set aside."""

import json
import shlex
import sys
from pathlib import Path

import pytest

from raftudp import Client
from raftudp.client.steps import AdminSteps
from raftudp.errors import FoundingError
from raftudp.operations.administration.administrative_command import CommandSettings
from raftudp.operations.administration.cluster_creation import create_cluster
from raftudp.operations.administration.quorum_recovery import recover
from tests.child_programs import run_program
from tests.suites.integration.cluster_status import wait_for_voters
from tests.suites.integration.replicas import RealCluster, until_timeout, wait_until

STOPPED = ("ss-0", "ss-1")


def wait_for_state(client: Client, state: str) -> None:
    """Wait until a server reports this state."""
    for _ in until_timeout():
        if any(report.answer and report.answer.state == state for report in client.status()):
            return
    pytest.fail(f"no server is in the state {state}")


def test_a_wrong_directory_loses_nothing(tmp_path: Path) -> None:
    """A majority is started with empty directories. The log and the advice say what to do, and that
    is right: with the old directories all data is there.
    """
    right = {f"ss-{number}": tmp_path / f"data-{number}" for number in range(3)}
    disks = dict(right)
    with RealCluster(tmp_path, 3, disks=disks) as cluster, cluster.client() as client:
        client.put("a", "1")
        assert not cluster.lines("ss-0", "data_directory_is_new")
        cluster.kill(*STOPPED)
        for name in STOPPED:
            disks[name] = tmp_path / f"wrong-{name}"
            cluster.start(name)
        wait_for_state(client, "quorum-lost")
        for name in STOPPED:
            (line,) = cluster.lines(name, "data_directory_is_new")
            assert f"{disks[name]} is empty, although {name} is a member" in line["message"]
        wait_until(lambda: "started without its data directory" in client.explain().text)
        for name in STOPPED:
            cluster.kill(name)
            disks[name] = right[name]
            cluster.start(name)
        wait_for_state(client, "ready")
        item = client.get("a")
        assert item is not None and item.value == b"1"


def test_data_that_was_set_aside_can_be_read(tmp_path: Path) -> None:
    """A server comes back after the cluster was recovered without it. Only it has a write."""
    disks = {f"ss-{number}": tmp_path / f"data-{number}" for number in range(3)}
    with RealCluster(tmp_path, 3, disks=disks) as cluster, cluster.client() as client:
        client.put("first", "1")
        cluster.kill("ss-2")
        client.put("second", "2")
        cluster.kill(*STOPPED)
        cluster.start("ss-2")
        wait_for_state(client, "no-quorum")
        recovered = recover(
            list(cluster.addresses.items()),
            cluster.marker,
            AdminSteps(client),
            CommandSettings(30.0),
            survivor="ss-2",
            gone=STOPPED,
            confirm=lambda *_: None,
        )
        assert "Only ss-2 has the data. Start ss-0 and ss-1 again" in recovered.notices[-1]
        cluster.start("ss-0")
        for _ in until_timeout():
            if lines := cluster.lines("ss-0", "data_of_an_older_epoch"):
                break
        assert "may have writes that the cluster lost" in lines[0]["message"]
        wait_for_voters(client, "ss-0")  # another thread has moved the files by then
        _, _, command = lines[0]["what_to_do"].partition(": raftudp ")
        done = run_program(
            [sys.executable, "-m", "raftudp", *shlex.split(command), "--json"], check=True
        )
        found = [json.loads(line) for line in done.stdout.splitlines()]
        keys = {line["key"]: line["value"] for line in found if line["kind"] == "key"}
        assert keys == {"first": "1", "second": "2"}


def test_a_server_that_joined_later_is_not_forgotten(tmp_path: Path) -> None:
    """The first members lost their data. A later one is stopped, and still has it."""
    disks = {"ss-3": tmp_path / "data-3"}
    with RealCluster(tmp_path, 3, disks=disks) as cluster, cluster.client() as client:
        client.put("a", "1")
        cluster.add("ss-3")
        first = [(name, cluster.addresses[name]) for name in cluster.names[:3]]
        for _ in until_timeout():
            content = cluster.marker.read()
            if content is not None and "ss-3" in dict(content.servers):
                break
        cluster.kill(*cluster.names)
        for name, _ in first:
            cluster.start(name, servers=",".join(f"{other}={address}" for other, address in first))
        wait_for_state(client, "total-loss")
        with pytest.raises(FoundingError, match="ss-3 is a member by the marker file"):
            create_cluster(first, cluster.marker, AdminSteps(client), CommandSettings(5.0))
