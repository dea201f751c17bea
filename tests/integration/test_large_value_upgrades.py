"""Large values in an update from version 0.5.0, which can't read a large log entry."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from raftudp import Client
from raftudp.compat.limits import ENTRY_DATA_BYTES_MAXIMUM
from raftudp.disk.files import ReadOnlyFiles
from raftudp.disk.inspection import inspect
from tests.integration.cluster_status import wait_for_voters
from tests.integration.gateway.callers import until
from tests.integration.released_version import BEFORE_RENEWALS_COMMIT, released_source
from tests.integration.replicas import TIMEOUT_S, RealCluster
from tests.integration.test_rolling_updates import cluster_of, restart

pytestmark = pytest.mark.timeout(300)
SIZES = (4_000, 1_000_000)


def write_under(leader: str, cluster: RealCluster, client: Client, step: str) -> None:
    """Write a value of each size while this replica leads. All replicas get them."""
    if cluster.leader(client) != leader:
        client.transfer(leader)
    until(lambda: cluster.leader(client) == leader)
    for size in SIZES:
        client.put(f"{step}/{leader}/{size}", value := os.urandom(size))
        item = client.get(f"{step}/{leader}/{size}")
        assert item is not None and item.value == value
    assert client.compare().equal


def stop_all(cluster: RealCluster) -> None:
    for name in cluster.names:
        cluster.kill(name)


def files_in(directory: Path) -> dict[Path, bytes]:
    """Without the lock, which names the process that started last."""
    return {path: path.read_bytes() for path in directory.iterdir() if path.name != "lock"}


def largest_entry_bytes(directory: Path) -> int:
    log = inspect(ReadOnlyFiles(directory)).log
    assert log is not None
    return max(len(data) for _, _, data in log.entries if isinstance(data, bytes))


def test_commands_are_cut_until_the_level_is_raised(tmp_path: Path) -> None:
    """So old and new replicas follow each other, and all can go back with their data. Afterwards a
    command is one entry, and the old version leaves the data directory as it is.
    """
    source, directory = released_source(tmp_path, BEFORE_RENEWALS_COMMIT), tmp_path / "data-ss-0"
    with (
        cluster_of(source, "disk", tmp_path) as cluster,
        cluster.client(timeout=TIMEOUT_S) as client,
    ):
        wait_for_voters(client, *cluster.names)
        instances = [report.answer and report.answer.instance_id for report in client.status()]
        for step, version in (("update", None), ("back", source)):
            for name in cluster.names:
                restart(cluster, client, name, version)
                write_under(name, cluster, client, step)
        stop_all(cluster)
        assert largest_entry_bytes(directory) == ENTRY_DATA_BYTES_MAXIMUM

        cluster.sources.clear()
        for name in cluster.names:
            cluster.start(name)
        wait_for_voters(client, *cluster.names)
        client.raise_feature_level()
        write_under("ss-0", cluster, client, "raised")
        cluster.kill("ss-0")
        assert largest_entry_bytes(directory) > max(SIZES)

        files = files_in(directory)
        cluster.sources["ss-0"] = source
        cluster.start("ss-0")
        assert cluster.wait_until_ended("ss-0") == 2
        assert "run the version that wrote it, or a later one" in cluster.log("ss-0")
        assert files_in(directory) == files

        cluster.sources.clear()
        cluster.start("ss-0")
        wait_for_voters(client, *cluster.names)
        assert client.compare().equal and len(client.list("")) == 7 * len(SIZES)
        assert [one.answer and one.answer.instance_id for one in client.status()] == instances
