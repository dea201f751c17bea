"""A replica that lost its data needs more than the log still contains.

It gets a snapshot while writes continue.
"""

import asyncio
from pathlib import Path

import pytest

from raftudp import Client
from tests.suites.integration.cluster_status import wait_for_voters
from tests.suites.integration.filling import (
    client_with_long_timeout,
    fill,
    key_of,
    loaded,
    value_of,
)
from tests.suites.integration.relay import DrawnFaults
from tests.suites.integration.replicas import RealCluster, time_s, until_timeout

pytestmark = pytest.mark.timeout(580)
KEYS = 10_000
VALUE_BYTES = 4_000
"""With its keys, the data is 40 MB, which is more than twice what the log keeps."""
OUTSTANDING = 512
WRITERS = 8
LONG_TIMEOUT_S = 240.0
SAMPLE = key_of(KEYS - 1)[:-2]
"""The prefix of a hundred keys."""


@pytest.mark.parametrize(
    ("loss", "datagram_bytes"),
    [pytest.param(0.0, 60_000, marks=pytest.mark.release), (0.05, 1_200)],
    ids=["loopback", "loss in small datagrams"],
)
def test_a_return_with_a_snapshot(
    loss: float, datagram_bytes: int, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """The restarted replica becomes a voter again, and has the same data as the leader.

    No write fails.
    """
    drawn_faults = DrawnFaults() if loss else None
    options = ("--datagram-bytes", str(datagram_bytes))
    with RealCluster(tmp_path, 3, drawn_faults, options) as cluster, cluster.client() as client:
        leader = cluster.leader(client)
        victim = next(name for name in cluster.names if name != leader)
        asyncio.run(forget_under_load(cluster, victim, loss))
        (installed,) = cluster.life(victim, "snapshot_installed")
        voter = cluster.became_voter(victim)
        assert voter is not None
        began_s = cluster.started_s[victim]
        with capsys.disabled():
            print(
                f" snapshot after {time_s(installed) - began_s:.2f} s, voter after"
                f" {time_s(voter) - began_s:.2f} s from the start of the process;"
            )
        check_equal(client, leader, victim)


async def forget_under_load(cluster: RealCluster, victim: str, loss: float) -> None:
    """Fill the store, kill a replica, and wait until its next instance is a voter."""
    async with client_with_long_timeout(cluster) as client:
        await fill(client, range(KEYS), VALUE_BYTES, OUTSTANDING)
        if loss:
            cluster.blow(DrawnFaults(loss=loss, seed=1))
        async with loaded(client, KEYS, VALUE_BYTES, WRITERS) as load:
            cluster.restart(victim)
            await asyncio.to_thread(wait_for_voter, cluster, victim)
        assert load.done > 0, "there were no writes in the meantime"
        assert load.failed == []
        if loss:
            cluster.blow(DrawnFaults())


def wait_for_voter(cluster: RealCluster, victim: str) -> None:
    """Wait until the replica's log says that it is a voter."""
    for _ in until_timeout(interval_s=0.2, timeout_s=LONG_TIMEOUT_S):
        if cluster.became_voter(victim) is not None:
            return
    raise AssertionError(f"{victim} did not become a voter again within {LONG_TIMEOUT_S} s")


def check_equal(client: Client, leader: str, victim: str) -> None:
    """Check that both have applied the same index, and have equal values for a hundred keys."""
    for _ in until_timeout():
        seen = wait_for_voters(client, leader, victim)
        if seen[leader].commit_index == seen[victim].last_applied == seen[leader].last_applied:
            break
    else:
        raise AssertionError(f"{victim} does not catch up with {leader}")
    one, other = (client.store(name, SAMPLE) for name in (leader, victim))
    assert one.items == other.items
    assert [item.key.decode() for item in one.items] == [
        key_of(number) for number in range(KEYS - 100, KEYS)
    ]
    assert all(
        item.value == value_of(number, VALUE_BYTES)
        for number, item in enumerate(one.items, KEYS - 100)
    )
