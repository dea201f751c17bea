"""A peer gets batches only while pairs of probes reach it, and only lost batches are blamed."""

import errno
import struct
from collections.abc import Callable, Iterator
from contextlib import closing
from random import Random
from typing import Any, cast

import pytest

from raftudp.core.congestion.path import NEVER
from raftudp.formats.wire.client_messages import Part, probe_arrived
from raftudp.formats.wire.codec import decode_request, encode_message
from raftudp.limits import PATHS_MAXIMUM
from raftudp.system.network.batch_path import BatchFault
from raftudp.system.network.block_path import PAUSE_BYTES_MINIMUM
from raftudp.system.network.paths import CHECK_INTERVAL_US, WORTHWHILE_BYTES, Paths
from raftudp.system.network.udp import Datagram, SocketAddress, UdpSocket

SECOND_US = 1_000_000
STEP_US = 10_000
NOTICED_US = CHECK_INTERVAL_US + 200_000
"""The time within which a change of the kernel is noticed."""
PEER = ("10.0.0.2", 6000)
DATA = b"data"

type Offload = Callable[[list[bytes]], list[bytes]]
"""Returns those datagrams of a batch that leave the machine intact."""


def healthy(batch: list[bytes]) -> list[bytes]:
    return batch


def loses_all(_batch: list[bytes]) -> list[bytes]:
    return []


def loses_equal_sizes(batch: list[bytes]) -> list[bytes]:
    return [] if len(batch[0]) == len(batch[-1]) else batch


def keeps_first(batch: list[bytes]) -> list[bytes]:
    return batch[:1]


def keeps_last(batch: list[bytes]) -> list[bytes]:
    return batch[-1:]


def repeats_first(batch: list[bytes]) -> list[bytes]:
    return batch[:1] * len(batch)


def refuses(_batch: list[bytes]) -> list[bytes]:
    raise OSError(errno.EIO, "no checksum offload")


class Kernel:
    """Takes the place of the system's socket."""

    family = None

    def __init__(self) -> None:
        self.offload: Offload = healthy
        self.calls = 0
        self.sent: list[bytes] = []

    def setsockopt(self, *_: int) -> None:
        pass

    def sendto(self, data: bytes, _address: SocketAddress) -> None:
        self.calls += 1
        self.sent.append(data)

    def sendmsg(self, buffers: list[bytes], ancillary: list[Any], *_: object) -> None:
        self.calls += 1
        (size,) = struct.unpack("=H", ancillary[0][2])
        data = b"".join(buffers)
        self.sent += self.offload([data[at : at + size] for at in range(0, len(data), size)])


