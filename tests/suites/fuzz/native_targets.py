"""The targets of `native_module`. Each compares the native module with the Python code."""

from __future__ import annotations

import random
from collections.abc import Callable
from contextlib import suppress
from typing import TypeAlias
from unittest.mock import patch

import cbor2

from raftudp import native
from raftudp.core.congestion.runs import Segments, cut, split_segments
from raftudp.core.store.keys.commands import Txn
from raftudp.core.store.keys.records import KeyValue, record_of
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.formats.encoding import cbor, keyspace
from raftudp.formats.encoding.records import decode_command
from raftudp.formats.wire import batches, codec
from raftudp.formats.wire.client_messages import UnknownRequest
from raftudp.formats.wire.envelope import DatagramDecryptor, DatagramEncryptor, KeyRing, Kind
from raftudp.gateways.etcd.protocol.answer_formats import encode_key_values
from raftudp.system.network.udp import Datagrams, UdpSocket
from tests.core.store import random_logs
from tests.native import both_modes, command_cases, message_cases, random_runs, store_pair
from tests.suites.fuzz.examples import examples

Change: TypeAlias = Callable[[bytes], bytes]
Run: TypeAlias = Callable[[random.Random, Change], None]


def decode() -> Run:
    """Bodies of datagrams."""
    bodies = {
        kind: [encode(message) for common, message in message_cases.COMMON if common is kind] * 20
        + examples(messages.map(encode))
        for kind, (encode, _, messages) in message_cases.FAMILIES.items()
    }

    def run(chance: random.Random, change: Change) -> None:
        kind = chance.choice(list(Kind))
        message_cases.check(kind, change(chance.choice(bodies[kind])))

    return run


def encode() -> Run:
    """Any message that decodes."""
    assert batches.CODEC is not None
    encode_natively = batches.CODEC.encode
    bodies = {
        kind: examples(messages.map(encode))
        for kind, (encode, _, messages) in message_cases.FAMILIES.items()
    }

    def run(chance: random.Random, change: Change) -> None:
        kind = chance.choice(list(Kind))
        encode, decode, _ = message_cases.FAMILIES[kind]
        try:
            message = decode(change(chance.choice(bodies[kind])))
        except codec.DecodeError:
            return
        if isinstance(message, UnknownRequest):  # it is only received, so it has no encoding
            assert encode_natively(message) is None
        else:
            assert encode_natively(message) in (None, encode(message))

    return run


def decrypt() -> Run:
    """Datagrams, without encryption so that most are authentic, and with it."""
    encryptors = [DatagramEncryptor(None, bytes([number]) * 16) for number in range(1, 4)]
    decryptors = DatagramDecryptor(None), DatagramDecryptor(None)
    bodies = examples(message_cases.FAMILIES[Kind.REQUEST][2].map(codec.encode_message))

    def run(chance: random.Random, change: Change) -> None:
        batch = []
        for _ in range(chance.randrange(5)):
            encryptor = chance.choice(encryptors)
            body = chance.choice(bodies)
            if chance.random() < 0.5:
                body = change(body)
            datagram = encryptor.encrypt(
                Kind.REQUEST, both_modes.ANYBODY, both_modes.ANYBODY, None, body
            )
            batch += [datagram if chance.random() < 0.7 else change(datagram)]
            if chance.random() < 0.1:
                batch.append(datagram)
        with_native, without = (
            both_modes.decrypt(decryptor, batch, native=is_native)
            for decryptor, is_native in zip(decryptors, (True, False), strict=True)
        )
        assert with_native == without

    return run


def runs() -> Run:
    """Runs that the network has changed, and authentic pieces with damaged bodies."""
    comparisons = [random_runs.Comparison(keys) for keys in (None, KeyRing([both_modes.KEY]))]

    def run(chance: random.Random, change: Change) -> None:
        comparison = chance.choice(comparisons)
        batch = comparison.random_batch(chance) if chance.random() < 0.5 else []
        for piece in list(cut(random_runs.random_run(chance)))[-6:]:
            body = cbor.encode((codec.code_of(type(piece)), *piece))
            batch += comparison.send(change(body) if chance.random() < 0.3 else body, like=piece)
        comparison.receive(batch)

    return run


