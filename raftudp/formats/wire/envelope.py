"""The format of datagrams: a header with sender, receiver and cluster, then the encrypted body.

    version 1 | length of the prefix 1 | kind 1 | key id 4 | process 16 | cluster id 16 | epoch 8 |
    epoch id 16 | sender's instance 16 | receiver's instance 16 |
    sender's name 1 + n | receiver's name 1 + n |                             (end of the prefix)
    counter 8 | body, encrypted | tag 16

The header is authenticated together with the body (associated data). The counter is the nonce. All
datagrams from one process to one receiver have the same prefix, so both sides cache it: the sender
builds it once and the receiver parses it once.

Without keys the body is not encrypted, and the tag is a CRC-32.
"""

import struct
from collections import OrderedDict
from collections.abc import Callable, Iterable, Sequence
from enum import IntEnum
from typing import Final, NamedTuple

from cryptography.exceptions import InvalidTag

from raftudp.common.tuples import make
from raftudp.core.consensus.vocabulary import ANY_INSTANCE, Cluster, ServerId
from raftudp.errors import DatagramRefusal, EnvelopeError, RaftudpError
from raftudp.formats.encoding.fields import is_name
from raftudp.formats.wire.client_messages import PROTOCOL
from raftudp.formats.wire.forks import fork_count
from raftudp.formats.wire.keys import PLAIN_KEY_ID, Checksum, Cipher, KeyRing
from raftudp.formats.wire.replay_window import ReplayWindow
from raftudp.limits import (
    ENVELOPE_BYTES_MAXIMUM,
    IDENTIFIER_BYTES,
    INTEGER_MAXIMUM,
    NAME_BYTES_MAXIMUM,
    SENDING_PROCESSES_MAXIMUM,
)

__all__ = [
    "KEY_ID",
    "DatagramDecryptor",
    "DatagramEncryptor",
    "DecryptedDatagram",
    "Header",
    "KeyRing",
    "Kind",
]

_VERSION = 1
_FIXED = struct.Struct("!BBB4s16s16sQ16s16s16s")
KEY_ID = slice(3, 7)
_PROCESS = slice(7, 23)
_PREFIX_BYTES_MINIMUM = _FIXED.size + 2
_PREFIX_BYTES_MAXIMUM = _PREFIX_BYTES_MINIMUM + 2 * NAME_BYTES_MAXIMUM
_COUNTER_BYTES = 8
_NONCE_BYTES = 12
_NONCE_HEAD = bytes(_NONCE_BYTES - _COUNTER_BYTES)
_TAG_BYTES = 16
_NO_IDENTIFIER = bytes(IDENTIFIER_BYTES)
_PREFIXES_PER_PROCESS_MAXIMUM = 64
"""The largest number of parsed header prefixes that are cached for one sending process. A process
uses one prefix for each combination of kind, cluster, sender and receiver.
"""

assert _PREFIX_BYTES_MAXIMUM < 256, "the length of a prefix is one byte"
assert _PREFIX_BYTES_MAXIMUM + _COUNTER_BYTES + _TAG_BYTES <= ENVELOPE_BYTES_MAXIMUM


ANY_SERVER: Final = ServerId("", ANY_INSTANCE)
"""The wildcard that a client's request has as the receiver in its header. It matches every server.
"""
CLIENT_NAME: Final = f"p{PROTOCOL}"
"""The sender's name in the header of a client's request. It tells the replica the client's
`PROTOCOL`.
"""


class Kind(IntEnum):
    """The kind of message in a datagram's body."""

    SERVER = 1
    """A `core.consensus.messages.Message`."""
    REQUEST = 2
    """A client's `client_messages.Request`."""
    ANSWER = 3
    """A replica's `client_messages.Answer`."""


type Route = tuple[Kind, ServerId, ServerId, Cluster | None]
"""The fields of a datagram's header that a sender chooses: kind, sender, receiver and cluster."""


class Header(NamedTuple):
    """The prefix of an authentic datagram. Datagrams with the same prefix share one object."""

    kind: Kind
    sender: ServerId
    """The sender's name and instance. A client is named `CLIENT_NAME`, and uses its process ID as
    instance ID.
    """
    receiver: ServerId
    cluster: Cluster | None
    process: bytes
    """The random ID of the sending process. It changes at a restart, even if the replica keeps its
    instance ID.
    """
    key_id: bytes


class DecryptedDatagram(NamedTuple):
    """The fields of a `Header`, and the rest of the datagram."""

    kind: Kind
    sender: ServerId
    receiver: ServerId
    cluster: Cluster | None
    process: bytes
    key_id: bytes
    counter: int
    body: bytes


