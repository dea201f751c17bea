"""Replicas are stopped at a bad time.

If two are stopped at once, they end one after the other. The last replica that has the data makes
sure that the others get it first.
"""

import time
from pathlib import Path
from typing import Any

import pytest

from raftudp.client.steps import AdminSteps
from raftudp.operations.administration.administrative_command import CommandSettings
from raftudp.operations.administration.quorum_recovery import recover
from tests.suites.integration.cluster_status import wait_for, wait_for_voters
from tests.suites.integration.replicas import TIMEOUT_S, RealCluster, time_s, until_timeout
from tests.suites.integration.writers import Writers, check_nothing_lost

pytestmark = pytest.mark.timeout(300)
STOP_TIMEOUT_S = 300
"""Longer than each of these tests."""
SHORT_STOP_TIMEOUT_S = 2
LONG_TIMEOUT_S = 2 * TIMEOUT_S


def first_to_end(cluster: RealCluster, names: list[str]) -> tuple[str, str]:
    """Wait until one of the two has ended. Returns it and the other one."""
    for _ in until_timeout():
        for name, other in (names, names[::-1]):
            if cluster.process(name).poll() is not None:
                return name, other
    raise AssertionError(f"none of {names} ends")


def first_known_voter_s(cluster: RealCluster, name: str) -> float:
    """When any replica first knew that the latest instance of `name` was a voter.

    The leader knows it first. A replica with the leader's permission may end a millisecond before
    the new voter itself knows.
    """
    instance_id = cluster.lines(name, "incarnation")[-1]["incarnation"]
    known = [
        time_s(line)
        for member in cluster.names
        for line in cluster.lines(member, "membership_in_force")
        if line["slots"].get(name) == instance_id
    ]
    assert known, f"{name} is no voter yet"
    return min(known)


@pytest.mark.parametrize(
    "whose", [pytest.param("two followers", marks=pytest.mark.release), "the leader and a follower"]
)
def test_two_of_three_at_once(whose: str, tmp_path: Path) -> None:
    """Two of three replicas are stopped at once.

    The second one runs until the first one was restarted empty, as Kubernetes does, and is a voter
    again. Clients are not disturbed, and no acknowledged write is lost.
    """
    options = ("--stop-timeout", str(STOP_TIMEOUT_S))
    with (
        RealCluster(tmp_path, 3, options=options) as cluster,
        cluster.client(timeout=LONG_TIMEOUT_S) as client,
    ):
        before = wait_for_voters(client, *cluster.names)
        leader = cluster.leader(client)
        followers = [name for name in cluster.names if name != leader]
        leaving = followers if whose == "two followers" else [leader, followers[0]]
        with Writers(client, 3) as writers:
            writers.wait_for_more(50, TIMEOUT_S)
            cluster.terminate(*leaving)
            first, second = first_to_end(cluster, leaving)
            assert cluster.wait_until_ended(first) == 0
            writers.wait_for_more(200, TIMEOUT_S)
            assert cluster.process(second).poll() is None, (
                "the second replica must wait for the first one"
            )
            cluster.start(first)
            assert cluster.wait_until_ended(second) == 0
            stopped = cluster.lines(second, "stopped")[-1]
            assert first_known_voter_s(cluster, first) <= time_s(stopped)
            writers.wait_for_more(50, TIMEOUT_S)
            cluster.start(second)
            gone = tuple(before[name].instance_id for name in leaving)
            wait_for_voters(client, *cluster.names, not_as=gone)
        check_nothing_lost(client, writers)
        assert not any(told.unknown or told.not_done for told in writers.told)


def test_a_stop_without_permission_ends_after_its_timeout(tmp_path: Path) -> None:
    """The first replica does not restart, so the second one gets no permission to stop.

    It ends after its stop timeout.
    """
    options = ("--stop-timeout", str(SHORT_STOP_TIMEOUT_S))
    with RealCluster(tmp_path, 3, options=options) as cluster, cluster.client() as client:
        wait_for_voters(client, *cluster.names)
        leader = cluster.leader(client)
        leaving = [name for name in cluster.names if name != leader]
        cluster.terminate(*leaving)
        first, second = first_to_end(cluster, leaving)
        assert cluster.wait_until_ended(first) == 0
        assert cluster.wait_until_ended(second) == 0
        assert wait_for(client, "an answer", bool).keys() == {leader}


def test_the_last_copy_outlives_the_stop_of_its_replica(tmp_path: Path) -> None:
    """The only replica with the data is told to stop.

    It keeps running after its stop timeout until the cluster was recovered from it and the others
    have the data, and it logs the reason.
    """
    options = ("--stop-timeout", str(SHORT_STOP_TIMEOUT_S), "--last-copy-timeout", "300")
    with RealCluster(tmp_path, 3, options=options) as cluster, cluster.client() as client:
        wait_for_voters(client, *cluster.names)
        client.put("a", "1")
        *forgetful, survivor = cluster.names
        cluster.restart(*forgetful)
        wait_for_line(cluster, survivor, "quorum_lost")
        cluster.terminate(survivor)
        told = wait_for_line(cluster, survivor, "last_copy_is_to_stop")
        assert "raftudp recover" in told["what_to_do"]
        time.sleep(1.5 * SHORT_STOP_TIMEOUT_S)
        assert cluster.process(survivor).poll() is None
        servers = list(cluster.addresses.items())
        settings = CommandSettings(TIMEOUT_S)
        recover(
            servers,
            cluster.marker,
            AdminSteps(client),
            settings,
            survivor=survivor,
            confirm=lambda *_: True,
        )
        assert cluster.wait_until_ended(survivor) == 0
        item = client.get("a")
        assert item is not None
        assert item.value == b"1"


def wait_for_line(cluster: RealCluster, name: str, event: str) -> dict[str, Any]:
    """Wait for the first log line of a replica with this event."""
    for _ in until_timeout():
        lines = cluster.lines(name, event)
        if lines:
            return lines[0]
    raise AssertionError(f"{name} does not say {event}")
