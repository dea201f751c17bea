"""Wipes and restores the cluster behind an etcd gateway."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.suites.integration.commands import raftudp
from tests.suites.integration.replicas import RealCluster


def run(cluster: RealCluster, *words: str) -> None:
    done = raftudp(cluster, *words)
    assert done.returncode == 0, done.stderr


@contextmanager
def without_cluster(directory: Path) -> Iterator[RealCluster]:
    """One empty server."""
    directory.mkdir(exist_ok=True)
    cluster = RealCluster(directory, 1)
    cluster.marker_file.unlink(missing_ok=True)
    try:
        cluster.start("ss-0")
        yield cluster
    finally:
        cluster.end()


def restore(cluster: RealCluster, file: Path, *words: str) -> str:
    """Returns the messages."""
    done = raftudp(cluster, "restore", "--in-memory", str(file), *words)
    assert done.returncode == 0, done.stderr
    return done.stderr
