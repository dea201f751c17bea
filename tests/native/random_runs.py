"""Random runs of datagrams, and a comparison of their native and Python handling."""

from __future__ import annotations

from collections.abc import Sequence
from random import Random
from typing import Any

from raftudp.core.congestion.runs import Run, Segments, cut, datagram_count, split_segments
from raftudp.core.consensus.replication_messages import EntryPiece, InstallSnapshot
from raftudp.formats.wire import batches
from raftudp.formats.wire.client_messages import Part
from raftudp.formats.wire.envelope import DatagramDecryptor, DatagramEncryptor, KeyRing, Kind
from raftudp.limits import GSO_BYTES_MAXIMUM, GSO_DATAGRAMS_MAXIMUM
from tests.native.both_modes import ADDRESS, CLUSTER, SERVER, python_code

OTHER_ADDRESS = ("127.0.0.1", 10)


def random_run(chance: Random) -> Run:
    """A run of any type. It may go on beyond the last valid piece."""
    size = chance.choice((1, 23, 24, 255, 256, 1_300))
    first = chance.choice((0, 0, 20, 250, 65_530))
    count = chance.choice((2, 3, 8, 8, 8, 70))
    data = chance.randbytes(size * count - chance.choice((0, chance.randrange(size))))
    end = first + count - chance.choice((0, 0, 0, 1, 3))
    total = max(1, min(end * size, first * size + len(data)))
    messages = (
        Part(2**62, first, max(end, 0), total, data),
        InstallSnapshot(3, 1, 9, 7, first, max(end, 0), data),
        EntryPiece(3, 1, 9, 2, 8, 3, total, size, first, data),
    )
    return Run(chance.choice(messages), size)


def parts(count: int, size: int, first: int = 0) -> Run:
    """A valid run of parts."""
    return Run(Part(1, first, 1_000, 1_000_000, Random(count).randbytes(count * size)), size)


def encrypt(encryptor: DatagramEncryptor, message: Any, like: object = None) -> list[Any]:
    """The datagrams or segments of a run, of a message, or of a body that is `like` a message."""
    kind = Kind.REQUEST if datagram_count(like or message)[0] is Part else Kind.SERVER
    if kind is Kind.REQUEST:
        return list(batches.encrypt_requests(encryptor, SERVER, [((ADDRESS, CLUSTER), message)]))
    route = (kind, SERVER, SERVER, CLUSTER)
    return list(batches.encrypt_messages(encryptor, [((ADDRESS, route), message)]))


def pieces_of(results: Sequence[tuple[Any, Any]]) -> list[object]:
    """One result for each datagram."""
    pieces: list[object] = []
    for opened, address in results:
        if isinstance(opened, str):
            pieces.append((opened, address))
        else:
            messages = cut(opened.message) if type(opened.message) is Run else [opened.message]
            pieces += [(opened[:6], type(one), one, address) for one in messages]
    return pieces


class Comparison:
    """Senders and a receiver, each with and without the native module."""

    def __init__(self, keys: KeyRing | None) -> None:
        self._senders = [
            (DatagramEncryptor(keys, process), DatagramEncryptor(keys, process))
            for process in (b"a" * 16, b"b" * 16)
        ]
        self._receivers = DatagramDecryptor(keys), DatagramDecryptor(keys)

    def send(self, message: object, sender: int = 0, like: object = None) -> list[Any]:
        """Encrypt a run or a message. Both must give the same datagrams."""
        with_native, without = self._senders[sender]
        sent = encrypt(with_native, message, like)
        with python_code():
            assert split_segments(sent) == encrypt(without, message, like)
        for content, _ in sent:
            if type(content) is Segments:
                most = min(GSO_BYTES_MAXIMUM, GSO_DATAGRAMS_MAXIMUM * content.segment_bytes)
                assert content.segment_bytes < len(content.data) <= most
        return sent

    def receive(self, batch: list[Any]) -> tuple[list[Any], list[Any]]:
        """Decrypt a batch. Both must give the same pieces. Returns the results of both."""
        with_native = batches.decrypt_batch(self._receivers[0], batch)
        with python_code():
            without = batches.decrypt_batch(self._receivers[1], batch)
        assert pieces_of(with_native) == pieces_of(without)
        return with_native, without

    def messages(self, batch: list[Any]) -> list[Any]:
        """Decrypt a batch that both must join in the same way."""
        with_native, without = self.receive(batch)
        assert with_native == without
        return [one if isinstance(one, str) else one.message for one, _ in without]

    def introduce(self) -> Comparison:
        """Make the senders known. The native module does not join the first datagram."""
        for sender in range(2):
            self.receive(self.send(parts(1, 1).message, sender))
        return self

    def random_batch(self, chance: Random) -> list[Any]:
        """Runs of both senders, with lost, repeated, reordered and damaged datagrams."""
        batch: list[Any] = []
        for _ in range(chance.randrange(1, 4)):
            sent = self.send(random_run(chance), chance.randrange(2))
            batch += split_segments(sent) if chance.random() < 0.5 else sent
        for _ in range(chance.randrange(4)):
            here = chance.randrange(len(batch))
            there = chance.randrange(len(batch))
            content, address = batch[here]
            data = content.data if type(content) is Segments else content
            match chance.randrange(5):
                case 0:
                    batch[here] = batch[there]
                case 1:
                    batch.insert(there, batch.pop(here))
                case 2:
                    batch[here] = (content, OTHER_ADDRESS)
                case 3:
                    batch[here] = (Segments(data, chance.randrange(100, 2_000)), address)
                case 4:
                    at = chance.randrange(len(data))
                    data = data[:at] + chance.randbytes(1) + data[at + 1 :]
                    is_joined = type(content) is Segments
                    batch[here] = (content._replace(data=data) if is_joined else data, address)
        return batch
