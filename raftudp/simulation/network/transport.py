"""The simulated transports. Messages travel either as Python objects, which is fast, or encoded and
encrypted as in the product. The run's seed decides which transport is used.
"""

from collections.abc import Callable, Sequence
from typing import Final, NamedTuple, cast

from raftudp.client.session.roster import AnswerSource
from raftudp.core.congestion.runs import cut_runs
from raftudp.core.consensus.messages import AddressedMessage
from raftudp.core.consensus.vocabulary import ANY_INSTANCE, ServerId
from raftudp.diagnosis.figures import figures_of
from raftudp.diagnosis.measurements import Measurements
from raftudp.formats.wire.admin_messages import DiagnosisAnswer, DiagnosisRequest
from raftudp.formats.wire.batches import join_runs
from raftudp.formats.wire.client_messages import Answer
from raftudp.formats.wire.codec import encode_message
from raftudp.formats.wire.envelope import KeyRing
from raftudp.server.replica.received import AnswerTo, ReceivedRequest
from raftudp.server.runtime.transport.datagram_transport import DatagramTransport
from raftudp.simulation.network.network import EncryptedPacket, Fragments, LossReport
from raftudp.simulation.servers.process import Process
from raftudp.system.network.addresses import AddressBook
from raftudp.system.network.udp import Datagram, SocketAddress, UdpSocket

PORT: Final = 6000
IP_HEADER_BYTES: Final = 28
"""The size of the IPv4 and UDP headers together."""
ENVELOPE_BYTES: Final = 129
"""The size of a datagram's envelope with two names such as `ss-0`."""
Send = Callable[[str, str, object], None]
"""A function that sends a packet. It takes the source, the destination and the packet."""


def address_of(name: str, moves: int = 0) -> str:
    """The address of a replica in memberships and client settings.

    `moves` is the number of times that the replica has changed its address. Each change gives it
    another port, but all ports lead to the same replica.
    """
    return f"{name}:{PORT + moves}"


def name_at(address: str) -> str:
    """The name of the server with this address."""
    return address.partition(":")[0]


class RequestPacket(NamedTuple):
    """A client's request as an object.

    `number` counts the requests of its process, so that a repeated packet is handled only once.
    """

    number: int
    request: ReceivedRequest


class AnswerPacket(NamedTuple):
    """A replica's answer as an object, with the data that its envelope would contain."""

    source: AnswerSource
    receiver: bytes
    """The ID of the client's process."""
    answer: Answer


def packet_bytes(packet: object) -> int:
    """The size that a packet would have on a real link."""
    if isinstance(packet, EncryptedPacket):
        return IP_HEADER_BYTES + len(packet.data)
    if isinstance(packet, Fragments):
        return IP_HEADER_BYTES * len(packet.each()) + len(packet.data)
    if isinstance(packet, LossReport):
        return IP_HEADER_BYTES + ENVELOPE_BYTES

    if isinstance(packet, AddressedMessage):
        body = encode_message(packet.message)
    elif isinstance(packet, RequestPacket):
        body = encode_message(packet.request.request)
    else:
        body = encode_message(cast("AnswerPacket", packet).answer)
    return IP_HEADER_BYTES + ENVELOPE_BYTES + len(body)


def body_bytes(packet: object) -> int:
    """The size of a packet's body. For an encrypted packet it may be a few bytes off. Fragments
    count as the largest of them.
    """
    if isinstance(packet, Fragments):
        return min(packet.size_bytes, len(packet.data)) - ENVELOPE_BYTES
    return packet_bytes(packet) - IP_HEADER_BYTES - ENVELOPE_BYTES


