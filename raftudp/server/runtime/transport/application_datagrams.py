"""Decrypts the requests of clients that have an application key, and encrypts their answers.

The replay windows for applications are separate from those for holders of the cluster key.
Process IDs are public, so an application could otherwise use a replica's ID to advance that
replica's replay window, and its real messages would be dropped.
"""

from collections.abc import Sequence
from typing import Any

from raftudp.common.tuples import make
from raftudp.core.congestion.runs import datagram_count
from raftudp.core.consensus.vocabulary import Cluster, ServerId
from raftudp.errors import DatagramRefusal
from raftudp.formats.wire.batches import decrypt_batch, encrypt_batch
from raftudp.formats.wire.client_messages import Answer
from raftudp.formats.wire.envelope import (
    DatagramDecryptor,
    DatagramEncryptor,
    Header,
    KeyRing,
    Kind,
)
from raftudp.limits import IDENTIFIER_BYTES
from raftudp.server.replica.received import AnswerTo
from raftudp.system.network.udp import Datagram, SocketAddress


class ApplicationDatagrams:
    """Decrypts and encrypts datagrams with application keys. A replica has one application key for
    each of its cluster keys.
    """

    def __init__(self, encryptor: DatagramEncryptor, cluster_keys: KeyRing | None) -> None:
        """`encryptor` is that of the cluster key. Answers to applications share its counter."""
        self._cluster_encryptor = encryptor
        self._decryptor = DatagramDecryptor(None)
        self._encryptors: dict[bytes, DatagramEncryptor] = {}
        """The encryptor of each valid application key, by key ID."""
        self.key_ids: frozenset[bytes] = frozenset()
        """The IDs of the keys that are valid now."""
        if cluster_keys is not None:
            self.replace_keys(cluster_keys)

    def replace_keys(self, cluster_keys: KeyRing) -> None:
        """Use the application keys of these cluster keys from now on."""
        keys = cluster_keys.application_keys()
        self._decryptor.replace_keys(KeyRing(keys))
        rings = {ring.encryption_key_id(): ring for ring in (KeyRing([key]) for key in keys)}
        self.key_ids = frozenset(rings)
        self._encryptors = {
            key_id: self._cluster_encryptor.with_keys(ring) for key_id, ring in rings.items()
        }

    def decrypt(
        self, datagrams: Sequence[Datagram]
    ) -> tuple[list[tuple[Header, Any, SocketAddress]], list[DatagramRefusal]]:
        """Like `decrypt_batch`, but only for requests. The ID of the key is added to each process
        ID, as `Origin.process` describes.
        """
        opened, reasons = decrypt_batch(self._decryptor, datagrams)
        requests = []
        for header, message, address in opened:
            kind, sender, receiver, cluster, process, key_id = header
            if kind is Kind.REQUEST:
                marked = make(Header, (kind, sender, receiver, cluster, process + key_id, key_id))
                requests.append((marked, message, address))
            else:
                _, count = datagram_count(message)
                reasons += [DatagramRefusal.UNAUTHENTICATED] * count
        return requests, reasons

    def encrypt(
        self, sender: ServerId, cluster: Cluster | None, answers: Sequence[AnswerTo]
    ) -> list[Datagram]:
        """Encrypt each answer with the key of its request. An answer is dropped if that key is no
        longer valid.
        """
        by_key: dict[bytes, list[tuple[tuple[SocketAddress, bytes], Answer]]] = {}
        for (address, process), answer in answers:
            receiver = (address, process[:IDENTIFIER_BYTES])
            key_id = process[IDENTIFIER_BYTES:]
            by_key.setdefault(key_id, []).append((receiver, answer))

        datagrams: list[Datagram] = []
        for key_id, some in by_key.items():
            if key_id in self.key_ids:
                encryptor = self._encryptors[key_id]
                prefixes = encryptor.prefixes_of_answers(sender, cluster)
                datagrams += encrypt_batch(encryptor, prefixes, some)
        return datagrams
