"""A replica says where it has put the writes that an old copy of a disk has lost."""

import shutil
from pathlib import Path

from tests.suites.integration.replicas import TIMEOUT_S, RealCluster, wait_until


def test_the_log_and_the_diagnosis_name_the_folder(tmp_path: Path) -> None:
    disks = {name: tmp_path / name for name in ("ss-0", "ss-1", "ss-2")}
    with RealCluster(tmp_path, 3, disks=disks) as cluster:
        with cluster.client(timeout=TIMEOUT_S) as client:
            away = cluster.leader(client)
            copied, behind = (name for name in disks if name != away)
            cluster.kill(copied)
            shutil.copytree(disks[copied], tmp_path / "copy")
            cluster.start(copied)
            cluster.wait_until_ready()
            cluster.kill(behind)
            client.put("lost", "write")
            client.put("last", "so that each replica knows the first as committed")

        cluster.pause(away)
        cluster.kill(copied)
        shutil.rmtree(disks[copied])
        (tmp_path / "copy").rename(disks[copied])
        cluster.start(copied, behind)
        with cluster.client(timeout=TIMEOUT_S) as client:
            client.put("later", "write")
            cluster.resume(away)
            wait_until(lambda: cluster.lines(away, "writes_lost"))
            folder = disks[away] / "set-aside-000001"
            wait_until(folder.exists)

            assert cluster.lines(away, "writes_lost")[0].get("set_aside") == str(folder)
            wait_until(lambda: folder.name in str(client.explain()))
