"""Senders with a `Path` on a simulated link: rate, queue, loss and fairness."""

from statistics import mean, median

import pytest

from raftudp.core.congestion.path import (
    BURST_DATAGRAMS,
    FIRST_WINDOW_DATAGRAMS,
    NEVER,
    SMALLEST_WINDOW_DATAGRAMS,
    Path,
)
from raftudp.limits import IN_FLIGHT_BYTES_MAXIMUM
from raftudp.simulation.environment.links import Uplink
from tests.core.congestion.streams import DATAGRAM_BYTES, MBIT, Bottleneck, RenoStream, Stream

pytestmark = pytest.mark.thorough


def shares(bottleneck: Bottleneck, streams: list[Stream | RenoStream], seconds: int) -> list[float]:
    """The share of the link that each stream gets from now on."""
    before = [stream.arrived_bytes for stream in streams]
    bottleneck.queues_us.clear()
    bottleneck.run(seconds)
    capacity = seconds * bottleneck.link.bytes_per_second
    return [(s.arrived_bytes - b) / capacity for s, b in zip(streams, before, strict=True)]


@pytest.mark.parametrize("rtt_ms", [1, 30, 300])
@pytest.mark.parametrize("loss", [0.0, 0.01, 0.05])
def test_a_stream_fills_the_link_with_a_short_queue(rtt_ms: int, loss: float) -> None:
    """Random loss costs little, and a queue of one second is not filled."""
    bottleneck = Bottleneck(Uplink(rtt_ms * 1_000, 10 * MBIT, 1_000_000, loss))
    stream = Stream(bottleneck)
    bottleneck.run(1 + rtt_ms / 100)
    assert shares(bottleneck, [stream], 4)[0] > 0.87 - 2 * loss
    assert median(bottleneck.queues_us) < rtt_ms * 500 + 4_000
    assert stream.path.loss == pytest.approx(loss, abs=0.025)


def test_a_short_queue_does_not_overflow_all_the_time() -> None:
    """The sender can't see such a queue in the round trip, only in the losses."""
    bottleneck = Bottleneck(Uplink(60_000, 20 * MBIT, 3_000))
    stream = Stream(bottleneck)
    bottleneck.run(2)
    before_bytes = stream.sent_bytes
    (share,) = shares(bottleneck, [stream], 4)
    assert share > 0.8
    assert stream.sent_bytes - before_bytes < 1.1 * share * 4 * 20 * MBIT


@pytest.mark.parametrize("rtt_ms", [5, 30, 100])
def test_streams_share_a_link_and_do_not_drive_the_queue_up(rtt_ms: int) -> None:
    """Later streams take the queue of the earlier ones for a part of the round trip at first."""
    bottleneck = Bottleneck(Uplink(rtt_ms * 1_000, 5 * MBIT, 1_000_000))
    streams: list[Stream | RenoStream] = []
    for _ in range(3):
        streams.append(Stream(bottleneck))
        bottleneck.run(3)
    assert min(shares(bottleneck, streams, 8)) > 0.2
    assert median(bottleneck.queues_us) < rtt_ms * 700 + 20_000


@pytest.mark.parametrize("rtt_ms", [10, 30, 100])
def test_a_tcp_stream_gets_a_third_of_the_link_and_leaves_some(rtt_ms: int) -> None:
    """TCP fills the queue. That must not silence a sender that looks at the delay."""
    bottleneck = Bottleneck(Uplink(rtt_ms * 1_000, 10 * MBIT))
    stream = Stream(bottleneck)
    bottleneck.run(1)
    ours, theirs = shares(bottleneck, [stream, RenoStream(bottleneck)], 10)
    assert theirs > 1 / 3
    assert ours > 0.05


