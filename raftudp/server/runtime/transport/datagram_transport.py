"""Converts between datagrams and messages: decrypts and decodes what arrives, encodes and encrypts
what is sent, and counts both.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Sequence
from operator import attrgetter
from typing import Final, NamedTuple

from raftudp.core.congestion.path import NEVER
from raftudp.core.congestion.runs import count_by_class, datagram_count, split_segments
from raftudp.core.consensus.messages import AddressedMessage, DiscoveryMessage, Message
from raftudp.core.consensus.vocabulary import ANY_INSTANCE, Cluster, ServerId
from raftudp.diagnosis.path_figures import DATAGRAM_BYTES
from raftudp.errors import EncodeError
from raftudp.formats.wire.admin_messages import DiagnosisAnswer, DiagnosisRequest, Figure, Heard
from raftudp.formats.wire.batches import decrypt_batch, encrypt_answers, encrypt_messages
from raftudp.formats.wire.client_messages import (
    PROBE,
    AddressAnswer,
    AddressRequest,
    Answer,
    Part,
    PartsArrived,
    Request,
    probe_arrived,
)
from raftudp.formats.wire.codec import (
    encode_request,
)
from raftudp.formats.wire.envelope import (
    ANY_SERVER,
    CLIENT_NAME,
    DatagramDecryptor,
    DatagramEncryptor,
    DecryptedDatagram,
    KeyRing,
    Kind,
    Route,
)
from raftudp.limits import (
    DATAGRAM_BYTES_LOOPBACK,
    FIGURES_MAXIMUM,
    HEARD_MAXIMUM,
    IDENTIFIER_BYTES,
    LARGE_DATAGRAM_BYTES,
)
from raftudp.server.replica.failed_answers import fault_of, substitute_for
from raftudp.server.replica.received import AnswerTo, FormatFault, Origin, ReceivedRequest
from raftudp.server.runtime.transport.application_datagrams import ApplicationDatagrams
from raftudp.server.runtime.transport.duplicate_process import DuplicateProcessWatch
from raftudp.server.runtime.transport.old_senders import OLD_PROTOCOLS, OldSenders
from raftudp.system.network.addresses import NAMES_MET_MAXIMUM, AddressBook
from raftudp.system.network.paths import WORTHWHILE_BYTES, PathChange, Paths
from raftudp.system.network.udp import Datagram, Datagrams, SocketAddress, UdpSocket

HEARD_WITHIN_US: Final = 5_000_000
"""The maximum time since a peer's last message for that peer to be considered when a diagnosis
reports the datagram size.
"""
NOTE_INTERVAL_US: Final = 10_000
"""The interval at which contact with a peer is recorded: only the peer's first message in each
interval updates the record. Discovery messages, and messages from a new process or address, always
update it.
"""
_RECEIVER_NAME: Final = attrgetter("receiver.name")
_ABOUT_TRANSPORT: Final = frozenset({AddressRequest, DiagnosisRequest, Part, PartsArrived})


class Arrivals(NamedTuple):
    """The content of a batch of datagrams."""

    addressed_messages: list[AddressedMessage]
    requests: list[ReceivedRequest]


class DatagramTransport:
    """Sends and receives the messages of a replica. It is the replica's `Transport`."""

    def __init__(
        self,
        process: bytes,
        keys: KeyRing | None,
        socket: UdpSocket,
        addresses: AddressBook,
        datagram_bytes_maximum: int = DATAGRAM_BYTES_LOOPBACK,
    ) -> None:
        self._process = process
        self._datagram_bytes_maximum = datagram_bytes_maximum
        self._peer_paths = Paths(
            socket, datagram_bytes_maximum, self._probe_for_peer, self._probe_at
        )
        self._client_paths = Paths(
            socket, datagram_bytes_maximum, self._probe_for_client, self._probe_at
        )
        self.old_senders: Final = OldSenders()
        self._noted: dict[str, object] = {}
        """The latest recorded contact with each peer, by name: its identity, process ID, address
        and cluster, and the time in units of `NOTE_INTERVAL_US`."""
        self.paths_deadline_us = NEVER
        """When `measure_paths` must be called."""
        self._logged_bytes: dict[str, int] = {}

        self._identity = ServerId("", ANY_INSTANCE)
        """The identity of this replica. It is set when its instance starts."""
        self._encryptor = DatagramEncryptor(keys, process)
        self._decryptor = DatagramDecryptor(keys)
        self._applications = ApplicationDatagrams(self._encryptor, keys)
        self._socket = socket
        self._addresses = addresses

        self.cluster: Cluster | None = None
        """The cluster that is named in answers to clients. The event loop keeps it current."""
        self.received: Counter[type] = Counter()
        """The number of messages received since the start, by class. Each datagram of a `Run`
        counts.
        """
        self.sent: Counter[type] = Counter()
        """The number of messages sent since the start, by class. Each datagram of a `Run` counts.
        """
        self.refused: Counter[str] = Counter()
        """The number of refused datagrams, by reason."""

        self.figures: dict[str, int] = {}
        """The measured values, by name, for clients that ask for a diagnosis. The event loop keeps
        them current.
        """
        self.timed_figures: Callable[[int], dict[str, int]] = lambda _: {}
        """A function that takes the time of a diagnosis request, and returns the measured values
        that depend on that time, by name.
        """
        self._unknown_key_us: int | None = None
        """When the latest datagram that was encrypted with an unknown key arrived; None if none
        has.
        """

        self.duplicate_processes = DuplicateProcessWatch()
        self.for_earlier_instances = 0
        """The number of messages from other servers that do not know yet that this replica
        restarted empty. They are also counted in `refused["misaddressed"]`.
        """
        self._fault: FormatFault | None = None
        self.without_address = 0
        """The number of messages not sent because the address of the receiver is unknown."""

    def take_identity(self, identity: ServerId) -> None:
        """Use the identity of a new instance from now on, and reset `cluster` to None."""
        self._identity = identity
        self.cluster = None

    def replace_keys(self, keys: KeyRing) -> None:
        """Use other keys from now on."""
        self._encryptor.replace_keys(keys)
        self._decryptor.replace_keys(keys)
        self._applications.replace_keys(keys)

    # ---- receiving

    def open_batch(self, datagrams: Sequence[Datagrams], now_us: int) -> Arrivals:
        """Decrypt and decode datagrams. Invalid ones are counted and get no answer."""
        messages: list[AddressedMessage] = []
        of_applications, datagrams = self._applications.split(datagrams)
        decrypted = decrypt_batch(self._decryptor, datagrams)
        if of_applications:
            decrypted += self._applications.decrypt(of_applications)

        requests = []
        for opened, address in decrypted:
            if isinstance(opened, str):  # a string says why the datagram was refused
                self.refused[opened] += 1
                if opened == "unknown-key":
                    self._unknown_key_us = now_us
            elif opened.kind is Kind.SERVER:
                if addressed := self._take_message(opened, address, now_us):
                    messages.append(addressed)
            elif opened.kind is Kind.REQUEST:
                requests.append((opened, address))
            elif opened.receiver.instance_id == self._process:
                # The remaining kind is an answer, to a request that this process has sent.
                self._take_answer(opened, now_us)
            else:
                _, count = datagram_count(opened.message)
                self.refused["misaddressed"] += count

        if not requests:
            return Arrivals(messages, [])
        return Arrivals(messages, self._take_requests(requests, now_us))

    def _take_message(
        self, opened: DecryptedDatagram, address: SocketAddress, now_us: int
    ) -> AddressedMessage | None:
        """Check a message from another server, and return it for the core. Returns None if it is
        misaddressed or malformed, or if its sender is ignored as too old.
        """
        _, sender, receiver, cluster, process, _, _, _, message = opened
        message_class, count = datagram_count(message)
        me = self._identity

        if receiver not in (me, (me.name, ANY_INSTANCE)):
            self.refused["misaddressed"] += count
            if receiver.name == me.name:
                self.for_earlier_instances += count
            return None
        if message is None:
            self.refused["malformed"] += 1
            return None

        self.received[message_class] += count

        source = (sender, process, address, cluster, now_us // NOTE_INTERVAL_US)
        if source != self._noted.get(sender.name) or type(message) is DiscoveryMessage:
            if len(self._noted) >= NAMES_MET_MAXIMUM:
                self._noted.clear()
            self._noted[sender.name] = source
            self._note_heard(opened, address, now_us)

        old_senders = self.old_senders
        if process in old_senders.names and not old_senders.admits_message(opened, address):
            return None
        return AddressedMessage(sender, receiver, cluster, message)

    def _note_heard(self, opened: DecryptedDatagram, address: SocketAddress, now_us: int) -> None:
        sender = opened.sender
        message = opened.message
        self.duplicate_processes.observe(sender, opened.process, now_us)
        if self.cluster is None or opened.cluster in (None, self.cluster):
            if isinstance(message, DiscoveryMessage):
                self._addresses.add_if_unknown(sender.name, message.address, now_us)
            self._addresses.heard(sender, address, now_us)
            # The path's size must be known before it is needed, also by a follower that may soon
            # lead.
            self._peer_paths.note_sent(sender.name, WORTHWHILE_BYTES)

    def _take_requests(
        self, requests: list[tuple[DecryptedDatagram, SocketAddress]], now_us: int
    ) -> list[ReceivedRequest]:
        valid = []
        for_replica = []
        for opened, address in requests:
            _, sender, receiver, cluster, process, _, _, _, message = opened
            is_old = sender.name in OLD_PROTOCOLS
            if (receiver != ANY_SERVER or cluster != self.cluster) and not self._is_for_me(opened):
                self.refused["misaddressed"] += datagram_count(message)[1]
            elif is_old and not self._admits_old_request(opened, address, now_us):
                continue
            elif message is None:
                self.refused["malformed"] += 1
            else:
                valid.append(message)
                origin = Origin(address, process)
                is_for_transport = type(message) in _ABOUT_TRANSPORT
                if not (is_for_transport and self._handle_here(origin, message, now_us)):
                    for_replica.append(ReceivedRequest(origin, message, cluster))

        count_by_class(valid, self.received)
        return for_replica

    def _admits_old_request(
        self, opened: DecryptedDatagram, address: SocketAddress, now_us: int
    ) -> bool:
        peer = self._addresses.name_at(address)
        return self.old_senders.admits_request(opened, address, peer, now_us)

    def _handle_here(self, origin: Origin, request: Request, now_us: int) -> bool:
        """Answer a request that is for the transport. Returns False if the request is for the
        replica.
        """
        answer: Answer
        if isinstance(request, PartsArrived):
            return self._client_paths.acknowledge(origin, request, now_us)
        if isinstance(request, Part) and request.transfer >= PROBE:
            answer = probe_arrived(request)
        elif isinstance(request, AddressRequest):
            known = self._addresses.numeric_address_of(request.server)
            answer = AddressAnswer(request.request, known)
        elif isinstance(request, DiagnosisRequest) and not origin.is_application:
            answer = self._diagnose(request.request, now_us)
        else:
            return False

        try:
            self.send_answers([AnswerTo(origin, answer)])
        except EncodeError as error:
            self._fault = fault_of(answer, error)
            if (substitute := substitute_for(answer, error)) is not None:
                self.send_answers([AnswerTo(origin, substitute)])
        return True

    def _diagnose(self, request: int, now_us: int) -> DiagnosisAnswer:
        """Build the answer to a diagnosis request: when each peer was last heard, the names that
        don't resolve, and this replica's measured values.
        """
        heard = sorted((now_us - heard_us, name) for name, heard_us in self._addresses.heard_us())

        figures = dict(self.figures)
        if self._unknown_key_us is not None:
            figures["unknown_key_ago_us"] = now_us - self._unknown_key_us
        sizes = self._peer_paths.sizes()
        if near := [name for ago_us, name in heard if ago_us < HEARD_WITHIN_US and name in sizes]:
            figures[DATAGRAM_BYTES] = min(sizes[name].datagram_bytes for name in near)
        figures |= self.timed_figures(now_us)

        return DiagnosisAnswer(
            request,
            tuple(Heard(name, max(0, ago_us)) for ago_us, name in heard[:HEARD_MAXIMUM]),
            self._addresses.unresolved(),
            tuple(Figure(name, value) for name, value in figures.items())[:FIGURES_MAXIMUM],
        )

    def _is_for_me(self, opened: DecryptedDatagram) -> bool:
        """Whether a request is addressed to this instance or to any server, and not to another
        cluster. The recovery epoch is not checked here: `ClientService` answers a wrong epoch with
        a refusal.
        """
        name, instance_id = opened.receiver
        return (
            name in ("", self._identity.name)
            and instance_id in (self._identity.instance_id, ANY_INSTANCE)
            and self._is_of_my_cluster(opened)
        )

    def _is_of_my_cluster(self, opened: DecryptedDatagram) -> bool:
        named = opened.cluster
        mine = self.cluster
        return named is None or mine is None or named.cluster_id == mine.cluster_id

    # ---- sending

    def send_messages(self, addressed_messages: Sequence[AddressedMessage]) -> None:
        """Send messages to servers, grouped by receiver. A message to an unknown address is
        dropped.
        """
        messages: list[tuple[tuple[SocketAddress, Route], Message]] = []
        if len(addressed_messages) > 1:
            addressed_messages = sorted(addressed_messages, key=_RECEIVER_NAME)

        for sender, receiver, cluster, message in addressed_messages:
            message_class, count = datagram_count(message)
            address = self._addresses.address_of(receiver)
            if address is None:
                self.without_address += count
                continue
            self.sent[message_class] += count
            messages.append(((address, (Kind.SERVER, sender, receiver, cluster)), message))

        try:
            self._socket.send_batch(encrypt_messages(self._encryptor, messages))
        except EncodeError:
            self._send_singly(messages)

    def _send_singly(self, messages: list[tuple[tuple[SocketAddress, Route], Message]]) -> None:
        """Send messages one by one, and drop those that can't be encoded. Raft tolerates the loss
        of any message.
        """
        for route, message in messages:
            try:
                self._socket.send_batch(encrypt_messages(self._encryptor, [(route, message)]))
            except EncodeError as error:
                name = type(message).__name__
                self._fault = FormatFault(f"The message {name} can't be encoded.", error)

    def take_fault(self) -> FormatFault | None:
        """The latest failure to encode since the last call, for the log."""
        fault = self._fault
        self._fault = None
        return fault

    def send_answers(self, answers: Sequence[AnswerTo]) -> None:
        datagrams = self._encrypt_answers(answers)
        self._socket.send_batch(datagrams)
        count_by_class([answer for _, answer in answers], self.sent)
        self._note_large_answers(answers, datagrams)

    def _encrypt_answers(self, answers: Sequence[AnswerTo]) -> list[Datagrams]:
        datagrams: list[Datagrams] = []
        if to_applications := [
            one for one in answers if len(one.origin.process) > IDENTIFIER_BYTES
        ]:
            answers = [one for one in answers if not one.origin.is_application]
            datagrams = self._applications.encrypt(self._identity, self.cluster, to_applications)
        datagrams += encrypt_answers(self._encryptor, self._identity, self.cluster, answers)
        return datagrams

    # ---- the size of datagrams

    def client_body_bytes(self, origin: Origin) -> int:
        """The size of the largest encoded answer that fits into a datagram to this client."""
        envelope_bytes = self._encryptor.overhead(self._identity, ANY_SERVER)
        return self._client_paths.body_bytes(origin, envelope_bytes)

    def peer_body_bytes(self) -> dict[str, int]:
        """The maximum size of an encoded message in one datagram to each replica that was heard, by
        its name.
        """
        paths = self._peer_paths
        overhead = self._encryptor.overhead
        return {
            name: paths.body_bytes(name, overhead(self._identity, ServerId(name, ANY_INSTANCE)))
            for name in paths.sizes()
        }

    def _probe_at(self, when_us: int) -> None:
        self.paths_deadline_us = min(self.paths_deadline_us, when_us)

    def measure_paths(self, now_us: int) -> list[PathChange]:
        """Send the due probes that measure the datagram size of each network path. Returns the
        sizes that have changed on paths to other replicas. A first result that equals the
        configured maximum is not a change."""
        self._peer_paths.send_probes(now_us)
        self._client_paths.send_probes(now_us)
        self.paths_deadline_us = min(
            self._peer_paths.next_deadline_us, self._client_paths.next_deadline_us
        )
        changes = [
            PathChange(name, size_bytes)
            for name, (size_bytes, is_settled) in self._peer_paths.sizes().items()
            if is_settled
            and size_bytes != self._logged_bytes.get(name, self._datagram_bytes_maximum)
        ]
        self._logged_bytes.update(changes)
        return changes

    def _note_large_answers(self, answers: Sequence[AnswerTo], datagrams: list[Datagrams]) -> None:
        origins: dict[SocketAddress, Origin] = {}
        for content, address in datagrams:
            size_bytes = len(content if isinstance(content, bytes) else content.data)
            if size_bytes > LARGE_DATAGRAM_BYTES:
                origins = origins or {origin.address: origin for origin, _ in answers}
                self._client_paths.note_sent(origins[address], size_bytes)

    def _probe_for_client(self, origin: Origin, probe: Part) -> Datagram | None:
        return next(iter(split_segments(self._encrypt_answers([AnswerTo(origin, probe)]))), None)

    def _probe_for_peer(self, name: str, probe: Part) -> Datagram | None:
        """Build the datagram that tests the maximum datagram size on the path to the replica
        `name`. Returns None if that replica's address is unknown.
        """
        address = self._addresses.address_of(ServerId(name, ANY_INSTANCE))
        if address is None:
            return None

        # The probe is a client's request, so the peer acknowledges it as it does for a client.
        me = ServerId(CLIENT_NAME, self._process)
        receiver = ServerId(name, ANY_INSTANCE)
        body = encode_request(probe)
        return self._encryptor.encrypt(Kind.REQUEST, me, receiver, None, body), address

    def _take_answer(self, opened: DecryptedDatagram, now_us: int) -> None:
        """Handle a peer's answer to a probe."""
        answer = opened.message
        if answer is None:
            self.refused["malformed"] += 1
        elif isinstance(answer, PartsArrived):
            self._peer_paths.acknowledge(opened.sender.name, answer, now_us)
            self.paths_deadline_us = 0  # the path's datagram size may have changed
