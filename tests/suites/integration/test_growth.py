"""A cluster grows and shrinks under load, and by commands."""

from itertools import pairwise
from pathlib import Path

import pytest

from raftudp import Client
from raftudp.formats.wire.client_messages import StatusAnswer
from tests.suites.integration.cluster_status import answers, leader_of, wait_for, wait_for_voters
from tests.suites.integration.commands import shell
from tests.suites.integration.replicas import TIMEOUT_S, RealCluster, wait_until
from tests.suites.integration.writers import Writers, check_nothing_lost

pytestmark = pytest.mark.timeout(300)
STOP_TIMEOUT_S = 300
"""Longer than each of these tests, so that a replica ends only with permission."""
LONG_TIMEOUT_S = 2 * TIMEOUT_S
"""The time limit for a write during changes on a busy machine."""
LEAVING = ("--stop-timeout", str(STOP_TIMEOUT_S), "--on-stop", "leave")


def members(seen: dict[str, StatusAnswer]) -> set[str]:
    """The names of the members, according to the leader."""
    leader = leader_of(seen)
    return set() if leader is None else {member.name for member in leader.membership.members}


def wait_for_members(client: Client, *names: str) -> None:
    """Wait until exactly these are the members."""
    wait_for(client, f"members {names}", lambda seen: members(seen) == set(names))


def test_three_five_three(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """Two replicas join under load, and two others leave, one of which is the leader.

    The new ones become voters, the others end by themselves, and no write fails.
    """
    with (
        RealCluster(tmp_path, 3, options=LEAVING) as cluster,
        cluster.client(timeout=LONG_TIMEOUT_S) as client,
    ):
        with Writers(client, 3) as writers:
            writers.wait_for_more(100, TIMEOUT_S)
            cluster.add("ss-3")
            cluster.add("ss-4")
            wait_for_voters(client, "ss-3", "ss-4")
            wait_for_members(client, "ss-0", "ss-1", "ss-2", "ss-3", "ss-4")
            writers.wait_for_more(100, TIMEOUT_S)
            leader = cluster.leader(client)
            leaving = [leader, next(name for name in cluster.names if name != leader)]
            staying = [name for name in cluster.names if name not in leaving]
            cluster.terminate(*leaving)
            assert [cluster.wait_until_ended(name) for name in leaving] == [0, 0]
            for name in leaving:
                assert len(cluster.lines(name, "over")) <= 1, "it joined again after its removal"
            wait_for_members(client, *staying)
            writers.wait_for_more(100, TIMEOUT_S)
        check_nothing_lost(client, writers)
        assert not any(told.unknown or told.not_done for told in writers.told)
        times = sorted(moment for told in writers.told for moment in told.times)
        pause_s = max(later - earlier for earlier, later in pairwise(times))
        with capsys.disabled():
            print(f" {len(times)} writes, at most {pause_s * 1e3:.0f} ms between two of them;")


def test_members_by_hand(tmp_path: Path) -> None:
    """The shell removes a running follower and the leader, and adds them again.

    A removed replica must not join again by itself, even after a restart.
    """
    with RealCluster(tmp_path, 5) as cluster, cluster.client(timeout=LONG_TIMEOUT_S) as client:
        wait_for_voters(client, *cluster.names)
        client.put("a", "1")
        leader = cluster.leader(client)
        follower = next(name for name in cluster.names if name != leader)
        staying = set(cluster.names)
        for name in (follower, leader):
            staying.remove(name)
            removed = shell(cluster, f"member remove {name}")
            assert removed.returncode == 0, removed.stderr
            assert f"member add {name}" in removed.stdout
            wait_for_members(client, *staying)
            wait_for(client, f"{name} is out", lambda seen, name=name: is_out(seen, name))
        wait_until(lambda: "removed" in cluster.lines(follower, "state")[-1])
        for event in ("over", "state"):
            assert cluster.lines(follower, event)[-1]["level"] == "info"
        cluster.restart(follower)
        wait_for(client, f"{follower} is out", lambda seen: is_out(seen, follower))
        assert client.put("b", "2").revision
        assert not members(answers(client)) & {leader, follower}
        for name in (follower, leader):
            added = shell(cluster, f"member add {name}")
            assert added.returncode == 0, added.stderr
            wait_for_voters(client, name)
        shown = shell(cluster, "members")
        assert shown.returncode == 0, shown.stderr
        assert shown.stdout.count(" ready") == len(cluster.names)
        assert [item.key for item in client.list()] == [b"a", b"b"]


def is_out(seen: dict[str, StatusAnswer], name: str) -> bool:
    """Whether a replica reports that it was removed."""
    return name in seen and seen[name].is_dismissed and seen[name].state != "ready"
