"""A replica learns the version of a peer's process before it takes its messages."""

from __future__ import annotations

import pytest

from raftudp.common.compat.releases import PREVIOUS
from raftudp.core.consensus.messages import Message, TimeoutNow
from raftudp.formats.encoding import cbor
from raftudp.formats.wire.client_messages import Answer, Part, Status
from raftudp.formats.wire.codec import decode_request, encode_answer
from raftudp.formats.wire.compat.parts import PACED
from raftudp.formats.wire.envelope import DatagramDecryptor, DatagramEncryptor, Kind
from raftudp.server.replica.received import AnswerTo, Origin
from raftudp.server.runtime.transport.peer_versions import (
    ASK_INTERVAL_US,
    HELD_MAXIMUM,
    RUNNING_US,
    WATCH_INTERVAL_US,
)
from raftudp.version import reported_version
from tests.formats.wire.largest_messages import largest_status
from tests.in_memory_cluster import CLUSTER
from tests.server.runtime.fake_socket import HOME, KEYS, ME, OTHER_CLUSTER, PEER, Place


class Meeting:
    """This replica, and a peer that it has not met."""

    def __init__(self) -> None:
        self.me = Place(ME, PEER)
        self.now_us = 0
        self.versions = self.me.transport.versions
        self.restart_peer(b"1")

    def restart_peer(self, process: bytes) -> None:
        self.peer = Place(PEER, ME, process=process * 16)

    def hear(self) -> list[Message]:
        """The peer sends a message. Returns what the core gets."""
        return self._open(self.peer.send(ME)[0])

    def answer(self, answer: Answer) -> list[Message]:
        self.peer.transport.send_answers([AnswerTo(Origin(HOME, self.me.process), answer)])
        return self._open(self.peer.wire.sent.pop()[0])

    def tell(self, version: str) -> list[Message]:
        return self.answer(largest_status()._replace(version=version))

    def take_sent(self) -> list[bytes]:
        sent = self.me.wire.sent
        self.me.wire.sent = []
        return [DatagramDecryptor(KEYS).decrypt(data).body for data, _ in sent]

    def _open(self, data: bytes) -> list[Message]:
        arrivals = self.me.transport.open_batch([(data, HOME)], self.now_us)
        return [addressed.message for addressed in arrivals.addressed_messages]


@pytest.mark.parametrize("version", [f"{PREVIOUS}+native", reported_version(), "0.100.0"])
def test_messages_wait_for_the_version(version: str) -> None:
    """A lost question is repeated, but not for each message, and not after the answer."""
    meeting = Meeting()
    for now_us in (*[0] * HELD_MAXIMUM, ASK_INTERVAL_US):
        meeting.now_us = now_us
        assert not meeting.hear()
    assert list(map(decode_request, meeting.take_sent())) == [Status(1), Status(2)]
    assert meeting.tell(version) == [TimeoutNow(1)] * HELD_MAXIMUM
    meeting.now_us += RUNNING_US
    assert meeting.hear() and not meeting.take_sent()


@pytest.mark.parametrize("transfer", [1, PACED])
def test_the_status_of_a_large_cluster_comes_in_parts(transfer: int) -> None:
    """They are acknowledged."""
    meeting = Meeting()
    meeting.hear()
    body = encode_answer(largest_status()._replace(version=PREVIOUS))
    half = len(body) // 2 + 1
    assert not meeting.answer(Part(transfer, 0, 2, len(body), body[:half]))
    assert meeting.answer(Part(transfer, 1, 2, len(body), body[half:]))
    assert len(meeting.take_sent()) == 3


@pytest.mark.parametrize("version", ["0.1.0", "0.6.0+native"])
def test_a_peer_that_is_too_old_is_ignored_and_watched(version: str) -> None:
    """It counts as running until it is silent, or another process has its address."""
    meeting = Meeting()
    assert not (meeting.hear() or meeting.tell(version) or meeting.hear())
    meeting.versions.watch(WATCH_INTERVAL_US)
    meeting.versions.watch(RUNNING_US - 1)
    assert meeting.versions.too_old == {"peer"} and len(meeting.take_sent()) == 3
    meeting.versions.watch(RUNNING_US)
    assert not meeting.versions.too_old
    meeting.now_us = RUNNING_US
    assert not meeting.hear() and meeting.versions.too_old
    meeting.restart_peer(b"2")
    meeting.hear()
    assert meeting.tell(PREVIOUS) and not meeting.versions.too_old


def test_a_pause_of_this_replica_is_no_silence_of_the_peer() -> None:
    """Otherwise this replica would be ready, and a rollout would stop the next one."""
    meeting = Meeting()
    assert not (meeting.hear() or meeting.tell("0.6.0"))
    for now_us in (2 * RUNNING_US, 2 * RUNNING_US + WATCH_INTERVAL_US):
        meeting.versions.watch(now_us)
        assert meeting.versions.too_old == {"peer"}


@pytest.mark.parametrize("has_answered", [False, True])
def test_a_silent_peer_is_asked_until_it_is_replaced(has_answered: bool) -> None:
    """A follower sends nothing to another one, also not after a loss or a broken link."""
    meeting = Meeting()
    assert not (meeting.hear() or (has_answered and meeting.tell("0.6.0")))
    meeting.take_sent()
    for meeting.now_us in (RUNNING_US, 2 * RUNNING_US, 3 * RUNNING_US):
        meeting.versions.watch(meeting.now_us)
    assert len(meeting.take_sent()) == 3 and not meeting.versions.too_old
    meeting.restart_peer(b"2")
    assert not meeting.hear() and meeting.tell(PREVIOUS) and meeting.take_sent()
    meeting.versions.watch(4 * RUNNING_US)
    assert not meeting.take_sent()


def test_a_server_of_another_cluster_is_not_asked() -> None:
    """It may have the name of a member."""
    meeting = Meeting()
    meeting.peer.transport.cluster = OTHER_CLUSTER
    assert not meeting.hear() and not meeting.take_sent()
    assert meeting.me.transport.refused == {"misaddressed": 1}


def test_a_server_that_is_too_old_learns_of_a_recovery() -> None:
    """The core answers its messages with a notice. Otherwise it could go on serving its epoch."""
    meeting = Meeting()
    assert not meeting.hear() and not meeting.tell("0.6.0")
    meeting.me.transport.cluster = CLUSTER._replace(epoch=2)
    assert meeting.hear()


def test_a_server_of_a_later_epoch_is_asked() -> None:
    """Its first message is refused. The core gets the next one."""
    meeting = Meeting()
    meeting.peer.transport.cluster = CLUSTER._replace(epoch=2)
    assert not meeting.hear() and not meeting.tell(PREVIOUS)
    assert meeting.hear() and meeting.me.transport.refused == {"misaddressed": 1}


def test_the_sender_of_an_unknown_message_is_asked() -> None:
    """A follower of 0.6.0 may send nothing but its own form of AppendEntriesResponse."""
    meeting = Meeting()
    body = cbor.encode((2, 1, 2, True, 3, 4, 0, 6))
    meeting.peer.send(ME)  # so that its answer has another number than this datagram
    encryptor = DatagramEncryptor(KEYS, meeting.peer.process)
    assert not meeting._open(encryptor.encrypt(Kind.SERVER, PEER, ME, CLUSTER, body))
    assert not meeting.tell("0.6.0") and meeting.versions.too_old == {"peer"}
