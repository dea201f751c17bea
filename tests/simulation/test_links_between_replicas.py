"""Replication on links with a rate, a queue and a delay. Simulated time is exact, so the goals are
ordinary assertions. The limits are those of one TCP stream on the same link.
"""

from random import Random
from statistics import median, quantiles
from typing import cast

import pytest

from raftudp.core.consensus.messages import AddressedMessage
from raftudp.core.store.commands import Put
from raftudp.server.replica.snapshots.compaction import Compaction
from raftudp.server.runtime.status.network_measurements import followers_of, paths_of
from raftudp.simulation.environment.links import Uplink
from raftudp.simulation.network.transport import PlainTransport
from tests.simulation.linked_cluster import MBIT, LinkedCluster

pytestmark = pytest.mark.usefixtures("ethernet")
SHORT_LOG = Compaction(entries=400, bytes=300_000)
"""An empty replica needs a snapshot."""
SMALL = Put(b"key", bytes(100))


def catch_up(
    link: Uplink, megabytes: int, compaction: Compaction, pause_us: int = 0
) -> tuple[float, float]:
    """The seconds until an empty replica has the data, and the bytes sent for each byte of it."""
    cluster = LinkedCluster(compaction)
    cluster.fill(megabytes)
    links = cluster.use(link)
    leader = cluster.leader
    name = cluster.wipe_follower()
    index = leader.state.commit_index
    if pause_us:
        cluster.pause_often(pause_us, 10 * pause_us, Random(1))
    before_bytes = links.sent_bytes[leader.name]
    seconds = cluster.wait_until(lambda: cluster.has_applied(name, index))
    assert cluster.checks.leaders == 1
    return seconds, (links.sent_bytes[leader.name] - before_bytes) / megabytes / 1e6


@pytest.mark.parametrize(
    ("link", "megabytes", "limit_s", "sent_limit"),
    [
        (Uplink(30_000, 10 * MBIT), 3, 1.3 * 2.6, 1.22),
        pytest.param(Uplink(30_000, 10 * MBIT), 10, 1.3 * 8.4, 1.22, marks=pytest.mark.release),
        pytest.param(Uplink(150_000, 100 * MBIT), 40, 1.3 * 4.8, 1.2, marks=pytest.mark.release),
        (Uplink(150_000, 1_000 * MBIT), 20, 1.3 * 2, 1.2),
        (Uplink(30_000, 100 * MBIT, loss=0.01), 20, 2 * 1.9, 1.3),
    ],
)
def test_a_snapshot_fills_the_link_and_is_sent_once(
    link: Uplink, megabytes: int, limit_s: float, sent_limit: float
) -> None:
    """Headers take 14%, and on a slow link the heartbeats 2%."""
    seconds, sent = catch_up(link, megabytes, SHORT_LOG)
    assert seconds < limit_s
    assert sent < sent_limit


@pytest.mark.parametrize("loss", [0.0, 0.05])
def test_entries_fill_the_link_and_only_lost_ones_are_sent_again(loss: float) -> None:
    """Headers take a quarter, because a datagram has room for one part of a command."""
    seconds, sent = catch_up(Uplink(30_000, 20 * MBIT, loss=loss), 2, Compaction())
    assert seconds < 1.3 * (1 + 6 * loss)
    assert sent < 1.27 * (1 + 2.5 * loss)


@pytest.mark.parametrize("compaction", [SHORT_LOG, Compaction()])
def test_a_catch_up_with_loss_and_pauses_sends_little_twice(compaction: Compaction) -> None:
    """A pause must neither let the window overflow the queue, nor make datagrams seem lost."""
    seconds, sent = catch_up(Uplink(12_000, 20 * MBIT, loss=0.02), 2, compaction, pause_us=60_000)
    assert seconds < 2 * 0.9
    assert sent < 1.3