class DecryptedBatch[AddressT](NamedTuple):
    """The result of decrypting several datagrams."""

    sources: list[tuple[Header, AddressT]]
    """The header and the address of each accepted datagram."""
    bodies: list[bytes]
    """The body of each accepted datagram, in the same order."""
    reasons: list[DatagramRefusal]
    """The reason for each refused datagram."""


class _KnownSender(NamedTuple):
    """What is cached for the prefix of an authentic datagram."""

    header: Header
    cipher: Cipher
    window: ReplayWindow


class _Process:
    """The replay window and the cached header prefixes of one sending process."""

    __slots__ = ("prefixes", "window")

    def __init__(self) -> None:
        self.prefixes: list[bytes] = []
        self.window = ReplayWindow()


class PrefixCache[KeyT](dict[KeyT, bytes]):
    """Caches the prefixes of datagram headers: everything before the counter. A missing prefix is
    built on first use from its key, which is for example a route or a client's process ID.
    """

    def __init__(self, build: Callable[[KeyT], bytes]) -> None:
        self._build = build

    def __missing__(self, key: KeyT) -> bytes:
        if len(self) >= SENDING_PROCESSES_MAXIMUM:
            self.clear()
        prefix = self[key] = self._build(key)
        return prefix


class _Counter:
    """Numbers the datagrams of one process, whatever their key. A receiver has one replay window
    for the process, so it would drop the datagrams of a key that counted from 0 again.
    """

    def __init__(self) -> None:
        self._fork_count = fork_count()
        self._next = 0

    def take(self, count: int) -> int:
        """Reserve `count` consecutive datagram counters, and return the first. Counters are nonces,
        so each may be used for only one datagram.

        Raises RaftudpError after a fork.
        """
        if self._fork_count != fork_count():
            raise RaftudpError(
                "nothing can be sent: this process was forked, and would encrypt with the keys and"
                " nonces of its parent; create the sender in this process"
            )
        first = self._next
        self._next += count
        return first


class DatagramEncryptor:
    """Encrypts the datagrams of one process and numbers them. Not thread-safe.

    It fails after a fork, because both processes would use the same keys and nonces.
    """

    def __init__(self, keys: KeyRing | None, process: bytes) -> None:
        """Start with counter 0. `process` must be new random bytes. Without keys nothing is
        encrypted.
        """
        assert len(process) == IDENTIFIER_BYTES
        self._process = process
        self.take_counters = _Counter().take
        self.prefixes: PrefixCache[Route] = PrefixCache(self._build_prefix)
        self._of_answers: tuple[ServerId, Cluster | None, PrefixCache[bytes]] | None = None
        self._of_requests: tuple[ServerId, PrefixCache[Cluster | None]] | None = None
        self.replace_keys(keys)

    def with_keys(self, keys: KeyRing) -> DatagramEncryptor:
        """Return a further encryptor of this process, for other keys. Both use the same counter, so
        two threads must not use them at the same time.
        """
        other = DatagramEncryptor(keys, self._process)
        other.take_counters = self.take_counters
        return other

    def replace_keys(self, keys: KeyRing | None) -> None:
        """Use new keys from now on. The counter continues, because an old key may be used again."""
        self._key_id = PLAIN_KEY_ID if keys is None else keys.encryption_key_id()
        cipher = _cipher(keys, self._key_id, self._process)
        assert cipher is not None, "the key ring has its own encryption key"
        self._cipher = cipher
        self._tag_bytes = Checksum.tag_bytes if keys is None else _TAG_BYTES
        self.prefixes.clear()
        self._of_answers = None
        self._of_requests = None

    def encrypt(
        self,
        kind: Kind,
        sender: ServerId,
        receiver: ServerId,
        cluster: Cluster | None,
        body: bytes,
    ) -> bytes:
        """Return the datagram that contains `body`. Raises RaftudpError after a fork."""
        prefix = self.prefixes[kind, sender, receiver, cluster]
        ((datagram, _),) = self.encrypt_all([(prefix, body, None)])
        return datagram

    def encrypt_all[AddressT](
        self, bodies: Sequence[tuple[bytes, bytes, AddressT]]
    ) -> list[tuple[bytes, AddressT]]:
        """Return the datagram and the address for each `(prefix, body, address)`. The prefixes must
        be from this encryptor. Raises RaftudpError after a fork.
        """
        encrypt = self._cipher.encrypt
        counter = self.take_counters(len(bodies))

        datagrams = []
        for prefix, body, address in bodies:
            nonce = counter.to_bytes(_NONCE_BYTES)
            counter += 1
            header = prefix + nonce[-_COUNTER_BYTES:]
            datagrams.append((header + encrypt(nonce, body, header), address))
        return datagrams

    def prefixes_of_answers(self, sender: ServerId, cluster: Cluster | None) -> PrefixCache[bytes]:
        """Return the cache of header prefixes for answers, keyed by the client's process ID. The
        cache is valid until the keys are replaced.
        """
        if self._of_answers is not None:
            known_sender, known_cluster, prefixes = self._of_answers
            if known_sender == sender and known_cluster == cluster:
                return prefixes

        def build(process: bytes) -> bytes:
            return self._build_prefix((Kind.ANSWER, sender, ServerId("", process), cluster))

        prefixes = PrefixCache(build)
        self._of_answers = (sender, cluster, prefixes)
        return prefixes

    def prefixes_of_requests(self, sender: ServerId) -> PrefixCache[Cluster | None]:
        """Return the cache of header prefixes for requests, keyed by cluster. The cache is valid
        until the keys are replaced.
        """
        if self._of_requests is not None:
            known_sender, prefixes = self._of_requests
            if known_sender == sender:
                return prefixes

        def build(cluster: Cluster | None) -> bytes:
            return self._build_prefix((Kind.REQUEST, sender, ANY_SERVER, cluster))

        prefixes = PrefixCache(build)
        self._of_requests = (sender, prefixes)
        return prefixes

    def overhead(self, sender: ServerId, receiver: ServerId) -> int:
        """How many bytes longer a datagram between these servers is than its body."""
        names = len(sender.name) + len(receiver.name)
        return _PREFIX_BYTES_MINIMUM + names + _COUNTER_BYTES + self._tag_bytes

    def _build_prefix(self, route: Route) -> bytes:
        kind, sender, receiver, cluster = route
        names = b""
        for name in (sender.name, receiver.name):
            assert not name or is_name(name), (
                "names are checked when they are configured or received"
            )
            names += bytes((len(name),)) + name.encode()

        cluster_id, epoch, epoch_id = cluster or (_NO_IDENTIFIER, 0, _NO_IDENTIFIER)
        fixed = _FIXED.pack(
            _VERSION,
            _FIXED.size + len(names),
            kind,
            self._key_id,
            self._process,
            cluster_id,
            epoch,
            epoch_id,
            sender.instance_id,
            receiver.instance_id,
        )
        return fixed + names


