"""The native module keeps no memory, whatever the result is."""

from __future__ import annotations

import gc
import struct
import tracemalloc
from collections.abc import Callable
from contextlib import closing, suppress
from typing import Any

import pytest

from raftudp.core.congestion.runs import Run
from raftudp.core.store.keys.history import HistoryLimits
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.formats.encoding.records import decode_command
from raftudp.formats.wire import batches
from raftudp.formats.wire.envelope import DatagramDecryptor, DatagramEncryptor, Kind
from raftudp.system.network.udp import UdpSocket
from tests.core.store.random_logs import COMMAND, apply_plainly, entries_of
from tests.native.both_modes import ADDRESS, ANYBODY, SERVER
from tests.native.message_cases import COMMON, FAMILIES
from tests.native.random_runs import encrypt, parts
from tests.system.network.receiving import take

pytestmark = pytest.mark.skipif(batches.CODEC is None, reason="the native module is not active")

FRAMES = 8
"""Enough to reach this file from every call of the native module."""
ROUNDS = 200
GROWTH_BYTES_MAXIMUM = 40 * ROUNDS
"""Less than one object in each round."""


def growth_bytes(work: Callable[[], object]) -> int:
    """How much more memory is in use after `ROUNDS` calls. Other threads do not count."""
    for _ in range(20):  # fill the caches
        work()
    gc.collect()
    tracemalloc.start(FRAMES)
    try:
        for _ in range(ROUNDS):
            work()
        gc.collect()
        ours = tracemalloc.Filter(True, __file__, all_frames=True)
        return sum(trace.size for trace in tracemalloc.take_snapshot().filter_traces([ours]).traces)
    finally:
        tracemalloc.stop()


@pytest.mark.thorough
@pytest.mark.parametrize(("kind", "message"), COMMON)
def test_codec(kind: Kind, message: Any) -> None:
    """Valid messages, and messages that are cut at each byte or have an additional one."""
    assert batches.CODEC is not None
    codec = batches.CODEC
    body = FAMILIES[kind][0](message)
    cuts = [body[:end] for end in range(0, len(body), max(1, len(body) // 50))]

    def work() -> None:
        codec.encode(message)
        for data in (body, body + b"\0", *cuts):
            codec.decode(kind, data)

    assert growth_bytes(work) < GROWTH_BYTES_MAXIMUM


def test_batches() -> None:
    """Accepted, repeated and damaged datagrams, and answers."""
    encryptor = DatagramEncryptor(None, b"p" * 16)
    decryptor = DatagramDecryptor(None)
    answers: list[Any] = [((ADDRESS, b"a" * 16), m) for kind, m in COMMON if kind is Kind.ANSWER]

    def work() -> None:
        datagram = encryptor.encrypt(Kind.REQUEST, ANYBODY, ANYBODY, None, b"body")
        batch = [datagram, datagram, datagram[:-1], datagram[:30], b""]
        batches.decrypt_batch(decryptor, [(data, ADDRESS) for data in batch])
        batches.encrypt_answers(encryptor, SERVER, None, answers)
        with suppress(struct.error):
            batches.encrypt_answers(encryptor, SERVER, None, [((ADDRESS, 1), answers[0][1])])

    assert growth_bytes(work) < GROWTH_BYTES_MAXIMUM


def test_runs() -> None:
    """Runs that are joined, repeated, invalid at their end, or can't be encoded."""
    encryptor = DatagramEncryptor(None, b"p" * 16)
    decryptor = DatagramDecryptor(None)
    valid = parts(3, 1_000, first=23)
    invalid = parts(3, 10, first=998)

    def work() -> None:
        sent = encrypt(encryptor, valid) + encrypt(encryptor, invalid)
        batches.decrypt_batch(decryptor, sent * 2)
        wrong: list[Any] = [*encrypt(encryptor, valid), (None, ADDRESS)]
        with suppress(TypeError):
            batches.decrypt_batch(decryptor, wrong)
        with suppress(OverflowError):
            encrypt(encryptor, Run(valid.message._replace(count=-1), 10))

    assert growth_bytes(work) < GROWTH_BYTES_MAXIMUM


def test_store() -> None:
    """Puts that replace the value of the same key, one that is not new, and other entries."""
    machine = ReplicatedState(decode_command, HistoryLimits(size_bytes=2_000, block_changes=2))
    entries = entries_of([(0, 0, b"key", b"value")] * (20 + ROUNDS))
    machine.apply_small_writes(entries, 0, COMMAND)  # none, because the first entries open sessions
    for entry in entries[:2]:
        apply_plainly(machine, entry)
    position = iter(range(2, len(entries)))

    def work() -> None:
        place = next(position)
        assert (
            machine.apply_small_writes([*entries[place : place + 1], entries[2]], 0, COMMAND, [])[0]
            == 1
        )

    assert growth_bytes(work) < GROWTH_BYTES_MAXIMUM


def test_sockets() -> None:
    """Sent and received datagrams, and those that the kernel refuses; then the socket itself."""
    with closing(UdpSocket("127.0.0.1", 0)) as one:
        good = [(b"x", one.local_address)] * 3

        def work() -> None:
            one.send_batch([*good, (b"x", ("127.0.0.1", 0)), (bytes(66_000), one.local_address)])
            assert len(take(one, 3)) == 3  # a busy kernel delivers them later
            assert one.receive_batch(9) == []

        assert growth_bytes(work) < GROWTH_BYTES_MAXIMUM
    assert growth_bytes(lambda: UdpSocket("127.0.0.1", 0).close()) < GROWTH_BYTES_MAXIMUM
