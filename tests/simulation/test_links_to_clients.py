"""How fast clients are on links with a rate, a delay and loss. Simulated time is exact."""

import math
import statistics
from collections.abc import Callable
from pathlib import Path

import pytest

from raftudp.client.requests import ClientOperation, Get, ListKeys, Question
from raftudp.client.results import Fetched, Listing, Value
from raftudp.core.consensus.vocabulary import Cluster
from raftudp.core.store.commands import Put
from raftudp.errors import ClientError
from raftudp.formats.wire.client_messages import Backup, BackupSaved, WriteAnswer
from raftudp.limits import MIB
from raftudp.operations.administration.administrative_command import CommandSettings
from raftudp.operations.administration.backup import back_up
from raftudp.server.replica.requests import large_messages
from raftudp.simulation.environment.links import Uplink
from raftudp.simulation.network.transport import AnswerPacket
from tests.simulation.linked_cluster import MBIT, TIMEOUT_US, Caller, LinkedCluster

pytestmark = pytest.mark.usefixtures("ethernet")
FAST = Uplink(200, 10_000 * MBIT)
MB = 1_000_000


def tcp_s(link: Uplink, size_bytes: int) -> float:
    """What TCP with BBR needs on an open connection; on real links it is never faster.

    Its window begins with ten segments, and doubles in each round trip until the link is full.
    """
    rtt_s = link.rtt_us / 1e6
    rate = link.bytes_per_second * 1448 / 1500
    rounds = max(0, math.log2(min(rate * rtt_s, size_bytes) / 14_480))
    return rtt_s * rounds + size_bytes / rate + rtt_s / 2


class Reader(Caller):
    """A client whose results are kept. It is also the source of a backup."""

    def __init__(self, cluster: LinkedCluster) -> None:
        super().__init__("reader", cluster._new_environment(cluster.pods.wanted))
        cluster._callers[self.name] = self
        self._cluster = cluster
        self._results: dict[int, Value | ClientError] = {}
        self.result_of(Get(b"first"))

    def _complete(self, handle: int, value: Value | ClientError, cluster: Cluster | None) -> None:
        self._results[handle] = value

    def begin(self, operation: ClientOperation, timeout_s: float = TIMEOUT_US / 1e6) -> Callable:
        now_us = self._schedule.now_us
        handle = self._session.submit(operation, now_us, now_us + int(timeout_s * 1e6))
        self._settle()

        def wait() -> Value:
            self._cluster.wait_until(lambda: handle in self._results)
            result = self._results.pop(handle)
            if isinstance(result, ClientError):
                raise result
            return result

        return wait

    def result_of(self, operation: ClientOperation) -> Value:
        return self.begin(operation)()

    def fetch_backup(
        self, token: bytes, number: int, server: str | None, *, timeout: float
    ) -> Fetched:
        return self.begin(Question(Backup(0, token, number), server), timeout)()

    def ask_for_block(
        self, token: bytes, number: int, server: str, *, timeout: float
    ) -> Callable[[], Fetched]:
        return self.begin(Question(Backup(0, token, number), server), timeout)

    def report_backup(self, token: bytes, server: str | None, *, timeout: float) -> None:
        self.begin(Question(BackupSaved(0, token), server), timeout)()

    def now_s(self) -> float:
        return self._schedule.now_us / 1e6

    def back_up(self, file: Path) -> float:
        """Returns the seconds until the data had arrived."""
        began_s = self.now_s()
        back_up(self, file, CommandSettings(60, clock=self.now_s, sleep=self._cluster.wait))
        return self.now_s() - began_s


