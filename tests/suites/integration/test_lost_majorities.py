"""What an administrator is told when the leader loses its majority in the middle of a request."""

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from raftudp.client.results import Administered
from tests.suites.integration.cluster_status import answers
from tests.suites.integration.replicas import RealCluster, until_timeout, wait_until

pytestmark = pytest.mark.timeout(180)


def test_an_addition_that_outlives_its_leader_is_done(tmp_path: Path) -> None:
    """The leader has the addition in its log when the other member stands still; it steps down, and
    the next leader finds nothing to do.
    """
    with RealCluster(tmp_path, 3) as cluster, cluster.client(timeout=60.0) as client:
        client.remove_member("ss-2", timeout=60.0)
        cluster.kill("ss-2")
        leader = cluster.leader(client)
        (other,) = {"ss-0", "ss-1"} - {leader}
        cluster.pause(other)
        with ThreadPoolExecutor(1) as pool:
            added = pool.submit(client.add_member, "ss-2", timeout=60.0)
            with cluster.client_of(leader) as observer:
                for _ in until_timeout():
                    report = answers(observer).get(leader)
                    if report is not None and report.role != "leader":
                        break
            cluster.resume(other)
            assert isinstance(added.result(), Administered)
        wait_until(
            lambda: (
                ["ss-2" in one.membership.dismissed for one in answers(client).values()]
                == [False] * 2
            )
        )
