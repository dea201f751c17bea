"""Decrypts and encrypts datagrams in batches.

The native module does the work if it is active. Otherwise Python code handles one datagram at a
time, with the same results (tests/native compares them).

A `Run`, which stands for consecutive pieces of one large message, is split for sending and joined
on receipt.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Final

from raftudp.core.congestion.runs import (
    RUN_BYTES_MAXIMUM,
    RUN_PIECES_MAXIMUM,
    AddressT,
    EnvelopeT,
    Run,
    Segments,
    cut_runs,
    datagram_count,
    split_segments,
    with_message,
)
from raftudp.core.consensus.replication_messages import EntryPiece, InstallSnapshot
from raftudp.core.consensus.vocabulary import Cluster, ServerId
from raftudp.errors import EnvelopeError
from raftudp.formats.wire.client_messages import Answer, Part, Request
from raftudp.formats.wire.codec import (
    code_of,
    decode_body,
    encode_answer,
    encode_message,
    encode_request,
)
from raftudp.formats.wire.envelope import (
    DatagramDecryptor,
    DatagramEncryptor,
    DecryptedDatagram,
    Route,
)
from raftudp.formats.wire.native_codec import CODEC

if TYPE_CHECKING:
    from raftudp.core.consensus.messages import Message

JOINED: Final[tuple[Any, ...]] = (
    Part,
    EntryPiece,
    InstallSnapshot,
)
"""The message types whose consecutive pieces are joined into one `Run` on receipt. All their fields
but `data` are integers. If a decoder accepts two pieces of a run, it must accept those between
them.
"""
_COUNTER_AT: Final = DecryptedDatagram._fields.index("counter")
_NUMBER_AT: Final = {code_of(one): one._fields.index("number") for one in JOINED}


def decrypt_batch(
    decryptor: DatagramDecryptor, datagrams: Sequence[tuple[bytes | Segments, AddressT]]
) -> list[tuple[DecryptedDatagram | str, AddressT]]:
    """Decrypt and decode datagrams, and join pieces into runs. Returns a reason, as in
    EnvelopeError, for each datagram that is refused.
    """

    def decrypt(datagram: bytes) -> DecryptedDatagram | str:
        try:
            opened = decryptor.decrypt(datagram)
        except EnvelopeError as error:
            return error.reason
        return DecryptedDatagram(*opened[:-1], message=decode_body(opened.kind, opened.body))

    if CODEC is not None:
        return CODEC.decrypt(datagrams, decryptor.processes, _NUMBER_AT, decrypt, decode_body)
    singles = [(decrypt(datagram), address) for datagram, address in split_segments(datagrams)]
    envelopes = [
        (address, one, None) if isinstance(one, str) else (address, one[:_COUNTER_AT], one.message)
        for one, address in singles
    ]
    results = []
    position = 0
    for address, _, message in join_runs(envelopes):
        opened = singles[position][0]
        if type(message) is Run and not isinstance(opened, str):
            opened = opened._replace(body=b"", message=message)
        results.append((opened, address))
        position += datagram_count(message)[1]
    return results


def encrypt_messages(
    encryptor: DatagramEncryptor,
    messages: Sequence[tuple[tuple[AddressT, Route], Message | Run]],
) -> Sequence[tuple[bytes | Segments, AddressT]]:
    """Encode and encrypt messages to servers, each given as `((address, route), message)`."""
    return _encrypt(encryptor, messages, encryptor.prefixes, encode_message)


def encrypt_answers(
    encryptor: DatagramEncryptor,
    sender: ServerId,
    cluster: Cluster | None,
    answers: Sequence[tuple[tuple[AddressT, bytes], Answer | Run]],
) -> Sequence[tuple[bytes | Segments, AddressT]]:
    """Encode and encrypt answers, each given as `((address, client's process ID), answer)`."""
    prefixes = encryptor.prefixes_of_answers(sender, cluster)
    return _encrypt(encryptor, answers, prefixes, encode_answer)


def encrypt_requests(
    encryptor: DatagramEncryptor,
    sender: ServerId,
    requests: Sequence[tuple[tuple[AddressT, Cluster | None], Request | Run | bytes]],
) -> Sequence[tuple[bytes | Segments, AddressT]]:
    """Encode and encrypt a client's requests, each given as `((address, cluster), request)`.

    The datagram's header names that cluster, and `ANY_SERVER` as the receiver. A request may be
    encoded already.
    """
    return _encrypt(encryptor, requests, encryptor.prefixes_of_requests(sender), encode_request)


def _encrypt(
    encryptor: DatagramEncryptor,
    messages: Sequence[tuple[tuple[AddressT, Any], object]],
    prefixes: Mapping[Any, bytes],
    encode: Callable[[Any], bytes],
) -> Sequence[tuple[bytes | Segments, AddressT]]:
    if CODEC is not None:
        return CODEC.encrypt(encryptor.cipher, encryptor.take_counters, messages, prefixes, encode)
    datagrams = []
    for (address, key), message in cut_runs(messages):
        body = message if isinstance(message, bytes) else encode(message)
        datagrams.append((encryptor.encrypt_after(prefixes[key], body), address))
    return datagrams


def join_runs(envelopes: Sequence[EnvelopeT], at: int = -1) -> list[EnvelopeT]:
    """Join consecutive envelopes whose messages form a `Run`, and whose other fields are equal.

    An envelope is a tuple with a valid message at the index `at`. `cut_runs` does the opposite.
    """
    joined: list[EnvelopeT] = []
    position = 0
    while position < len(envelopes):
        envelope = envelopes[position]
        length = _run_length(envelopes, position, at) if type(envelope[at]) in JOINED else 1
        if length > 1:
            first = envelope[at]
            data = b"".join([one[at].data for one in envelopes[position : position + length]])
            envelope = with_message(envelope, at, Run(first._replace(data=data), len(first.data)))
        joined.append(envelope)
        position += length
    return joined


def _run_length(envelopes: Sequence[tuple[Any, ...]], start: int, at: int) -> int:
    """Count the consecutive pieces, from `envelopes[start]` on, that can be joined into one `Run`.
    Each envelope has its piece at the index `at`.
    """
    first = envelopes[start][at]
    piece_bytes = len(first.data)
    if not piece_bytes:
        return 1

    most = min(len(envelopes) - start, RUN_PIECES_MAXIMUM, RUN_BYTES_MAXIMUM // piece_bytes)
    length = 1
    while length < most:
        envelope = envelopes[start + length]
        piece = envelope[at]
        if type(piece) is not type(first) or not 0 < len(piece.data) <= piece_bytes:
            break
        expected = first._replace(number=first.number + length, data=piece.data)
        if envelope != with_message(envelopes[start], at, expected):
            break

        length += 1
        if len(piece.data) < piece_bytes:
            break
    return length