class DatagramDecryptor:
    """Decrypts datagrams and accepts each authentic one once. Not thread-safe.

    It stores data only for processes that sent an authentic datagram, and at its limit drops the
    process that was silent for longest. So forged datagrams neither use memory nor displace real
    senders.
    """

    def __init__(self, keys: KeyRing | None) -> None:
        """Accept datagrams encrypted with any of the keys. Without keys, accept only plain ones."""
        self._keys = keys
        self._known: dict[bytes, _KnownSender] = {}
        """What each cached prefix of `_processes` stands for."""
        self._processes: OrderedDict[bytes, _Process] = OrderedDict()
        """The replay window and cached header prefixes of each sender, by process ID. The sender
        that was silent for longest is first.
        """

    def __len__(self) -> int:
        """How many sending processes are stored."""
        return len(self._processes)

    def replace_keys(self, keys: KeyRing) -> None:
        """Use new keys from now on. Datagrams that were already received are still rejected."""
        self._keys = keys
        self._known.clear()
        for process in self._processes.values():
            process.prefixes.clear()

    def decrypt(self, datagram: bytes) -> DecryptedDatagram:
        """Decrypt one datagram, or raise EnvelopeError with a reason from `decrypt_all`."""
        sources, bodies, reasons = self.decrypt_all([(datagram, None)])
        if reasons:
            raise EnvelopeError(reasons[0])

        header, _ = sources[0]
        counter_at = datagram[1]
        counter = datagram[counter_at : counter_at + _COUNTER_BYTES]
        return DecryptedDatagram(*header, int.from_bytes(counter), bodies[0])

    def decrypt_all[AddressT](
        self, datagrams: Iterable[tuple[bytes, AddressT]]
    ) -> DecryptedBatch[AddressT]:
        """Decrypt datagrams, and refuse those that are not authentic or were received before."""
        sources = []
        bodies = []
        reasons = []

        # These describe the latest authentic datagram. The pieces of a run share them all.
        source: tuple[Header, AddressT] | None = None
        prefix = b""
        counter_at = 0
        body_at = 0

        for datagram, address in datagrams:
            try:
                if (
                    source is None
                    or source[1] is not address
                    or len(datagram) < body_at
                    or not datagram.startswith(prefix)
                ):
                    source = None
                    counter_at = datagram[1] if len(datagram) > 1 else 0
                    body_at = counter_at + _COUNTER_BYTES
                    prefix = datagram[:counter_at]
                    known = self._known.get(prefix) if len(datagram) >= body_at else None
                    cipher = self._cipher_for(datagram) if known is None else known.cipher

                counter = datagram[counter_at:body_at]
                body = cipher.decrypt(_NONCE_HEAD + counter, datagram[body_at:], prefix + counter)

                if source is None:
                    header, _, window = known or self._store_sender(prefix, cipher)
                    self._processes.move_to_end(header.process)
                    source = (header, address)
            except InvalidTag:
                reasons.append(DatagramRefusal.UNAUTHENTICATED)
                continue
            except EnvelopeError as error:
                reasons.append(error.reason)
                continue

            if window.accept(int.from_bytes(counter)):
                sources.append(source)
                bodies.append(body)
            else:
                reasons.append(DatagramRefusal.REPLAYED)
        return make(DecryptedBatch, (sources, bodies, reasons))

    def _cipher_for(self, datagram: bytes) -> Cipher:
        """The cipher for a datagram whose prefix is not cached. Raises EnvelopeError."""
        if len(datagram) < _PREFIX_BYTES_MINIMUM:
            raise EnvelopeError(DatagramRefusal.SHORT)
        if datagram[0] != _VERSION:
            raise EnvelopeError(DatagramRefusal.VERSION)
        if len(datagram) < datagram[1] + _COUNTER_BYTES:
            raise EnvelopeError(DatagramRefusal.SHORT)

        cipher = _cipher(self._keys, datagram[KEY_ID], datagram[_PROCESS])
        if cipher is None:
            raise EnvelopeError(DatagramRefusal.UNKNOWN_KEY)
        return cipher

    def _store_sender(self, prefix: bytes, cipher: Cipher) -> _KnownSender:
        """Store the sending process and prefix of an authentic datagram. Raises EnvelopeError."""
        header = _parse_prefix(prefix)
        process = self._processes.get(header.process)
        if process is None:
            if len(self._processes) >= SENDING_PROCESSES_MAXIMUM:
                _, oldest = self._processes.popitem(last=False)
                self._forget_prefixes(oldest)
            process = self._processes[header.process] = _Process()

        if len(process.prefixes) >= _PREFIXES_PER_PROCESS_MAXIMUM:
            self._forget_prefixes(process)
        process.prefixes.append(prefix)
        known = _KnownSender(header, cipher, process.window)
        self._known[prefix] = known
        return known

    def _forget_prefixes(self, process: _Process) -> None:
        while process.prefixes:
            del self._known[process.prefixes.pop()]