def sockets() -> Run:
    """Batches of datagrams of all sizes to valid and invalid addresses, over loopback."""
    sender = UdpSocket("::", 0)
    receiver = UdpSocket("::", 0, is_server=True)
    sender.use_gro()
    receiver.use_gro()
    port = receiver.local_address[1]
    places = [("::1", port, 0, 0), ("::ffff:127.0.0.2", port, 0, 0), ("::1", 0, 0, 0)]

    def run(chance: random.Random, change: Change) -> None:
        datagrams: list[Datagrams] = []
        for _ in range(chance.randrange(40)):
            size = chance.choice((0, 1, 100, 100, 100, 101, 1_200, 9_000, 66_000))
            data = change(bytes(size))
            content = Segments(data, chance.choice((50, 1_200))) if chance.random() < 0.2 else data
            datagrams += [(content, chance.choice(places))] * chance.choice((1, 1, 3))
        sender.send_batch(datagrams)
        received = receiver.receive_segments(chance.choice((1, 2, 31, 32, 33, 256)))
        sent = {data for data, _ in split_segments(datagrams)}
        assert {data for data, _ in split_segments(received)} <= sent
        receiver.send_batch(received)
        for one in (sender, receiver):
            while one.receive_segments(256):
                pass
        sender.retry_gso()

    return run


def store() -> Run:
    """Commands of the log, valid and damaged ones."""
    puts = [(0, 0, b"key", b"value"), (1, 2, b"", b""), (0, 1, b"other", b"v" * 700)] * 4
    entries = random_logs.entries_of([*puts, None])
    with_native = ReplicatedState(decode_command)
    without = ReplicatedState(decode_command)
    for machine in with_native, without:
        for entry in entries:
            random_logs.apply_plainly(machine, entry)

    def run(chance: random.Random, change: Change) -> None:
        batch = []
        for term, kind, data in chance.choices(entries, k=chance.randrange(1, 5)):
            sequence = chance.randrange(1, 2_000).to_bytes(8)
            changed = data if chance.random() < 0.2 else data[:24] + sequence + data[32:]
            batch.append((term, kind, change(changed) if chance.random() < 0.5 else changed))
        position = 0
        while position < len(batch):
            position += with_native.apply_small_writes(batch, position, random_logs.COMMAND)[0]
            for entry in batch[position : position + 1]:
                random_logs.apply_plainly(with_native, entry)
            position += 1
        for entry in batch:
            random_logs.apply_plainly(without, entry)
        assert with_native.digest() == without.digest()

    return run


def small_writes() -> Run:
    """Small writes of all kinds, valid and damaged ones."""
    pair = store_pair.Pair()

    def run(chance: random.Random, change: Change) -> None:
        nonlocal pair
        if pair.plain.last_applied > 200:  # a damaged number can make the session useless
            pair = store_pair.Pair()
        writes = [store_pair.random_write(chance, pair.plain.revision) for _ in range(3)]
        *valid, last = map(pair.encode, writes)
        pair.apply(*valid, change(last))

    return run


def key_values() -> Run:
    """Records of keys, valid and damaged ones."""
    encode_natively = native.encode_key_values
    assert encode_natively is not None
    examples = [bytes(8), record_of(1, KeyValue(b"", b"v" * 200, 2, 2**40, 4, -5))]

    def run(chance: random.Random, change: Change) -> None:
        records = tuple(map(change, chance.choices(examples, k=chance.randrange(3))))
        keys = tuple([chance.randbytes(chance.randrange(200)) for _ in records])
        with suppress(ValueError):  # a record is too short, or a number is no revision
            assert encode_natively(2, keys, records) == encode_key_values(2, keys, records)

    return run


def transactions() -> Run:
    """Their decoding, and the encoding of the CBOR values that damaged ones contain."""
    example = keyspace.encode_operation(command_cases.TXN)

    def decoded(data: bytes) -> object:
        with suppress(codec.DecodeError):
            return keyspace.decode_operation(Txn, data)
        return None

    def run(_chance: random.Random, change: Change) -> None:
        data = change(example)
        natively = decoded(data)
        with patch.object(keyspace, "decode_transaction", None):
            assert natively == decoded(data)
        with suppress(codec.DecodeError):
            value = cbor.decode(data)
            assert native.encode_cbor(value) in (None, cbor2.dumps(value))

    return run


TARGETS: dict[str, Callable[[], Run]] = {
    "decode": decode,
    "encode": encode,
    "decrypt": decrypt,
    "runs": runs,
    "sockets": sockets,
    "store": store,
    "small-writes": small_writes,
    "key-values": key_values,
    "transactions": transactions,
}