def filled(size_bytes: int, value_bytes: int = 50_000) -> LinkedCluster:
    """A cluster with so much data."""
    cluster = LinkedCluster()
    cluster.use(FAST)
    caller = cluster.caller()
    for number in range(size_bytes // value_bytes):
        caller.submit(Put(b"%08d" % number, bytes(value_bytes)))
        cluster.wait_until(lambda: len(caller._began_us) < 10)
    cluster.wait_until(lambda: caller.is_idle)
    return cluster


@pytest.fixture
def four_mb() -> LinkedCluster:
    cluster = filled(4 * MB)
    cluster.wait(2)  # until the second follower has all data too
    return cluster


@pytest.mark.parametrize(
    ("rtt_ms", "mbit", "value_bytes"),
    [
        (30, 100, 2_000),
        pytest.param(150, 100, 2_000, marks=pytest.mark.release),
        pytest.param(30, 100, 20_000, marks=pytest.mark.release),
        (150, 100, 20_000),
        (30, 5, 20_000),
    ],
)
def test_many_large_writes_reach_what_the_links_allow(
    rtt_ms: int, mbit: int, value_bytes: int
) -> None:
    """A write takes two round trips, and the leader's uplink carries it twice. A write that waits
    at the leader is not sent again.
    """
    cluster = LinkedCluster()
    links = cluster.use(Uplink(rtt_ms * 1_000, mbit * MBIT))
    caller = cluster.caller()
    caller.repeat(Put(b"key", bytes(value_bytes)), 64)
    cluster.wait_until(lambda: len(caller.took_us) >= 5 * 64)
    rate = 64 / (statistics.mean(caller.took_us[-2 * 64 :]) / 1e6)
    limit = min(64 / (2 * rtt_ms / 1e3), mbit * MBIT / (2 * value_bytes * 1.15))
    assert rate >= 0.8 * limit
    assert links.sent_bytes[caller.name] <= 1.5 * value_bytes * (len(caller.took_us) + 64)


@pytest.mark.parametrize(("rtt_ms", "mbit"), [(150, 100), (300, 1_000), (1, 5)])
def test_the_largest_value_takes_about_as_long_as_with_tcp(rtt_ms: int, mbit: int) -> None:
    """A write goes to the leader and then to two followers. A read needs a round trip to one."""
    cluster = LinkedCluster()
    link = Uplink(rtt_ms * 1_000, mbit * MBIT)
    cluster.use(link)
    caller = cluster.caller()
    put_s = cluster.call(caller, Put(b"a", bytes(MIB)))
    cluster.wait(3)  # until the second follower has it too
    get_s = cluster.call(caller, Get(b"a"))
    assert get_s <= 1.2 * tcp_s(link, MIB)
    assert put_s <= (3 if rtt_ms > 1 else 3.6) * tcp_s(link, MIB)


@pytest.mark.parametrize(("rtt_ms", "mbit", "loss"), [(30, 20, 0), (150, 20, 0), (30, 20, 0.01)])
def test_a_backup_fills_the_link(
    four_mb: LinkedCluster, rtt_ms: int, mbit: int, loss: float, tmp_path: Path
) -> None:
    """Little is sent twice."""
    link = Uplink(rtt_ms * 1_000, mbit * MBIT, loss=loss)
    links = four_mb.use(link)
    took_s = Reader(four_mb).back_up(tmp_path / "backup")
    assert took_s <= 1.3 * tcp_s(link, 4 * MB) + 3 * rtt_ms / 1e3  # to begin, and to report the end
    assert links.sent_bytes[four_mb.leader.name] <= 1.3 * 4 * MB


def test_a_backup_delays_small_writes_little(four_mb: LinkedCluster, tmp_path: Path) -> None:
    """The queue could hold one second. There is no election."""
    four_mb.use(Uplink(30_000, 10 * MBIT, queue_us=1_000_000))
    writer = four_mb.caller()
    term = four_mb.leader.state.current_term
    alone_s = four_mb.call(writer, Put(b"small", b""))
    writer.repeat(Put(b"small", b""))
    Reader(four_mb).back_up(tmp_path / "backup")
    writer._next = None
    assert max(writer.took_us) / 1e6 <= 3 * alone_s
    assert statistics.median(writer.took_us) / 1e6 <= 2 * alone_s
    assert four_mb.leader.state.current_term == term


@pytest.mark.parametrize("loss", [0, 0.02])
def test_a_list_does_not_wait_for_each_page(four_mb: LinkedCluster, loss: float) -> None:
    """It waits only after the first one. Watches read their first contents in the same way."""
    link = Uplink(300_000, 100 * MBIT, loss=loss)
    links = four_mb.use(link)
    reader = Reader(four_mb)
    began_s = reader.now_s()
    listing = reader.result_of(ListKeys(b"0"))
    assert isinstance(listing, Listing)
    assert [item.key for item in listing.items] == [b"%08d" % n for n in range(80)]
    assert reader.now_s() - began_s <= (2 if loss else 1.3) * tcp_s(link, 4 * MB)
    assert links.sent_bytes[four_mb.leader.name] <= 1.3 * 4 * MB


def test_a_long_page_ends_at_its_size_and_a_list_at_its_limit(four_mb: LinkedCluster) -> None:
    """The replica sends no further pages."""
    links = four_mb.use(FAST)
    reader = Reader(four_mb)
    page = reader.result_of(ListKeys(b"0", is_one_page=True, page_bytes=1_500_000))
    assert isinstance(page, Listing) and page.more and 30 <= len(page.items) <= 42
    limited = reader.result_of(ListKeys(b"0", limit=25))
    assert isinstance(limited, Listing) and limited.items == page.items[:25]
    four_mb.wait(0.1)
    assert links.sent_bytes[four_mb.leader.name] <= 1.3 * 50_000 * (len(page.items) + 25)


def test_many_clients_get_their_answers_within_the_memory_limit(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """There is memory for a tenth of the answers. The others are asked for again."""
    monkeypatch.setattr(large_messages, "TRANSFER_BYTES_MAXIMUM", 200_000)
    cluster = LinkedCluster()
    cluster.use(Uplink(10_000, 100 * MBIT))
    cluster.call(cluster.caller(), Put(b"a", bytes(10_000)))
    callers = [cluster.caller() for _ in range(200)]
    term = cluster.leader.state.current_term
    messages = cluster.leader.replica.service.sender.large_messages
    sizes = []
    for caller in callers:
        caller.submit(Get(b"a"))

    def are_answered() -> bool:
        sizes.append(messages.outgoing_bytes)
        return all(caller.is_idle for caller in callers)

    cluster.wait_until(are_answered)
    cluster.wait(1)
    assert 150_000 < max(sizes) <= 200_000
    assert messages.outgoing_bytes == 0
    assert cluster.leader.state.current_term == term


def test_many_large_answers_at_once_cause_no_election() -> None:
    """The first windows of all clients together would fill the queue of one second."""
    cluster = LinkedCluster()
    cluster.use(FAST)
    cluster.call(cluster.caller(), Put(b"a", bytes(40_000)))
    writer, *readers = (cluster.caller() for _ in range(81))
    cluster.use(Uplink(30_000, 20 * MBIT, queue_us=1_000_000))
    term = cluster.leader.state.current_term
    writer.repeat(Put(b"small", b""))
    for reader in readers:
        reader.submit(Get(b"a"))
    took_s = cluster.wait_until(lambda: all(reader.is_idle for reader in readers))
    assert took_s <= 1.5 * 80 * 40_000 / (20 * MBIT)
    assert max(writer.took_us) < 250_000
    assert cluster.leader.state.current_term == term


@pytest.mark.parametrize(("loss", "p99_ms"), [(0.01, 200), (0.05, 300)])
def test_a_lost_write_is_repeated_soon(loss: float, p99_ms: int) -> None:
    """Without loss it takes 60 ms. A write of etcd that loses a packet takes about 300 ms."""
    took_us: list[int] = []
    for seed in (1, 2, 3):  # one run has only ten writes above the percentile
        cluster = LinkedCluster(seed=seed)
        cluster.use(Uplink(30_000, 100 * MBIT, loss=loss))
        callers = [cluster.caller() for _ in range(4)]
        for caller in callers:
            caller.repeat(Put(b"small", b""))
        cluster.wait(20)
        took_us += [one for caller in callers for one in caller.took_us]
    took_us.sort()
    assert took_us[len(took_us) * 99 // 100] <= p99_ms * 1_000


@pytest.mark.parametrize("has_measured_path", [False, True])
def test_an_outage_does_not_delay_the_repetition_of_a_large_write(has_measured_path: bool) -> None:
    """The client is cut off for 4 s while it sends the parts, and then the answer is lost."""
    cluster = LinkedCluster()
    cluster.use(Uplink(1_000, 1_000 * MBIT))
    caller = cluster.caller()
    write = Put(b"key", bytes(200_000))
    if has_measured_path:
        cluster.call(caller, write)

    outage_end_us = cluster.schedule.now_us + 4_000_000
    send = cluster.network._send
    lost_answers = []

    def send_or_lose(source: str, destination: str, packet: object) -> None:
        if caller.name in (source, destination) and cluster.schedule.now_us < outage_end_us:
            return
        is_result = isinstance(packet, AnswerPacket) and isinstance(packet.answer, WriteAnswer)
        if is_result and not lost_answers:
            lost_answers.append(packet)
            return
        send(source, destination, packet)

    cluster.network._send = send_or_lose
    took_s = cluster.call(caller, write)

    assert lost_answers
    assert took_s < 6


@pytest.mark.parametrize(("rtt_ms", "mbit"), [(30, 2), (30, 0.3), (600, 2)])
def test_a_large_write_on_a_slow_link_is_sent_once(rtt_ms: int, mbit: float) -> None:
    """Its answer takes twice as long as its transfer, because two followers need it."""
    cluster = LinkedCluster()
    links = cluster.use(Uplink(rtt_ms * 1_000, int(mbit * MBIT), queue_us=2_000_000))
    caller = cluster.caller()

    cluster.call(caller, Put(b"key", bytes(100_000)))

    assert links.sent_bytes[caller.name] < 1.5 * 100_000
