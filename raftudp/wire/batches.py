"""Decrypts and encrypts datagrams in batches: with the native module if it is active, otherwise one
after the other. Both give the same results (tests/native compares them).
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final, TypeVar

from raftudp.common.quick import new_tuple
from raftudp.congestion.runs import (
    RUN_BYTES_MAXIMUM,
    RUN_PIECES_MAXIMUM,
    EnvelopeT,
    Run,
    with_message,
)
from raftudp.consensus.messages import EntryPiece, InstallSnapshot
from raftudp.consensus.vocabulary import Cluster, ServerId
from raftudp.errors import EnvelopeError
from raftudp.wire.client_messages import Answer, Part, Request
from raftudp.wire.codec import encode_answer, encode_request
from raftudp.wire.envelope import (
    ANY_SERVER,
    DatagramDecryptor,
    DatagramEncryptor,
    DecryptedDatagram,
    Kind,
)
from raftudp.wire.native_codec import CODEC

AddressT = TypeVar("AddressT")

JOINED: Final[tuple[type, ...]] = (
    # The receivers of these messages take runs.
    Part,
    EntryPiece,
    InstallSnapshot,
)


def decrypt_batch(
    decryptor: DatagramDecryptor, datagrams: list[tuple[bytes, AddressT]]
) -> Sequence[DecryptedDatagram | str]:
    """Decrypt datagrams. Returns a reason, as in EnvelopeError, for each one that is refused."""

    def decrypt(datagram: bytes) -> DecryptedDatagram | str:
        try:
            return decryptor.decrypt(datagram)
        except EnvelopeError as error:
            return error.reason

    if CODEC is None:
        return [decrypt(datagram) for datagram, _ in datagrams]
    return CODEC.decrypt(datagrams, decryptor.processes, decrypt)


def encrypt_answers(
    encryptor: DatagramEncryptor,
    sender: ServerId,
    cluster: Cluster | None,
    answers: Sequence[tuple[tuple[AddressT, bytes], Answer]],
) -> list[tuple[bytes, AddressT]]:
    """Encode and encrypt answers. Each has the address and the process ID of its client."""
    if CODEC is None:
        return [
            (
                encryptor.encrypt(
                    Kind.ANSWER,
                    sender,
                    new_tuple(ServerId, ("", process)),
                    cluster,
                    encode_answer(answer),
                ),
                address,
            )
            for (address, process), answer in answers
        ]
    counter = encryptor.take_counters(len(answers))
    prefixes = encryptor.prefixes_of_answers(sender, cluster)
    return CODEC.encrypt(encryptor.cipher, counter, answers, prefixes, encode_answer)


def encrypt_requests(
    encryptor: DatagramEncryptor,
    sender: ServerId,
    requests: Sequence[tuple[tuple[AddressT, Cluster | None], Request | bytes]],
) -> list[tuple[bytes, AddressT]]:
    """Encrypt requests to any server. Each has its address, and the cluster to name. It may be
    encoded already.
    """
    if CODEC is None:
        return [
            (encryptor.encrypt(Kind.REQUEST, sender, ANY_SERVER, cluster, _body(request)), address)
            for (address, cluster), request in requests
        ]
    counter = encryptor.take_counters(len(requests))
    prefixes = encryptor.prefixes_of_requests(sender)
    return CODEC.encrypt(encryptor.cipher, counter, requests, prefixes, encode_request)


def _body(request: Request | bytes) -> bytes:
    return request if isinstance(request, bytes) else encode_request(request)


def join_runs(envelopes: Sequence[EnvelopeT], at: int = -1) -> list[EnvelopeT]:
    """Join neighbours whose messages form a run, and whose other fields are equal.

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
    """How many pieces from `start` on form a run."""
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
