"""Decrypts and encrypts datagrams in batches: with the native module if it is active, otherwise one
after the other. Both give the same results (tests/native compares them).
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TypeVar

from raftudp.common.quick import new_tuple
from raftudp.consensus.vocabulary import Cluster, ServerId
from raftudp.errors import EnvelopeError
from raftudp.wire.client_messages import Answer, Request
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