class PlainTransport:
    """Sends messages as objects."""

    def __init__(self, process: Process, send: Send) -> None:
        self._process = process
        self._send = send
        self._opened: set[tuple[bytes, int]] = set()
        nobody = ServerId(process.name, ANY_INSTANCE)
        self._source = AnswerSource(address_of(process.name), nobody, process.process_id, None)

    def take_identity(self, identity: ServerId) -> None:
        """Send further answers as the server `identity`, which belongs to no cluster yet."""
        self._source = self._source._replace(identity=identity, cluster=None)

    def send_messages(self, addressed: AddressedMessage) -> None:
        self._send(addressed.sender.name, addressed.receiver.name, addressed)

    def send_answers(self, answers: Sequence[AnswerTo]) -> None:
        if self._source.cluster is not self._process.state.cluster:
            self._source = self._source._replace(cluster=self._process.state.cluster)
        for origin, answer in cut_runs(answers):
            packet = AnswerPacket(self._source, origin.process, answer)
            self._send(self._process.name, str(origin.address[0]), packet)

    def open(
        self, packets: Sequence[object]
    ) -> tuple[Sequence[AddressedMessage], Sequence[ReceivedRequest]]:
        """The messages and requests in these packets."""
        if len(packets) == 1 and type(packets[0]) is AddressedMessage:
            return cast("Sequence[AddressedMessage]", packets), ()  # the most frequent case

        addressed_messages: list[AddressedMessage] = []
        requests: list[ReceivedRequest] = []
        mine = self._process.state.cluster
        for packet in packets:
            if isinstance(packet, AddressedMessage):
                addressed_messages.append(packet)
            elif isinstance(packet, RequestPacket) and self._is_news(packet):
                named = packet.request.cluster
                if named is None or mine is None or named.cluster_id == mine.cluster_id:
                    self._take(packet.request, requests)

        return join_runs(addressed_messages), join_runs(requests, 1)

    def _take(self, received: ReceivedRequest, requests: list[ReceivedRequest]) -> None:
        # Like the product's transport, this one answers the question for a diagnosis itself.
        if not isinstance(received.request, DiagnosisRequest):
            requests.append(received)
            return
        figures = figures_of(self._process.measurements)
        answer = DiagnosisAnswer(received.request.request, (), "", figures)
        self.send_answers([AnswerTo(received.origin, answer)])

    def _is_news(self, packet: RequestPacket) -> bool:
        """Mark a request packet as seen, and return whether this is its first arrival."""
        sender = (packet.request.origin.process, packet.number)
        if sender in self._opened:
            return False
        self._opened.add(sender)
        return True


class EncryptedTransport:
    """Uses the product's `DatagramTransport`, with a simulated socket and address book."""

    def __init__(self, process: Process, send: Send, keys: KeyRing) -> None:
        self._process = process
        self._send = send
        self._content: object = None
        """The message between servers that is being sent, or None. `send_batch` attaches it to the
        encrypted packets, for the trace of the run.
        """
        self._transport = DatagramTransport(
            process.process_id,
            keys,
            cast("UdpSocket", self),
            cast("AddressBook", self),
        )
        self._transport.diagnose_with(self)

    def measurements(self, _now_us: int, /) -> Measurements:
        """Return the measurements of the process. Takes the place of the status publisher."""
        return self._process.measurements

    def take_identity(self, identity: ServerId) -> None:
        """Send and receive further datagrams as the server `identity`."""
        self._transport.take_identity(identity)

    def send_batch(self, datagrams: Sequence[Datagram]) -> list[SocketAddress]:
        """Send datagrams. Takes the place of a socket without GSO."""
        for data, address in datagrams:
            packet = EncryptedPacket(self._process.name, data, self._content)
            self._send(self._process.name, str(address[0]), packet)
        return []

    def address_of(self, server: ServerId) -> tuple[str, int]:
        """The address of a server, which is its name here. Takes the place of the address book."""
        return server.name, 0

    def heard(self, server: ServerId, address: object, now_us: int) -> None:
        """Do nothing: the address of a simulated server is always its name."""

    def heard_us(self) -> Sequence[tuple[str, int]]:
        """Empty, because this transport does not record when servers were heard."""
        return ()

    def unresolved(self) -> str | None:
        """Return None, because all names are resolved here."""
        return None

    def add_if_unknown(self, name: str, host_port: str, now_us: int) -> None:
        """Do nothing: the address of a server is its name here."""

    def send_messages(self, addressed: AddressedMessage) -> None:
        self._content = addressed
        self._transport.send_messages((addressed,))
        self._content = None

    def send_answers(self, answers: Sequence[AnswerTo]) -> None:
        self._transport.take_cluster(self._process.state.cluster)
        self._transport.send_answers(answers)

    def open(
        self, packets: Sequence[object]
    ) -> tuple[Sequence[AddressedMessage], Sequence[ReceivedRequest]]:
        """The messages and requests in these packets."""
        self._transport.take_cluster(self._process.state.cluster)
        datagrams = [cast("EncryptedPacket", packet) for packet in packets]
        return self._transport.open_batch(
            [(each.data, (each.source, 0)) for each in datagrams], self._process.now_us()
        )
