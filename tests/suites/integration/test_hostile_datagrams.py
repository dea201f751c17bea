"""A replica that receives invalid and malicious datagrams must continue to serve, and count each
one.
"""

import os
import random
import socket
import urllib.request
from collections import Counter
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple

import pytest
from prometheus_client.parser import text_string_to_metric_families

from raftudp.core.consensus.messages import RequestVote
from raftudp.core.consensus.replication_messages import AppendEntries
from raftudp.core.consensus.vocabulary import ANY_INSTANCE, Cluster, ServerId
from raftudp.formats.wire.client_messages import Hello, StatusAnswer
from raftudp.formats.wire.codec import encode_message
from raftudp.formats.wire.envelope import (
    CLIENT_NAME,
    DatagramDecryptor,
    DatagramEncryptor,
    KeyRing,
    Kind,
)
from raftudp.limits import DATAGRAM_BYTES_MAXIMUM
from tests.suites.integration.replicas import TIMEOUT_S, RealCluster, until_timeout
from tests.suites.integration.writers import Writers, check_nothing_lost

pytestmark = pytest.mark.usefixtures("real_commands")

ROUNDS = 40
EACH = 12
"""Datagrams of each kind in one round."""
UDP_BYTES_MAXIMUM = 65_507
MEMORY_GROWTH_KB_MAXIMUM = 48 * 1024
"""Much more than the caches of a working replica need, and much less than the size of all
datagrams.
"""
PATIENT = ("--election-timeout-ms", "4000-6000")
"""A timeout so long that even a busy machine causes no election."""
GARBAGE = b"\x9f garbage"
"""Valid CBOR that is no message."""


class Refused(NamedTuple):
    """A datagram, and the counter that must count it. None if several counters are possible."""

    datagram: bytes
    reason: str | None


class Attacker:
    """Sends invalid datagrams.

    For some kinds it has the key, because datagrams without the key are refused earlier.
    """

    def __init__(self, cluster: RealCluster, leader: StatusAnswer, others: list[ServerId]) -> None:
        host, _, port = cluster.addresses[leader.name].rpartition(":")
        self._address = (host, int(port))
        self._random = random.Random(int.from_bytes(os.urandom(4)))
        self._victim = ServerId(leader.name, leader.instance_id)
        self._others = others
        self._cluster = leader.cluster
        keys = KeyRing.parse(cluster.key_file.read_text())
        self._process = os.urandom(16)
        self._encryptor = DatagramEncryptor(keys, self._process)
        self._decryptor = DatagramDecryptor(keys)
        self._stranger = DatagramEncryptor(KeyRing([os.urandom(32)]), os.urandom(16))
        self._plain = DatagramEncryptor(None, os.urandom(16))
        self._socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self._asking = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self._asking.settimeout(TIMEOUT_S)
        self._number = 0
        self.expected: Counter[str | None] = Counter()
        self.sent_bytes = 0

    def close(self) -> None:
        self._socket.close()
        self._asking.close()

    def send_round(self) -> None:
        """Send one round of every kind in random order.

        Returns when the replica has handled all of them.
        """
        authentic = self.ask()
        datagrams = [
            refused
            for make in (
                self._noise,
                self._truncated,
                self._mutated,
                self._oversize,
                self._of_strangers,
                self._misaddressed,
                self._malformed,
                lambda: iter([Refused(authentic, "replayed")]),
            )
            for _ in range(EACH)
            for refused in make()
        ]
        self._random.shuffle(datagrams)
        for count, (datagram, reason) in enumerate(datagrams, 1):
            self._socket.sendto(datagram, self._address)
            self.expected[reason] += 1
            self.sent_bytes += len(datagram)
            if count % 32 == 0:
                self.ask()
        self.ask()

    def ask(self) -> bytes:
        """Send a valid request and wait for its answer.

        The answer comes after all earlier datagrams were handled, so the socket's buffer never
        overflows. Returns the request.
        """
        self._number += 1
        question = self._request(encode_message(Hello(self._number)))
        self._asking.sendto(question, self._address)
        self._decryptor.decrypt(self._asking.recv(UDP_BYTES_MAXIMUM))
        return question

    def _request(self, body: bytes) -> bytes:
        me = ServerId(CLIENT_NAME, self._process)
        anybody = ServerId("", ANY_INSTANCE)
        return self._encryptor.encrypt(Kind.REQUEST, me, anybody, None, body)

    def _mail(
        self, receiver: ServerId, cluster: Cluster | None, encryptor: DatagramEncryptor
    ) -> bytes:
        """A heartbeat or a request for votes with a late term, from one of the other servers."""
        message = self._random.choice(
            [AppendEntries(1_000, 1, 0, 0, 0, ()), RequestVote(1_000, 1_000, 1_000)]
        )
        sender = self._random.choice(self._others)
        return encryptor.encrypt(Kind.SERVER, sender, receiver, cluster, encode_message(message))

    # ---- kinds of datagrams

    def _noise(self) -> Iterator[Refused]:
        """Random bytes, and random bytes after a valid start."""
        noise = self._random.randbytes(self._random.randrange(2_000))
        yield Refused(noise, None)
        yield Refused(b"\1" + noise, None)

    def _truncated(self) -> Iterator[Refused]:
        """Authentic messages that were cut short."""
        addressed = self._mail(self._victim, self._cluster, self._encryptor)
        yield Refused(addressed[: self._random.randrange(len(addressed))], None)

    def _mutated(self) -> Iterator[Refused]:
        """Authentic messages with changed bits."""
        addressed = bytearray(self._mail(self._victim, self._cluster, self._encryptor))
        for place in self._random.sample(range(len(addressed)), self._random.randint(1, 5)):
            addressed[place] ^= 1 << self._random.randrange(8)
        yield Refused(bytes(addressed), None)

    def _oversize(self) -> Iterator[Refused]:
        """Datagrams of the greatest size that UDP allows, which is more than raftudp ever sends."""
        addressed = self._mail(self._victim, self._cluster, self._encryptor)
        length = self._random.randint(DATAGRAM_BYTES_MAXIMUM + 1, UDP_BYTES_MAXIMUM)
        yield Refused(addressed.ljust(length, b"\0"), "unauthenticated")

    def _of_strangers(self) -> Iterator[Refused]:
        """Messages with another key, and without one."""
        for encryptor in (self._stranger, self._plain):
            yield Refused(self._mail(self._victim, self._cluster, encryptor), "unknown-key")

    def _misaddressed(self) -> Iterator[Refused]:
        """Authentic messages for another instance, name, epoch or cluster."""
        assert self._cluster is not None
        another = self._random.randbytes(16)
        for receiver in (
            ServerId(self._victim.name, another),
            ServerId("another", self._victim.instance_id),
        ):
            addressed = self._mail(receiver, self._cluster, self._encryptor)
            yield Refused(addressed, "misaddressed")
        for cluster in (
            self._cluster._replace(epoch=self._cluster.epoch + 1),
            self._cluster._replace(cluster_id=another),
            None,
        ):
            addressed = self._mail(self._victim, cluster, self._encryptor)
            yield Refused(addressed, "misaddressed")

    def _malformed(self) -> Iterator[Refused]:
        """Authentic messages with invalid content."""
        sender = self._random.choice(self._others)
        for body in (GARBAGE, encode_message(Hello(1))):
            sealed = self._encryptor.encrypt(Kind.SERVER, sender, self._victim, self._cluster, body)
            yield Refused(sealed, "malformed")
        yield Refused(self._request(GARBAGE), "malformed")