@pytest.mark.parametrize(("rtt_ms", "queue_ms"), [(10, 5), (30, 5), (30, 10)])
def test_a_tcp_stream_gets_a_fair_share_of_a_short_queue(rtt_ms: int, queue_ms: int) -> None:
    """The queue is too short to slow down a sender that only looks at the delay."""
    bottleneck = Bottleneck(Uplink(rtt_ms * 1_000, 10 * MBIT, queue_ms * 1_000))
    stream = Stream(bottleneck)
    bottleneck.run(1)
    reno = RenoStream(bottleneck)
    bottleneck.run(2 + rtt_ms / 30)
    assert min(shares(bottleneck, [stream, reno], 5 + rtt_ms // 10)) > 1 / 3


def test_a_fast_path_gets_runs_and_its_socket_buffer_does_not_overflow() -> None:
    """A buffer of 212,992 bytes holds 135 kB of datagrams. Here the receiver is the limit, and it
    acknowledges each datagram alone.
    """
    rate = 1_600 * MBIT
    bottleneck = Bottleneck(Uplink(200, rate, 135_000 * 1_000_000 // rate))
    stream = Stream(bottleneck)
    bottleneck.run(0.06)
    stream.runs.clear()
    before_bytes = stream.arrived_bytes
    bottleneck.run(0.02)
    arrived_bytes = stream.arrived_bytes - before_bytes
    assert arrived_bytes > 0.95 * 0.02 * rate
    assert stream.sent_bytes < 1.1 * arrived_bytes
    assert mean(stream.runs) > 4


@pytest.mark.parametrize("is_cut", [False, True])
def test_the_window_shrinks_after_timeouts_unless_the_receiver_only_paused(is_cut: bool) -> None:
    """RFC 9002, section 7.6. Then it grows as at the start."""
    link = Uplink(30_000, 20 * MBIT)
    bottleneck = Bottleneck(link)
    stream = Stream(bottleneck)
    bottleneck.run(1)
    if is_cut:
        bottleneck.change(link._replace(loss=1))
    else:
        stream.pause(500_000)
    bottleneck.run(0.499)
    bottleneck.change(link)
    delivered_bytes = stream.path.delivered_bytes
    while stream.path.delivered_bytes == delivered_bytes:
        bottleneck.run(0.001)
    assert (stream.path.window_bytes == SMALLEST_WINDOW_DATAGRAMS * DATAGRAM_BYTES) == is_cut
    bottleneck.run(0.5)
    assert shares(bottleneck, [stream], 1)[0] > 0.85


@pytest.mark.parametrize(("before_ms", "after_ms"), [(1, 100), (30, 45), (100, 10)])
def test_a_stream_follows_a_change_of_the_route(before_ms: int, after_ms: int) -> None:
    """A longer route looks like a queue. On a shorter one, nearly the whole window is lost."""
    bottleneck = Bottleneck(Uplink(before_ms * 1_000, 20 * MBIT))
    stream = Stream(bottleneck)
    bottleneck.run(1.5)
    bottleneck.change(Uplink(after_ms * 1_000, 20 * MBIT))
    bottleneck.run(2)
    assert shares(bottleneck, [stream], 2)[0] > 0.8


def test_the_first_window_leaves_at_once_and_later_ones_are_paced() -> None:
    """Without a round trip there is no pace."""
    path = Path(DATAGRAM_BYTES)
    sent = []
    while path.may_send(0):
        sent.append(path.sent(DATAGRAM_BYTES, 0))
    assert (len(sent), path.next_send_us()) == (FIRST_WINDOW_DATAGRAMS, NEVER)
    path.arrived(len(sent), path.in_flight_bytes, sent[-1], 100_000)
    while path.may_send(100_000):
        path.sent(DATAGRAM_BYTES, 100_000)
    assert path.in_flight_bytes <= (BURST_DATAGRAMS + 2) * DATAGRAM_BYTES < path.window_bytes
    assert 100_000 < path.next_send_us() < 105_000
    assert path.may_send(path.next_send_us())


def test_one_probe_leaves_after_a_timeout() -> None:
    """At once, although the window is full."""
    path = Path(DATAGRAM_BYTES)
    path.sent(path.window_bytes, 0)
    path.timed_out()
    assert (path.may_send(1), path.next_send_us()) == (True, 0)
    path.sent(DATAGRAM_BYTES, 1)
    assert (path.may_send(1), path.next_send_us()) == (False, NEVER)


def test_the_window_has_a_limit() -> None:
    """However fast the path is."""
    path = Path(60_000)
    now_us = 0
    for _ in range(20):
        sent = path.sent(path.window_bytes, now_us)
        now_us += 100_000
        path.arrived(1, sent.size_bytes, sent, now_us)
    assert path.window_bytes == IN_FLIGHT_BYTES_MAXIMUM


def test_a_heartbeat_does_not_measure_the_base_before_the_queue_is_drained() -> None:
    """It would take the queue for the base, and the window would double."""
    bottleneck = Bottleneck(Uplink(90_000, 10 * MBIT, 1_000_000))
    path = Stream(bottleneck).path
    bottleneck.run(1)
    while 1.5 * path.window_bytes > path.in_flight_bytes:
        bottleneck.run(0.005)
    heartbeat = path.sent(0, bottleneck.schedule.now_us)
    path.arrived(1, 0, heartbeat, bottleneck.schedule.now_us + 120_000)
    assert path.idle_rtt_us < 95_000


def test_the_first_window_follows_the_size_of_datagrams() -> None:
    """A window that was measured does not."""
    path = Path(DATAGRAM_BYTES)
    path.resize(9_000)
    assert path.window_bytes == FIRST_WINDOW_DATAGRAMS * 9_000
    path.arrived(1, 9_000, path.sent(9_000, 0), 1_000)
    before_bytes = path.window_bytes
    path.resize(DATAGRAM_BYTES)
    assert path.window_bytes == before_bytes
