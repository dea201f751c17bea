"""A pytest plugin with fixtures. See raftudp/docs/guides/python/testing.md.

It is not loaded by itself: pytest would then rewrite the assertions of the whole package in every
project that has raftudp installed.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Final

import pytest

from raftudp.client.udp_client import Client
from raftudp.errors import RaftudpError
from raftudp.operations.local.local_cluster import LocalCluster

READY_TIMEOUT_S: Final = 3.0
"""A shared cluster that is not ready after this time is replaced."""
DELETIONS_AT_A_TIME: Final = 1_000


@pytest.fixture
def raftudp_cluster(tmp_path: Path) -> Iterator[LocalCluster]:
    """A new cluster of three replicas for each test. The logs stay in `tmp_path`."""
    with LocalCluster(directory=tmp_path / "raftudp") as cluster:
        yield cluster


@pytest.fixture
def raftudp_shared_cluster(
    raftudp_cluster_source: Callable[[], LocalCluster], monkeypatch: pytest.MonkeyPatch
) -> Iterator[LocalCluster]:
    """One cluster for all tests, emptied before each. `Client()` without arguments uses it."""
    cluster = raftudp_cluster_source()
    monkeypatch.setenv("RAFTUDP_SERVERS", ",".join(cluster.addresses.values()))
    monkeypatch.setenv("RAFTUDP_KEY_FILE", str(cluster.key_file))
    monkeypatch.setenv("RAFTUDP_MARKER", str(cluster.marker_file))
    yield cluster
    cluster.close_clients()


@pytest.fixture
def raftudp_client(raftudp_shared_cluster: LocalCluster) -> Client:
    """A new client for this test. Its cluster, `raftudp_shared_cluster`, has no keys yet."""
    return raftudp_shared_cluster.client()


@pytest.fixture(scope="session")
def raftudp_cluster_source(
    tmp_path_factory: pytest.TempPathFactory,
) -> Iterator[Callable[[], LocalCluster]]:
    """For `raftudp_shared_cluster`: returns the emptied cluster, or a new one after a failure."""
    cluster: LocalCluster | None = None

    def empty_cluster() -> LocalCluster:
        nonlocal cluster
        if cluster is None or not _reset(cluster):
            stack.close()
            cluster = stack.enter_context(
                LocalCluster(directory=tmp_path_factory.mktemp("raftudp"))
            )
        return cluster

    with ExitStack() as stack:
        yield empty_cluster


def _reset(cluster: LocalCluster) -> bool:
    """Delete all keys. Returns False if a test has left a replica that does not work."""
    if cluster.processes.running() != cluster.names:
        return False
    with suppress(RaftudpError):  # where partitions are forbidden, there is none
        cluster.heal()
    try:
        cluster.wait_until_ready(timeout=READY_TIMEOUT_S)
        with cluster.client() as client:
            after = None
            while items := client.list(after=after, limit=DELETIONS_AT_A_TIME):
                client.transact(delete=[item.key for item in items])
                after = items[-1].key
    except RaftudpError:
        return False
    return True
