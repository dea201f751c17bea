"""A client that lists one server follows the other members to new addresses."""

from pathlib import Path

import pytest

from raftudp import Client, NotDone
from tests.suites.integration.cluster_status import wait_for, wait_for_voters
from tests.suites.integration.moved_clusters import THREE, new_addresses, with_same_key
from tests.suites.integration.replicas import TIMEOUT_S, RealCluster, wait_for_state, wait_until


def replace(cluster: RealCluster, name: str) -> None:
    """Replace a member by an empty replica at a new address, as the guide on members does."""
    cluster.kill(name)
    cluster.addresses.update(new_addresses(name))
    cluster.start(name)

    with cluster.client(timeout=TIMEOUT_S) as administrator:
        wait_for_voters(administrator, *THREE)


def addresses_in_status(client: Client) -> list[tuple[str | None, str]]:
    return [(report.name, report.server) for report in client.status()]


def test_status_and_the_diagnosis_follow_moved_members(tmp_path: Path) -> None:
    with RealCluster(tmp_path, 3) as cluster, cluster.client_of("ss-0") as client:
        wait_for_voters(client, *THREE)

        replace(cluster, "ss-1")
        replace(cluster, "ss-2")
        with cluster.client(timeout=TIMEOUT_S) as administrator:
            if cluster.leader(administrator) == "ss-0":  # a moved member must lead
                administrator.transfer("ss-1")

        wait_for_state(cluster, "ss-0", "ready")
        # Only a ready replica's answer moves a member, so a status during an election moves none.
        wait_until(lambda: addresses_in_status(client) == list(cluster.addresses.items()))
        assert client.explain().cause != "member-down"

        cluster.kill("ss-0")

        wait_for(client, "both moved members", lambda seen: seen.keys() == {"ss-1", "ss-2"})


@pytest.mark.parametrize("has_written", [True, False])
def test_another_cluster_at_the_listed_address_moves_no_member(
    tmp_path: Path, has_written: bool
) -> None:
    """Otherwise `stop` with a member's name would stop a replica of that cluster."""
    cluster = RealCluster(tmp_path, 3, options=("--stop-timeout", "0"))
    with cluster, cluster.client_of("ss-0") as client:
        if has_written:
            client.put("a", "1", timeout=TIMEOUT_S)
        wait_for_voters(client, *THREE)
        cluster.kill("ss-0")

        addresses = {"ss-0": cluster.addresses["ss-0"], **new_addresses("ss-1")}
        # While the server at that address is still empty, the others would make it their member.
        cluster.pause("ss-1", "ss-2")
        with with_same_key(cluster, addresses) as other:
            cluster.resume("ss-1", "ss-2")
            wait_for(client, "the other cluster", lambda seen: "ss-0" in seen)
            client.ask_status([addresses["ss-0"]], timeout=TIMEOUT_S)

            if has_written:
                client.stop("ss-1", timeout=TIMEOUT_S)
                wait_until(lambda: cluster.ended() or other.ended())
                assert cluster.ended() == ["ss-1"]
            else:
                # This client takes the listed server's cluster for its own, so it refuses.
                with pytest.raises(NotDone):
                    client.stop("ss-1", timeout=TIMEOUT_S)