def _cipher(keys: KeyRing | None, key_id: bytes, process: bytes) -> Cipher | None:
    """Return the cipher for a datagram.

    None if the key is unknown, or if only one side uses encryption.
    """
    if keys is None:
        return Checksum() if key_id == PLAIN_KEY_ID else None
    return keys.cipher(key_id, process)


def _parse_prefix(prefix: bytes) -> Header:
    """Parse an authentic prefix. It can still be malformed, if the sender is faulty."""
    if len(prefix) < _PREFIX_BYTES_MINIMUM:
        raise EnvelopeError(DatagramRefusal.MALFORMED)

    fields = _FIXED.unpack_from(prefix)
    _, _, kind, key_id, process, cluster_id, epoch, epoch_id = fields[:-2]
    sender_instance, receiver_instance = fields[-2:]
    sender_name, rest = _parse_name(prefix[_FIXED.size :])
    receiver_name, rest = _parse_name(rest)
    cluster = Cluster(cluster_id, epoch, epoch_id)
    no_cluster = cluster_id == _NO_IDENTIFIER

    if (
        rest
        or kind not in Kind.__members__.values()
        or epoch > INTEGER_MAXIMUM
        or (no_cluster and (epoch != 0 or epoch_id != _NO_IDENTIFIER))
        or (kind == Kind.SERVER and (not sender_name or sender_instance == ANY_INSTANCE))
    ):
        raise EnvelopeError(DatagramRefusal.MALFORMED)

    return Header(
        kind=Kind(kind),
        sender=ServerId(sender_name, sender_instance),
        receiver=ServerId(receiver_name, receiver_instance),
        cluster=None if no_cluster else cluster,
        process=process,
        key_id=key_id,
    )


def _parse_name(data: bytes) -> tuple[str, bytes]:
    """Parse the length-prefixed name at the start of `data`. Returns the name and the remaining
    bytes.
    """
    if not data or len(data) <= data[0]:
        raise EnvelopeError(DatagramRefusal.MALFORMED)

    end = 1 + data[0]
    name = data[1:end].decode("latin-1")
    if name and not is_name(name):
        raise EnvelopeError(DatagramRefusal.MALFORMED)
    return name, data[end:]
