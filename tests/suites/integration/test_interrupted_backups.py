"""A backup is made although its leader restarts, or another one is blocked."""

import subprocess
import sys
from pathlib import Path

import pytest

from raftudp.client.steps import AdminSteps
from raftudp.operations.administration import backup_file
from raftudp.operations.administration.administrative_command import CommandSettings
from raftudp.operations.administration.backup import back_up
from tests.suites.integration.backup_commands import answer, on
from tests.suites.integration.replicas import ROOT, TIMEOUT_S, RealCluster, clean_environment

pytestmark = pytest.mark.timeout(180)


@pytest.mark.parametrize("moment", ["before the first block", "after it"])
def test_the_leader_restarts(tmp_path: Path, moment: str) -> None:
    """It comes back as a follower, and does not know the backup."""
    with RealCluster(tmp_path, 3) as cluster, cluster.client(timeout=TIMEOUT_S) as client:
        for key in "abc":
            client.put(key, bytes(2**20))
        to_restart = [cluster.leader(client)]

        def restart(_: object) -> None:
            if to_restart:
                name = to_restart.pop()
                cluster.restart(name)
                client.put("later", "")

        # The first answer never has data, so the command sleeps after it.
        settings = CommandSettings() if moment == "after it" else CommandSettings(sleep=restart)
        back_up(AdminSteps(client), tmp_path / "backup", settings, show=restart)
    keys = [item.key for item in backup_file.items(tmp_path / "backup")]
    assert keys == [b"a", b"b", b"c", b"later"]


def test_a_blocked_backup_stops_neither_writes_nor_a_restore(tmp_path: Path) -> None:
    """Another backup says why it waits. The blocked one fails when its output is read again."""
    file = str(tmp_path / "backup")
    with RealCluster(tmp_path, 1) as cluster, cluster.client(timeout=TIMEOUT_S) as client:
        cluster_id = answer(on(cluster, "backup", file))["cluster_id"]
        for number in range(48):  # more than the command holds in memory
            client.put(f"key-{number}", bytes(2**20))
        where = (f"--servers={cluster.servers}", f"--key-file={cluster.key_file}")
        with subprocess.Popen(
            [sys.executable, "-m", "raftudp", "backup", "-", *where],
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            cwd=ROOT,
            env=clean_environment(),
        ) as blocked:
            assert blocked.stdout.read(1)
            client.put("later", "")
            assert "another backup" in on(cluster, "backup", file, "--timeout=2").stderr
            options = (f"--marker={cluster.marker_file}", f"--yes={cluster_id}")
            assert on(cluster, "restore", file, *options).returncode == 0
            assert b"Only a part" in blocked.communicate()[1] and blocked.returncode == 1
