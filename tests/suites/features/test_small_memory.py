"""A real replica that starts with too little memory for its store fails its readiness probe."""

import urllib.error
import urllib.request
from pathlib import Path

import pytest

from raftudp.limits import MIB
from tests.suites.integration.replicas import TIMEOUT_S, RealCluster, wait_until

SMALL_MACHINE = f"""
import os

real_sysconf = os.sysconf

def sysconf(name):
    if name == "SC_PHYS_PAGES":
        return {16 * MIB} // real_sysconf("SC_PAGE_SIZE")
    return real_sysconf(name)

os.sysconf = sysconf
"""
"""A `sitecustomize` module with which the data limit is 1 MiB. A real limit would need root."""


def readiness(cluster: RealCluster) -> tuple[int, str]:
    """The status and the text of `/readyz`."""
    url = f"http://127.0.0.1:{cluster.http['ss-0']}/readyz"
    try:
        with urllib.request.urlopen(url, timeout=TIMEOUT_S) as page:
            return page.status, page.read().decode()
    except urllib.error.HTTPError as error:
        with error:
            return error.code, error.read().decode()


@pytest.mark.usefixtures("real_commands")
def test_a_replica_becomes_ready_only_when_its_store_fits(tmp_path: Path) -> None:
    (tmp_path / "sitecustomize.py").write_text(SMALL_MACHINE)
    cluster = RealCluster(tmp_path, 1, disks={"ss-0": tmp_path / "data"})
    with cluster, cluster.client(timeout=TIMEOUT_S) as client:
        client.put("large", bytes(1_400_000))
        cluster.kill("ss-0")

        cluster.environment = {"PYTHONPATH": str(tmp_path)}
        cluster.start("ss-0")

        wait_until(lambda: cluster.lines("ss-0", "too_little_memory"))
        wait_until(lambda: "too little memory" in readiness(cluster)[1])
        assert readiness(cluster)[0] == 503

        client.delete("large")

        wait_until(lambda: readiness(cluster)[0] == 200)
