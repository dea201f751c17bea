"""Revisions across upgrades from version 0.5.0, recoveries and restores."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from raftudp import ChangesLost, Client
from tests.suites.integration.backup_commands import on
from tests.suites.integration.cluster_status import wait_for_voters
from tests.suites.integration.commands import raftudp
from tests.suites.integration.released_version import NEW, cluster_of, python_of, start
from tests.suites.integration.replicas import (
    TIMEOUT_S,
    RealCluster,
    cluster_id,
    wait_until,
)

pytestmark = pytest.mark.timeout(300)
HIGH = 10**13
OLD_PROGRAM = f"""
import os
from raftudp import Client
servers = [one.partition("=")[2] for one in os.environ["RAFTUDP_SERVERS"].split(",")]
with Client(servers, key_file=os.environ["RAFTUDP_KEY_FILE"], timeout=60) as client:
    client.advance_revision({HIGH}, timeout=60)  # as its restore does
    print(client.put("a", "1").revision)
"""


@pytest.fixture
def real(tmp_path: Path) -> Iterator[RealCluster]:
    with RealCluster(tmp_path, 3) as cluster:
        yield cluster


@pytest.fixture
def client(real: RealCluster) -> Iterator[Client]:
    with real.client(timeout=TIMEOUT_S) as client:
        wait_for_voters(client, *real.names)
        yield client


def recover(cluster: RealCluster, survivor: str, *words: str) -> str:
    """Returns what the command has told."""
    options = ("--from", survivor, "--accept-data-loss", "--yes", cluster_id(cluster), *words)
    done = raftudp(cluster, "recover", *options)
    assert done.returncode == 0, done.stderr
    return done.stdout + done.stderr


def test_a_put_after_a_recovery_gets_no_revision_of_a_lost_write(
    real: RealCluster, client: Client
) -> None:
    """So no transaction overwrites a value that it has never seen. The others are still missing."""
    survivor = next(name for name in real.names if name != real.leader(client))
    others = [name for name in real.names if name != survivor]
    real.pause(survivor)
    # Its socket still takes datagrams, so the first ones of these writes may not be lost.
    lost = [client.put("a", bytes(50_000)).revision for _ in range(300)]
    real.kill(*others)
    real.resume(survivor)
    recover(real, survivor, *(f"--gone={name}" for name in others))
    with real.client(timeout=TIMEOUT_S) as fresh:
        assert all(item.revision < lost[-1] for item in fresh.list())
        assert fresh.put("a", "unseen").revision > lost[-1]
        assert not fresh.transact(expect={"a": lost[-1]}, put={"a": "overwritten"})


def test_the_revisions_of_version_0_5_jump_to_its_offset(tmp_path: Path) -> None:
    """That version has shown log indexes to its clients."""
    with cluster_of("0.5.0", "disk", tmp_path, 1) as cluster:
        index = int(python_of("0.5.0", cluster, "-c", OLD_PROGRAM))
        cluster.end()
        start(cluster, NEW, "ss-0")

        with cluster.client(timeout=TIMEOUT_S) as client:
            written = client.put("a", "2")
            item = client.get("a")

    assert written.revision == item.revision > item.create_revision > HIGH > index


def test_a_restore_ends_a_watch_and_a_mirror_follows_it(tmp_path: Path) -> None:
    """Of another cluster's backup. The revisions jump, and no earlier position is valid."""
    for name in ("other", "ours"):
        (tmp_path / name).mkdir()
    file = str(tmp_path / "backup")
    with RealCluster(tmp_path / "other", 1) as other, other.client(timeout=TIMEOUT_S) as client:
        client.put("k/new", "2")
        assert on(other, "backup", file).returncode == 0
    with RealCluster(tmp_path / "ours", 1) as ours, ours.client(timeout=TIMEOUT_S) as client:
        before = client.put("k/old", "3").revision
        with client.watch("k/") as watch, client.mirror("k/") as mirror:
            assert next(watch).revision == before
            position = watch.position
            done = raftudp(ours, "restore", file, "--yes", cluster_id(ours))
            assert done.returncode == 0, done.stderr
            with pytest.raises(ChangesLost):
                next(watch)
            wait_until(lambda: dict(mirror) == {b"k/new": b"2"})
        assert client.get("k/new").revision > 10**12
        with pytest.raises(ChangesLost), client.watch("k/", after=position) as resumed:
            next(resumed)
