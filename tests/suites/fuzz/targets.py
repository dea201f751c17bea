"""Coverage-guided fuzzing of all code that reads bytes, with atheris:

    python -m tests.suites.fuzz.targets TARGET [options of libFuzzer, such as -max_total_time=60]

It starts with valid messages, because random bytes rarely get past the first byte. Inputs that
break a property are saved, and the name of the file is printed. Pass the file as an argument to run
it again.
"""

import sys
import tempfile
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

import atheris
from hypothesis import strategies as st

with atheris.instrument_imports(include=["raftudp"]):
    from raftudp.core.congestion.runs import Run
    from raftudp.core.consensus.replication_messages import EntryPiece, InstallSnapshot
    from raftudp.core.consensus.vocabulary import ServerId
    from raftudp.errors import DecodeError
    from raftudp.formats.encoding import cbor, records, snapshots
    from raftudp.formats.wire import codec, envelope
    from raftudp.formats.wire.client_messages import Part
    from tests.formats.encoding import snapshot_streams as streams
    from tests.formats.wire import strategies
    from tests.formats.wire.checked_decoding import decode_or_refuse
    from tests.formats.wire.envelopes import KEYS, with_checksum
    from tests.formats.wire.one_at_a_time import DECODERS, Receivers
    from tests.gateways.etcd import http2_checks as http2
    from tests.suites.fuzz import joiner_checks
    from tests.suites.fuzz.examples import INPUT_BYTES_MAXIMUM, examples

DEFAULTS = [
    f"-max_len={INPUT_BYTES_MAXIMUM}",
    "-max_total_time=60",
    "-rss_limit_mb=1024",
    "-timeout=10",
    "-print_final_stats=1",
    "-verbosity=0",
]
SEALER = envelope.DatagramEncryptor(None, b"p" * 16)
SERVER = ServerId("ss-0", b"s" * 16)
ADDRESS = ("127.0.0.1", 9)
SEPARATOR = b"\xfe\xfd"
"""Divides an input into the items of a batch."""
# One receiver for all datagrams, as in a replica, because it detects repeated ones.
SEALED = Receivers(KEYS)
PLAIN = Receivers(None)
OF_BODIES = Receivers(None)


def read_bodies(kind: envelope.Kind, data: bytes) -> None:
    """Bodies one by one, and as a batch of authentic datagrams."""
    bodies = data.split(SEPARATOR)
    for body in bodies:
        decode_or_refuse(DECODERS[kind], codec.encode_message, body)

    prefix = SEALER.prefixes[kind, SERVER, SERVER, None]
    _, reasons = OF_BODIES.receive(SEALER.encrypt_all([(prefix, one, ADDRESS) for one in bodies]))
    assert not reasons


def read_message(data: bytes) -> None:
    """Messages between servers."""
    read_bodies(envelope.Kind.SERVER, data)


def read_request(data: bytes) -> None:
    """Requests of clients."""
    read_bodies(envelope.Kind.REQUEST, data)


def read_answer(data: bytes) -> None:
    """Answers of replicas."""
    read_bodies(envelope.Kind.ANSWER, data)


def read_command(data: bytes) -> None:
    """Commands, as clients send them and as the log stores them."""
    try:
        command = records.decode_command(data)
    except DecodeError:
        return
    assert records.decode_command(records.encode_command(command)) == command


def read_snapshot(data: bytes) -> None:
    """Snapshots, as they arrive in pieces. A complete one must decode to the same content again."""
    decoder = snapshots.SnapshotDecoder()
    encoder = snapshots.SnapshotEncoder()
    try:
        slices = decoder.feed(data)
    except DecodeError:
        return
    if decoder.is_complete:
        assert decoder.head is not None
        again = [encoder.head(decoder.head), *map(encoder.slice, slices), encoder.end()]
        copy = snapshots.SnapshotDecoder()
        copy.feed(b"".join(again))
        assert copy.is_complete


