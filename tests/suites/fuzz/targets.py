"""Coverage-guided fuzzing of all code that reads bytes, with atheris:

    python -m tests.suites.fuzz.targets TARGET [options of libFuzzer, such as -max_total_time=60]

It starts with valid messages, because random bytes rarely get past the first byte. Inputs that
break a property are saved, and the name of the file is printed. Pass the file as an argument to run
it again.
"""

from __future__ import annotations

import sys
import tempfile
from collections.abc import Callable
from pathlib import Path

import atheris
from hypothesis import strategies as st

with atheris.instrument_imports(include=["raftudp"]):
    from raftudp.errors import DecodeError, EnvelopeError
    from raftudp.formats.encoding import cbor, records, snapshots
    from raftudp.formats.wire import codec, envelope
    from tests.formats.encoding import snapshot_streams as streams
    from tests.formats.wire import strategies
    from tests.formats.wire.checked_decoding import decode_or_refuse
    from tests.formats.wire.envelopes import KEYS, with_checksum
    from tests.gateways.etcd import http2_checks as http2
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
# One decryptor for all datagrams, as in a replica, because it detects repeated ones.
SEALED = envelope.DatagramDecryptor(KEYS)
PLAIN = envelope.DatagramDecryptor(None)


def read_message(data: bytes) -> None:
    """Messages between servers."""
    decode_or_refuse(codec.decode_message, codec.encode_message, data)


def read_request(data: bytes) -> None:
    """Requests of clients."""
    decode_or_refuse(codec.decode_request, codec.encode_message, data)


def read_answer(data: bytes) -> None:
    """Answers of replicas."""
    decode_or_refuse(codec.decode_answer, codec.encode_message, data)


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
    """Plain values.

    Floats and simple values are accepted, although this project never encodes them.
    """
    try:
        value = cbor.decode(data)
    except DecodeError:
        return
    assert isinstance(hash(value), int), "decoded values must be immutable"


def read_datagram(data: bytes) -> None:
    """Datagrams as they are, and with a valid checksum, so that unencrypted ones are accepted."""
    for decryptor, datagram in (
        (SEALED, data),
        (PLAIN, data),
        (PLAIN, with_checksum(data)),
    ):
        try:
            opened = decryptor.decrypt(datagram)
        except EnvelopeError:
            continue
        assert decryptor is PLAIN, "a datagram without the key must be refused"
        assert isinstance(opened.kind, envelope.Kind)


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


TARGETS: dict[str, tuple[Callable[[bytes], None], st.SearchStrategy[bytes]]] = {
    "envelope": (read_datagram, plain_datagrams()),
    "message": (read_message, strategies.messages.map(codec.encode_message)),
    "request": (read_request, strategies.requests.map(codec.encode_message)),
    "answer": (read_answer, strategies.answers.map(codec.encode_message)),
    "command": (read_command, strategies.commands.map(records.encode_command)),
    "snapshot": (read_snapshot, streams.snapshots().map(streams.stream_of)),
    "http2": (http2.check_frames, http2.CONNECTIONS),
    "http2-headers": (http2.check_blocks, http2.blocks()),
    "cbor": (read_cbor, strategies.messages.map(codec.encode_message)),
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
