"""The data directory of a real replica is copied to another path."""

import shutil
from pathlib import Path

from tests.suites.integration.replicas import RealCluster

NAME = "ss-0"


def test_only_a_copy_after_the_stop_is_used(tmp_path: Path) -> None:
    original = tmp_path / "original"
    disks = {NAME: original}
    with RealCluster(tmp_path, 1, disks=disks) as cluster, cluster.client() as client:
        shutil.copytree(original, tmp_path / "live")
        client.put("late", "1")
        cluster.terminate(NAME)
        assert cluster.wait_until_ended(NAME) == 0
        assert (original / "lock").read_bytes() == b""

        disks[NAME] = tmp_path / "live"
        cluster.start(NAME)
        assert cluster.wait_until_ended(NAME) != 0
        assert f"{original} has later writes" in cluster.log(NAME)

        disks[NAME] = shutil.copytree(original, tmp_path / "stopped")
        cluster.start(NAME)
        cluster.wait_until_ready()
        assert client.get("late") is not None