def read_cbor(data: bytes) -> None:
    """Plain values, alone and together.

    Floats and simple values are accepted, although this project never encodes them.
    """
    items = data.split(SEPARATOR)
    alone = []
    for item in items:
        with suppress(DecodeError):
            alone.append(cbor.decode(item))

    try:
        together = cbor.decode_each(items)
    except DecodeError:
        assert len(alone) < len(items)
        return
    assert repr(together) == repr(tuple(alone))  # NaN is not equal to itself
    assert isinstance(hash(together), int), "decoded values must be immutable"


def read_datagrams(data: bytes) -> None:
    """Datagrams as they are, and with a valid checksum, so that unencrypted ones are accepted."""
    batch = [(datagram, ADDRESS) for datagram in data.split(SEPARATOR)]
    messages, _ = SEALED.receive(batch)
    assert not messages, "a datagram without the key must be refused"

    PLAIN.receive(batch)
    PLAIN.receive([(with_checksum(datagram), address) for datagram, address in batch])


def batches(items: st.SearchStrategy[bytes]) -> st.SearchStrategy[bytes]:
    return st.lists(items, min_size=1, max_size=3).map(SEPARATOR.join)


def bodies_of(messages: st.SearchStrategy[Any], *runs: Run) -> st.SearchStrategy[bytes]:
    """Batches of encoded messages. Random ones would never be consecutive pieces."""
    pieces = [SEPARATOR.join(codec.encode_pieces(run)) for run in runs]
    return batches(messages.map(codec.encode_message)) | st.sampled_from(pieces)


def plain_datagrams() -> st.SearchStrategy[bytes]:
    """Unencrypted datagrams without their checksum."""
    return st.builds(
        SEALER.encrypt,
        st.sampled_from(envelope.Kind),
        strategies.server_ids,
        strategies.server_ids,
        st.none() | strategies.clusters,
        st.binary(max_size=20),
    ).map(lambda datagram: datagram[:-4])


PARTS = Run(Part(1, 0, 4, 7, b"aabbccd"), 2)
SNAPSHOT_PIECES = Run(InstallSnapshot(3, 1, 9, 7, 0, 4, b"aabbccd"), 2)
ENTRY_PIECES = Run(EntryPiece(3, 1, 9, 2, 8, 3, 7, 2, 0, b"aabbccd"), 2)

TARGETS: dict[str, tuple[Callable[[bytes], None], st.SearchStrategy[bytes]]] = {
    "envelope": (read_datagrams, batches(plain_datagrams())),
    "blocks": (joiner_checks.check_reads, joiner_checks.valid_reads()),
    "message": (read_message, bodies_of(strategies.messages, SNAPSHOT_PIECES, ENTRY_PIECES)),
    "request": (read_request, bodies_of(strategies.requests, PARTS)),
    "answer": (read_answer, bodies_of(strategies.answers, PARTS)),
    "command": (read_command, strategies.commands.map(records.encode_command)),
    "snapshot": (read_snapshot, streams.snapshots().map(streams.stream_of)),
    "http2": (http2.check_frames, http2.CONNECTIONS),
    "http2-headers": (http2.check_blocks, http2.blocks()),
    "cbor": (read_cbor, batches(strategies.messages.map(codec.encode_message))),
}


def main(name: str, *options: str) -> None:
    """Fuzz one target. The process then ends, with a status other than 0 if there was a finding."""
    target, valid = TARGETS[name]
    findings = Path(tempfile.mkdtemp(prefix=f"raftudp-fuzz-{name}-"))
    corpus = findings / "corpus"
    corpus.mkdir()
    for number, data in enumerate(examples(valid)):
        (corpus / f"valid-{number}").write_bytes(data)
    print(
        f"{name}: {len(list(corpus.iterdir()))} valid inputs; findings are saved in {findings}",
        flush=True,
    )
    arguments = [sys.argv[0], *DEFAULTS, f"-artifact_prefix={findings}/", *options, str(corpus)]
    atheris.Setup(arguments, target)
    atheris.Fuzz()


if __name__ == "__main__":
    main(*sys.argv[1:])
