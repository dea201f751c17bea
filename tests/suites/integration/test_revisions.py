"""Revisions across upgrades from version 0.5.0, recoveries and restores."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from raftudp import ChangesLost, Client
from tests.suites.integration.backup_commands import on
from tests.suites.integration.cluster_status import wait_for_voters
from tests.suites.integration.commands import raftudp
from tests.suites.integration.released_version import NEW, cluster_of, released_source, roll
from tests.suites.integration.replicas import (
    TIMEOUT_S,
    RealCluster,
    clean_environment,
    cluster_id,
    wait_until,
)

pytestmark = pytest.mark.timeout(300)
HIGH = 10**13
OLD_PROGRAM = """
import sys
from raftudp import Client
with Client(sys.argv[1].split(","), key_file=sys.argv[2], timeout=60) as client:
    client.advance_revision(int(sys.argv[3]), timeout=60)  # as its restore does
    held = client.put("a", "1").revision
    with client.present("p", "", ttl=600), client.lock("l", ttl=600), client.watch("a") as watch:
        print(held, next(watch).revision, flush=True)
        input()
        written = client.transact(expect={"a": held}, put={"a": "2"})
        print(written.done, written.revision, next(watch).revision, client.get("a").revision)
"""


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[RealCluster]:
    with RealCluster(tmp_path, 3) as cluster:
        yield cluster


@pytest.fixture
def client(cluster: RealCluster) -> Iterator[Client]:
    with cluster.client(timeout=TIMEOUT_S) as client:
        wait_for_voters(client, *cluster.names)
        yield client


def recover(cluster: RealCluster, survivor: str, *words: str) -> str:
    """Returns what the command has told."""
    options = ("--from", survivor, "--accept-data-loss", "--yes", cluster_id(cluster), *words)
    done = raftudp(cluster, "recover", *options)
    assert done.returncode == 0, done.stderr
    return done.stdout + done.stderr


def test_a_put_after_a_recovery_gets_no_revision_of_a_lost_write(
    cluster: RealCluster, client: Client
) -> None:
    """So no transaction overwrites a value that it has never seen. The others are still missing."""
    survivor = next(name for name in cluster.names if name != cluster.leader(client))
    others = [name for name in cluster.names if name != survivor]
    cluster.pause(survivor)
    # Its socket still takes datagrams, so the first ones of these writes may not be lost.
    lost = [client.put("a", bytes(50_000)).revision for _ in range(300)]
    for name in others:
        cluster.kill(name)
    cluster.resume(survivor)
    recover(cluster, survivor, *(f"--gone={name}" for name in others))
    with cluster.client(timeout=TIMEOUT_S) as fresh:
        assert all(item.revision < lost[-1] for item in fresh.list())
        assert fresh.put("a", "unseen").revision > lost[-1]
        assert not fresh.transact(expect={"a": lost[-1]}, put={"a": "overwritten"})


def test_an_old_program_continues_when_its_revisions_jump(tmp_path: Path) -> None:
    """It holds log indexes in an expectation, a watch, a lock and a key that it keeps present."""
    with (
        cluster_of("0.5.0", "disk", tmp_path, 1) as cluster,
        cluster.client(timeout=TIMEOUT_S) as client,
        subprocess.Popen(
            [sys.executable, "-c", OLD_PROGRAM, cluster.servers, str(cluster.key_file), str(HIGH)],
            cwd=released_source("0.5.0"),
            env=clean_environment(),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        ) as program,
    ):
        try:
            assert program.stdout is not None
            held, watched = map(int, program.stdout.readline().split())
            assert held == watched < 1_000
            roll(cluster, client, NEW)
            done, *revisions = program.communicate("\n", TIMEOUT_S)[0].split()
        finally:
            program.kill()
        item = client.get("a")
        assert item is not None and item.revision > item.create_revision > HIGH
        assert (done, revisions) == ("True", [str(item.revision)] * 3)
        assert client.list() == [item]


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
