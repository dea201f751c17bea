"""Runs the loop of one replica on a thread."""

import os
import queue
import random
import socket
import threading

from raftudp.common.clock import monotonic_us
from raftudp.core.consensus.recovered import RecoveredState
from raftudp.core.consensus.server import Server, ServerConfiguration
from raftudp.core.consensus.vocabulary import ANY_INSTANCE, Member, Membership, ServerId
from raftudp.diagnosis.finding import Finding
from raftudp.formats.wire.admin_messages import (
    Admin,
    AdminAction,
    AdminAnswer,
    ChallengeAnswer,
    ChallengeRequest,
    CreateCluster,
)
from raftudp.formats.wire.client_messages import Answer, Request, Status, StatusAnswer
from raftudp.formats.wire.codec import decode_answer, encode_message
from raftudp.formats.wire.envelope import (
    CLIENT_NAME,
    DatagramDecryptor,
    DatagramEncryptor,
    DecryptedDatagram,
    KeyRing,
    Kind,
)
from raftudp.server.replica.replica import Instance, Replica
from raftudp.server.replica.self_report import Identity
from raftudp.server.replica.storage import MemoryStorage
from raftudp.server.runtime.log.telemetry import Telemetry
from raftudp.server.runtime.loop import Loop
from raftudp.server.runtime.status.health import HealthState
from raftudp.server.runtime.status.status_publisher import StatusPublisher
from raftudp.server.runtime.stopping.graceful_shutdown import StopSettings
from raftudp.server.runtime.stopping.stop_intent import RETURNS, StopIntent, at_once
from raftudp.server.runtime.transport.datagram_transport import DatagramTransport
from raftudp.system.network.addresses import AddressBook, look_up_for
from raftudp.system.network.udp import UdpSocket
from tests.core.store.applying import empty_machine
from tests.in_memory_cluster import CLUSTER

KEYS = KeyRing([b"k" * 32])
ME = ServerId("ss-0", b"m" * 16)
WAIT_S = 60
BODY_BYTES = 1_000


class Running:
    """A single replica on a thread, and a client's socket."""

    def __init__(
        self,
        stop_intent: StopIntent | None = None,
        *,
        stop_timeout_us: int = 10 * WAIT_S * 1_000_000,
        last_copy_timeout_us: int = 0,
        others: int = 0,
        recovered: RecoveredState | None = None,
    ) -> None:
        """`others`: members of the new cluster that are not running. `recovered`: the state from a
        disk.
        """
        self.udp_socket = UdpSocket("127.0.0.1", 0)
        self.address = self.udp_socket.local_address
        self.health = HealthState()
        self.kept_house = threading.Event()
        self.events: queue.SimpleQueue[tuple[str, str]] = queue.SimpleQueue()
        peers = (("ss-0", f"127.0.0.1:{self.address[1]}"),)
        self._silent = UdpSocket("127.0.0.1", 0)
        silent = f"127.0.0.1:{self._silent.local_address[1]}"
        absent = [Member(f"ss-{n}", silent, bytes([n]) * 16) for n in range(1, 1 + others)]
        self.membership = Membership((Member(*peers[0], ME.instance_id), *absent))
        book = AddressBook("ss-0", look_up_for(self.udp_socket.family))
        process = os.urandom(16)
        now_us = monotonic_us()
        self.began_us = now_us
        self.skipped_us = 0
        telemetry = Telemetry("ss-0", election_timeout_ms=1_000 * WAIT_S)  # for busy machines
        transport = DatagramTransport(process, KEYS, self.udp_socket, book)
        configuration = ServerConfiguration(ME, peers, BODY_BYTES)
        replica = Replica(
            start_instance=lambda began_us: Instance(
                Server(configuration, random.Random(1), began_us, recovered), empty_machine()
            ),
            make_state_machine=empty_machine,
            storage=MemoryStorage(),
            transport=transport,
            observer=telemetry,
            identity=Identity(process, "0", now_us),
            random_bytes=os.urandom,
            time_of_day_us=lambda: 0,
            body_bytes=BODY_BYTES,
        )
        publisher = StatusPublisher(
            replica=replica,
            udp_socket=self.udp_socket,
            transport=transport,
            telemetry=telemetry,
            now_us=now_us,
            health=self.health,
            advise=lambda state, status: Finding("", f"{state} is {status.identity.name}"),
            report_event=lambda reason, message, _: self.events.put((reason, message)),
        )
        self.loop = Loop(
            replica=replica,
            udp_socket=self.udp_socket,
            transport=transport,
            addresses=book,
            telemetry=telemetry,
            clock=lambda: monotonic_us() + self.skipped_us,
            publisher=publisher,
            stop_settings=StopSettings(
                stop_timeout_us, last_copy_timeout_us, [member.name for member in absent]
            ),
            stop_intent=stop_intent or StopIntent(lambda: RETURNS, start=at_once),
            run_periodic_tasks=self.kept_house.set,
        )
        self.thread = threading.Thread(target=self.loop.run, daemon=True)
        self.thread.start()
        self._open_client()

    def _open_client(self) -> None:
        self.client = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self.client.settimeout(WAIT_S)
        self.process = os.urandom(16)
        self._encryptor = DatagramEncryptor(KEYS, self.process)
        self._decryptor = DatagramDecryptor(KEYS)

    def ask(self, request: Request) -> Answer:
        return decode_answer(self.opened(request).body)

    def next_answer(self) -> Answer:
        """Wait for a further answer to an earlier request."""
        return decode_answer(self._decryptor.decrypt(self.client.recv(65_535)).body)

    def send(self, request: Request) -> None:
        body = encode_message(request)
        whom = ServerId("", ANY_INSTANCE)
        me = ServerId(CLIENT_NAME, self.process)
        self.client.sendto(
            self._encryptor.encrypt(Kind.REQUEST, me, whom, None, body), self.address
        )

    def opened(self, request: Request) -> DecryptedDatagram:
        """The answer with its envelope."""
        self.send(request)
        return self._decryptor.decrypt(self.client.recv(65_535))

    def command(self, action: AdminAction) -> None:
        challenge = self.ask(ChallengeRequest(1))
        assert isinstance(challenge, ChallengeAnswer)
        assert self.ask(Admin(2, challenge.challenge, action)) == AdminAnswer(2)

    def create_cluster(self) -> None:
        self.command(CreateCluster(CLUSTER, self.membership))

    def wait_until_it_leads(self) -> StatusAnswer:
        for number in range(1_000_000):
            status = self.ask(Status(number))
            assert isinstance(status, StatusAnswer)
            if status.role == "leader":
                return status
        raise AssertionError("it does not lead")

    def ended(self) -> bool:
        self.thread.join(WAIT_S)
        return not self.thread.is_alive()

    def close(self) -> None:
        if self.thread.is_alive():
            self.loop.request_stop()
            self.loop.request_stop()
            self.thread.join(WAIT_S)
        self.client.close()
        self._silent.close()
        self.udp_socket.close()
