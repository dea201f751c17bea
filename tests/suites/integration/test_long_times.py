"""Times to live of ten minutes end on time, although all replicas are restarted twice."""

import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from raftudp import Client
from tests.suites.integration.cluster_status import wait_for_voters
from tests.suites.integration.released_version import NEW, cluster_of, roll, start
from tests.suites.integration.replicas import TIMEOUT_S, RealCluster

pytestmark = [pytest.mark.release, pytest.mark.timeout(1_500)]
TTL_S = 600
PROMISED_S = {"key": TTL_S + 60, "counter": TTL_S, "lease": TTL_S, "renewed": TTL_S}
"""Only the key has a large margin."""
RESTARTS_AT_S = (120, 420)
DELAY_PER_RESTART_S = 60


def restart_all(cluster: RealCluster, client: Client, *, at_once: bool) -> float:
    """Returns the duration, which includes the time without a leader."""
    began = time.monotonic()
    if at_once:
        cluster.kill(*cluster.names)
        start(cluster, NEW, *cluster.names)
        wait_for_voters(client, *cluster.names)
    else:
        leader = cluster.leader(client)
        roll(cluster, client, NEW, leader, *sorted(set(cluster.names) - {leader}))
    return time.monotonic() - began


def check_ends(durability: str, directory: Path) -> None:
    cluster = cluster_of(NEW, durability, directory)
    with cluster, cluster.client(timeout=TIMEOUT_S) as client:
        wait_for_voters(client, *cluster.names)
        began = time.monotonic()
        starts = dict.fromkeys(PROMISED_S, began)
        client.put("key", "", ttl=TTL_S)
        client.increment("counter", ttl=TTL_S)
        client.put("lease", "", lease=client.grant_lease(TTL_S))
        renewed = client.grant_lease(TTL_S)
        client.put("renewed", "", lease=renewed)

        time.sleep(RESTARTS_AT_S[0])
        starts["renewed"] = time.monotonic()
        client.renew_lease(renewed)
        restarts_s = restart_all(cluster, client, at_once=durability == "disk")
        time.sleep(began + RESTARTS_AT_S[1] - time.monotonic())
        assert client.increment("counter", ttl=TTL_S) == 2  # this is no renewal
        restarts_s += restart_all(cluster, client, at_once=False)

        allowed_s = restarts_s + len(RESTARTS_AT_S) * DELAY_PER_RESTART_S
        while starts:
            time.sleep(1)
            for key, start_s in list(starts.items()):
                asked_s = time.monotonic() - start_s
                if client.get(key):
                    assert asked_s < PROMISED_S[key] + allowed_s, f"{durability}: {key} is late"
                    continue
                ended_s = time.monotonic() - starts.pop(key)
                print(f"{durability}: {key} after {ended_s:.0f} s; restarts: {restarts_s:.0f} s")
                assert ended_s >= PROMISED_S[key], f"{durability}: {key} is early"
        assert not client.leases() and client.compare().equal


def test_long_times_outlast_restarts(tmp_path_factory: pytest.TempPathFactory) -> None:
    """Both clusters run at the same time, because they mostly wait."""
    with ThreadPoolExecutor() as pool:
        runs = [
            pool.submit(check_ends, durability, tmp_path_factory.mktemp(durability))
            for durability in ("memory", "disk")
        ]
    for run in runs:
        run.result()