def test_hostile_datagrams_cost_a_counter_each(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """Thousands of invalid datagrams must not change the leader or use its memory.

    They are changed, cut short, too long, repeated or wrongly addressed. Each one is counted, and a
    client works in the meantime.
    """
    with RealCluster(tmp_path, 3, options=PATIENT) as cluster, cluster.client(timeout=60) as client:
        name = cluster.leader(client)
        before = status(client.status(timeout=TIMEOUT_S), name)
        others = [
            ServerId(member.name, member.instance_id)
            for member in before.membership.members
            if member.name != name and member.instance_id is not None
        ]
        attacker = Attacker(cluster, before, others)
        try:
            with Writers(client, 3) as writers:
                writers.wait_for_more(100, TIMEOUT_S)
                attacker.send_round()
                refused_before = settled(cluster, name, bool)
                attacker.expected.clear()
                resident_before = resident_kb(cluster.process(name).pid)
                for _ in range(ROUNDS):
                    attacker.send_round()
                writers.wait_for_more(100, TIMEOUT_S)
                growth_kb = resident_kb(cluster.process(name).pid) - resident_before
        finally:
            attacker.close()
        check_nothing_lost(client, writers)
        total = attacker.expected.total()
        grown = (
            settled(cluster, name, lambda now: (now - refused_before).total() >= total)
            - refused_before
        )
        after = status(client.status(timeout=TIMEOUT_S), name)
    with capsys.disabled():
        megabytes = attacker.sent_bytes / 1e6
        print(
            f" {total} hostile datagrams ({megabytes:.0f} MB): {dict(grown)}, {growth_kb} kB more"
        )
    assert grown.total() == total, "each refusal is counted once"
    for reason, count in attacker.expected.items():
        assert reason is None or grown[reason] >= count, reason
    assert [facts(before)] == [facts(after)]
    assert growth_kb < MEMORY_GROWTH_KB_MAXIMUM


def status(reports, name: str) -> StatusAnswer:
    """The status of this replica."""
    return next(r.answer for r in reports if r.answer is not None and r.answer.name == name)


def facts(answer: StatusAnswer) -> tuple[object, ...]:
    """The parts of the status that invalid datagrams must not change.

    Role and term are left out, because a busy machine can cause an election at any time.
    """
    return (answer.instance_id, answer.cluster, answer.membership)


def resident_kb(pid: int) -> int:
    """The resident memory of a process."""
    text = Path(f"/proc/{pid}/status").read_text()
    return next(int(line.split()[1]) for line in text.splitlines() if line.startswith("VmRSS"))


def settled(
    cluster: RealCluster, name: str, enough: Callable[[Counter[str]], bool]
) -> Counter[str]:
    """Wait for the expected number of refusals, and return the counters.

    The metrics page is updated with a delay, so it is read until the counters stop changing.
    """
    last: Counter[str] | None = None
    for _ in until_timeout(0.5):
        now = refused(cluster.http[name])
        if now == last and enough(now):
            break
        last = now
    return refused(cluster.http[name])


def refused(port: int) -> Counter[str]:
    """The counters of `raftudp_refused_total` by reason."""
    with urllib.request.urlopen(f"http://127.0.0.1:{port}/metrics", timeout=TIMEOUT_S) as page:
        text = page.read().decode()
    return Counter(
        {
            sample.labels["reason"]: int(sample.value)
            for family in text_string_to_metric_families(text)
            for sample in family.samples
            if sample.name == "raftudp_refused_total"
        }
    )
