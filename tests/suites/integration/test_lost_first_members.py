"""The first members of a cluster are lost, and restart with the addresses of each other only."""

from pathlib import Path

import pytest

from raftudp.formats.wire.client_messages import StatusAnswer
from tests.suites.integration.cluster_status import wait_for, wait_for_voters
from tests.suites.integration.commands import raftudp
from tests.suites.integration.replicas import TIMEOUT_S, RealCluster

pytestmark = pytest.mark.timeout(300)
LONG_TIMEOUT_S = 4 * TIMEOUT_S


def test_the_originals_of_a_grown_cluster_find_those_that_joined_later(tmp_path: Path) -> None:
    """Restarted replicas must find the cluster, although they know only former members.

    A cluster grows from three to five. The three first members are lost at once, so the other two
    are no majority, and one of them is recovered. The restarted replicas know only the three first
    members, none of which is a member now.
    """
    with RealCluster(tmp_path, 3) as cluster, cluster.client(timeout=LONG_TIMEOUT_S) as client:
        founding = cluster.servers
        originals = list(cluster.names)
        client.put("a", "1")
        cluster.add("ss-3")
        cluster.add("ss-4")
        wait_for_voters(client, *cluster.names)
        client.put("b", "2")
        cluster.kill(*originals)
        seen = wait_for(client, "no quorum", are_without_quorum)
        best = max(seen.values(), key=lambda one: (one.last_log_term, one.last_log_index))
        content = cluster.marker.read()
        assert content is not None
        words = ["--from", best.name, "--accept-data-loss"]
        for name in originals:
            words += ["--gone", name]
        identifier = content.cluster.cluster_id.hex()
        recovered = raftudp(cluster, "recover", *words, "--yes", identifier)
        assert recovered.returncode == 0, recovered.stderr
        cluster.start(*originals, servers=founding)
        wait_for_voters(client, *cluster.names)
        assert [item.key for item in client.list()] == [b"a", b"b"]
        assert client.epoch == 2


def are_without_quorum(seen: dict[str, StatusAnswer]) -> bool:
    """Whether only the later members are left, and have no leader."""
    return {name: one.state for name, one in seen.items()} == {
        "ss-3": "no-quorum",
        "ss-4": "no-quorum",
    }