class Sender:
    """A real `UdpSocket` and its `Paths` on such a kernel, with a peer that acknowledges probes."""

    def __init__(self, udp_socket: UdpSocket, kernel: Kernel) -> None:
        self.socket = udp_socket
        self.kernel = kernel
        self.address = PEER
        self.faults: list[BatchFault] = []
        self.paths = Paths(udp_socket, 60_000, self._encrypt, on_fault=self.faults.append)
        self.loss = 0.0
        """The share of lost datagrams in each direction."""
        self.now_us = SECOND_US
        self._random = Random(1)

    def _encrypt(self, _receiver: int, probe: Part) -> Datagram:
        return encode_message(probe), self.address

    def run(self, duration_us: int, *, is_used: bool = True) -> None:
        for _ in range(duration_us // STEP_US):
            if is_used:
                self.paths.note_sent(0, WORTHWHILE_BYTES)
            self.paths.send_probes(self.now_us)
            self.now_us += STEP_US

            for data in self.kernel.sent:
                if self._random.random() < (1 - self.loss) ** 2:
                    answer = probe_arrived(cast("Part", decode_request(data)))
                    self.paths.acknowledge(0, answer, self.now_us)
            self.kernel.sent.clear()

    def calls_for_three(self, address: SocketAddress = PEER) -> int:
        """Send three datagrams, which must all leave intact. Returns the number of system calls."""
        before = self.kernel.calls
        self.socket.send_batch([(DATA, address)] * 3)
        assert self.kernel.sent == [DATA] * 3
        self.kernel.sent.clear()
        return self.kernel.calls - before


@pytest.fixture
def sender(monkeypatch: pytest.MonkeyPatch) -> Iterator[Sender]:
    kernel = Kernel()
    with closing(UdpSocket("127.0.0.1", 0)) as udp_socket, monkeypatch.context() as patched:
        patched.setattr(udp_socket, "_socket", kernel)
        patched.setattr(udp_socket, "has_gso", True)
        patched.setattr(udp_socket, "route_bytes", lambda _: 1_472)
        yield Sender(udp_socket, kernel)


def test_batches_begin_after_one_round_trip_and_cost_one_call_in_each_round(sender: Sender) -> None:
    assert sender.calls_for_three() == 3
    sender.run(STEP_US)
    assert sender.calls_for_three() == 1

    sender.kernel.calls = 0
    for _ in range(10 * CHECK_INTERVAL_US // STEP_US):
        sender.run(STEP_US)
        assert sender.socket.sends_segments(PEER)

    assert sender.kernel.calls == 10 * 3
    assert not sender.faults


@pytest.mark.parametrize(
    "fault", [loses_all, loses_equal_sizes, keeps_first, keeps_last, repeats_first]
)
@pytest.mark.parametrize("loss", [0, 0.08])
def test_a_faulty_kernel_gets_no_batches_and_is_reported_once(
    sender: Sender, fault: Offload, loss: float
) -> None:
    sender.kernel.offload = fault
    sender.loss = loss

    for _ in range(100):
        sender.run(100_000)
        assert sender.calls_for_three() == 3

    assert sender.faults == [BatchFault(PEER[0], None)]
    assert sender.paths.count_losing_batches() == 1


def test_a_fault_that_begins_and_ends_is_followed(sender: Sender) -> None:
    sender.run(SECOND_US)
    sender.kernel.offload = loses_all
    sender.run(NOTICED_US)
    assert sender.calls_for_three() == 3

    sender.run(3 * SECOND_US)
    assert sender.paths.count_losing_batches() == 1
    sender.kernel.calls = 0
    sender.run(10 * CHECK_INTERVAL_US)
    assert sender.kernel.calls == 10 * 3

    sender.kernel.offload = healthy
    sender.run(NOTICED_US)
    assert sender.calls_for_three() == 1
    assert sender.paths.count_losing_batches() == 0


@pytest.mark.parametrize(("loss", "share_minimum"), [(0.08, 0.9), (0.3, 0.4), (0.6, 0), (1, 0)])
def test_random_loss_and_a_dead_peer_are_not_blamed_on_batches(
    sender: Sender, loss: float, share_minimum: float
) -> None:
    """After a random loss, batches resume soon."""
    sender.run(SECOND_US)
    sender.loss = loss

    samples = []
    for _ in range(2_000):
        sender.run(100_000)
        samples.append(sender.socket.sends_segments(PEER))

    assert not sender.faults
    assert share_minimum <= sum(samples) / len(samples) < 1


def test_the_report_ends_with_the_use_of_the_path(sender: Sender) -> None:
    sender.kernel.offload = loses_all
    sender.run(5 * SECOND_US)
    assert sender.paths.count_losing_batches() == 1

    sender.run(3 * CHECK_INTERVAL_US, is_used=False)
    assert sender.paths.count_losing_batches() == 0


def test_an_idle_path_gets_neither_probes_nor_batches(sender: Sender) -> None:
    """Nothing would notice a fault that begins meanwhile."""
    sender.run(SECOND_US)
    sender.run(3 * CHECK_INTERVAL_US, is_used=False)

    assert sender.paths.next_deadline_us == NEVER
    assert sender.calls_for_three() == 3


def test_a_forgotten_path_gets_no_batches(sender: Sender) -> None:
    sender.run(SECOND_US)
    for receiver in range(1, PATHS_MAXIMUM + 1):
        sender.paths.note_sent(receiver, 1)

    assert sender.calls_for_three() == 3


def test_batches_follow_a_peer_to_its_new_address(sender: Sender) -> None:
    sender.run(SECOND_US)
    sender.address = ("10.0.0.3", 6000)
    assert sender.calls_for_three(sender.address) == 3

    sender.run(NOTICED_US)
    assert sender.calls_for_three(sender.address) == 1
    assert sender.calls_for_three(PEER) == 3


def test_a_refusal_loses_nothing_and_is_no_fault_of_the_kernel(sender: Sender) -> None:
    """Refused pairs are not sent one by one, and do not count as errors."""
    sender.run(SECOND_US)
    sender.kernel.offload = refuses
    assert sender.calls_for_three() == 1 + 3
    assert sender.calls_for_three() == 3

    sender.run(60 * SECOND_US)
    assert sender.calls_for_three() == 3
    assert sender.faults == [BatchFault(PEER[0], "no checksum offload")]
    assert sender.socket.errors == {"send EIO": 1}

    sender.kernel.offload = healthy
    sender.run(NOTICED_US)
    assert sender.calls_for_three() == 1


def test_much_data_starts_no_trials_of_blocks_without_batches(sender: Sender) -> None:
    sender.kernel.offload = loses_equal_sizes
    sender.run(5 * SECOND_US)

    sender.kernel.calls = 0
    for _ in range(CHECK_INTERVAL_US // STEP_US):
        sender.paths.note_data(0, 1_000 * PAUSE_BYTES_MINIMUM)
        sender.run(STEP_US)

    assert sender.kernel.calls == 3
    assert not sender.paths.cut_receivers