@pytest.mark.parametrize(
    ("rtt_ms", "compaction"), [(30, SHORT_LOG), (30, Compaction()), (10, SHORT_LOG)]
)
def test_a_catch_up_at_most_doubles_the_time_of_a_small_write(
    rtt_ms: int, compaction: Compaction
) -> None:
    """The link has a queue of one second. There is no election."""
    cluster = LinkedCluster(compaction)
    cluster.fill(2)
    cluster.use(Uplink(rtt_ms * 1_000, 10 * MBIT, queue_us=1_000_000))
    caller = cluster.caller()
    caller.repeat(SMALL)
    cluster.wait(0.5)
    quiet_us = median(caller.took_us)
    name = cluster.wipe_follower()
    index = cluster.leader.state.commit_index
    caller.took_us.clear()
    cluster.wait_until(lambda: cluster.has_applied(name, index))
    assert quantiles(caller.took_us, n=10)[-1] < 2 * quiet_us
    assert cluster.checks.leaders == 1


@pytest.mark.parametrize(("clients", "loss"), [(1, 0.05), (16, 0.01), (16, 0.05)])
def test_a_datagram_lost_between_replicas_hardly_delays_small_writes(
    clients: int, loss: float
) -> None:
    """A write takes 60 ms without loss, and a repetition would take 35 ms more."""
    cluster = LinkedCluster()
    cluster.use(Uplink(30_000, 100 * MBIT))
    send = cluster.network.send
    random = Random(1)

    def send_or_lose(source: str, destination: str, packet: object) -> None:
        if not isinstance(packet, AddressedMessage) or random.random() >= loss:
            send(source, destination, packet)

    for process in cluster.pods.running():
        cast("PlainTransport", process.transport)._send = send_or_lose
    callers = [cluster.caller() for _ in range(clients)]
    for caller in callers:
        caller.repeat(SMALL)
    cluster.wait(2)
    for caller in callers:
        caller.took_us.clear()
    cluster.wait(24 / clients)
    took_us = [us for caller in callers for us in caller.took_us]
    assert quantiles(took_us, n=100)[-1] < 80_000


@pytest.mark.parametrize("rtt_ms", [1, 20])
def test_pauses_of_the_processes_are_not_taken_for_a_queue(rtt_ms: int) -> None:
    """On a busy machine each replica stands still for up to 20 ms, again and again."""
    cluster = LinkedCluster()
    cluster.use(Uplink(rtt_ms * 1_000, 20 * MBIT))
    cluster.pause_often(20_000, 10_000, Random(1))
    caller = cluster.caller()
    caller.repeat(Put(b"key", bytes(20_000)), at_a_time=16)
    cluster.wait(2)
    assert len(caller.took_us) > 0.7 * 2 * 50, "the leader's link allows 50 in a second"


def test_the_leader_tells_round_trip_and_loss() -> None:
    """Also while nothing is written. A message or its answer is lost."""
    cluster = LinkedCluster()
    cluster.use(Uplink(40_000, 100 * MBIT, loss=0.05))
    cluster.wait(30)
    status = cluster.leader.replica.status(cluster.leader.now_us())
    assert [each.smoothed_rtt_us for each in status.followers] == [pytest.approx(40_000, 0.02)] * 2
    assert followers_of(status).losses == pytest.approx((0.09, 0.09), abs=0.04)
    assert paths_of(status).round_trip_us is None


@pytest.mark.parametrize("rtt_ms", [250, 900])
def test_a_round_trip_that_makes_elections_slow_is_told(rtt_ms: int) -> None:
    """By the leader, which stays, and by the servers that try to elect the next one."""
    cluster = LinkedCluster()
    cluster.use(Uplink(rtt_ms * 1_000, 100 * MBIT))
    cluster.wait(8)
    leader = cluster.leader
    expected = (pytest.approx(rtt_ms * 1_000, 0.02), 300_000)
    assert leader.replica.status(leader.now_us()).long_round_trip == expected
    assert cluster.checks.leaders == 1
    if rtt_ms > 600:
        others = [one for one in cluster.pods.running() if one is not leader]
        leader.pause()
        cluster.wait_until(
            lambda: any(
                one.replica.status(one.now_us()).long_round_trip == expected for one in others
            )
        )
