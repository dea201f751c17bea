"""A lone reader, whose reads become confirmed reads, together with the previous release."""

import re
from pathlib import Path

import pytest

from raftudp import Client, __version__
from tests.suites.integration.http_gateway.callers import Http
from tests.suites.integration.released_version import (
    NEW,
    check_all_understood,
    cluster_of,
    roll,
    run_program,
)
from tests.suites.integration.replicas import STABLE_LEADER, TIMEOUT_S, RealCluster, wait_until
from tests.suites.released.sources import PREVIOUS

pytestmark = pytest.mark.timeout(300)


def has_received(cluster: RealCluster, name: str, message: str) -> bool:
    metrics = Http(cluster.http[name])("GET /metrics").body.decode()
    return bool(re.search(rf'messages_received_total{{type="{message}"}} [1-9]', metrics))


def read_alone(release: str, cluster: RealCluster) -> None:
    version = __version__ if release == NEW else release
    assert run_program(release, cluster, "read_alone") == version
    check_all_understood(cluster)


def make_leader(cluster: RealCluster, client: Client, name: str) -> None:
    client.transfer(name)
    wait_until(lambda: cluster.leader(client) == name)


def test_a_lone_reader_sees_each_write_during_an_upgrade(tmp_path: Path) -> None:
    """The previous release is the leader, then the followers, then one follower and the client."""
    with (
        cluster_of(PREVIOUS, "disk", tmp_path, options=STABLE_LEADER) as cluster,
        cluster.client(timeout=TIMEOUT_S) as client,
    ):
        last = cluster.leader(client)
        first, second = (name for name in cluster.names if name != last)

        roll(cluster, client, NEW, first)
        read_alone(NEW, cluster)

        make_leader(cluster, client, first)
        read_alone(NEW, cluster)
        wait_until(lambda: has_received(cluster, first, "InvitationRequest"))

        roll(cluster, client, NEW, second)

        def reads_are_confirmed() -> bool:
            read_alone(NEW, cluster)  # on a busy machine, the follower can lose each trial
            return has_received(cluster, first, "ConfirmedRead")

        wait_until(reads_are_confirmed)
        read_alone(PREVIOUS, cluster)
