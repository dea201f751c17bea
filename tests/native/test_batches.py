"""Datagrams are decrypted and encrypted in the same way with and without the native module."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from raftudp.core.consensus.vocabulary import ServerId
from raftudp.core.store.commands import Outcome
from raftudp.errors import RaftudpError
from raftudp.formats.wire import batches, codec
from raftudp.formats.wire.client_messages import (
    GetRequest,
    Hello,
    HelloAnswer,
    LeaderHint,
    Read,
    RefusalReason,
    Write,
    WriteAnswer,
    WriteRefused,
    WriteResult,
)
from raftudp.formats.wire.envelope import DatagramDecryptor, DatagramEncryptor, KeyRing, Kind
from raftudp.formats.wire.replay_window import ReplayWindow
from raftudp.limits import REPLAY_WINDOW_BITS, SENDING_PROCESSES_MAXIMUM
from raftudp.native import ReplayWindow as NativeReplayWindow
from tests.formats.wire.counter_steps import steps
from tests.native.both_modes import (
    ADDRESS,
    ANYBODY,
    CLUSTER,
    KEY,
    OTHER_KEY,
    SERVER,
    decrypt,
    modes,
)

pytestmark = pytest.mark.skipif(batches.CODEC is None, reason="the native module is not active")

WRITE = Write(b"p" * 16, 1, (b"command",))


@modes
@given(data=st.data())
def test_batches_are_decrypted_in_the_same_way(keys: KeyRing | None, data: st.DataObject):
    """With damaged, repeated, foreign and reordered datagrams, in several batches, while keys
    change: the same datagrams are accepted, the others are refused for the same reasons, and the
    senders are in the same order.
    """
    with_native = DatagramDecryptor(keys)
    without = DatagramDecryptor(keys)
    encryptors = [DatagramEncryptor(keys, bytes([number]) * 16) for number in range(1, 4)]
    valid = [
        encryptor.encrypt(Kind.REQUEST, ServerId("", b"i" * 16), ANYBODY, cluster, body)
        for encryptor in encryptors
        for cluster in (None, CLUSTER)
        for body in (codec.encode_message(WRITE), b"other", b"")
    ]
    foreign = DatagramEncryptor(KeyRing([OTHER_KEY]), b"f" * 16)
    valid.append(foreign.encrypt(Kind.REQUEST, ANYBODY, ANYBODY, None, b"foreign"))
    damaged = st.builds(
        lambda datagram, place, byte: datagram[:place] + bytes([byte]) + datagram[place + 1 :],
        st.sampled_from(valid),
        st.integers(0, 200),
        st.integers(0, 255),
    )
    cut = st.builds(
        lambda datagram, end: datagram[:end], st.sampled_from(valid), st.integers(0, 220)
    )
    one = st.one_of(st.sampled_from(valid), st.sampled_from(valid), damaged, cut, st.binary())
    for _ in range(3):
        batch = data.draw(st.lists(one, max_size=12))
        assert decrypt(with_native, batch, native=True) == decrypt(without, batch, native=False)
        assert list(with_native.processes) == list(without.processes)
        if keys is not None and data.draw(st.booleans()):
            ring = KeyRing(data.draw(st.sampled_from([[KEY], [OTHER_KEY], [OTHER_KEY, KEY]])))
            with_native.replace_keys(ring)
            without.replace_keys(ring)


def test_an_old_key_is_refused_after_a_rotation() -> None:
    """A known sender that still uses a removed key is refused."""
    decryptor = DatagramDecryptor(KeyRing([KEY]))
    encryptor = DatagramEncryptor(KeyRing([KEY]), KEY[:16])

    def next_datagram() -> bytes:
        return encryptor.encrypt(Kind.REQUEST, ANYBODY, ANYBODY, None, b"body")

    for _ in range(2):
        (opened,) = decrypt(decryptor, [next_datagram()], native=True)
        assert opened.body == b"body"
    decryptor.replace_keys(KeyRing([OTHER_KEY]))
    assert decrypt(decryptor, [next_datagram()], native=True) == ["unknown-key"]


@modes
def test_answers_and_requests_are_encrypted_in_the_same_way(keys: KeyRing | None) -> None:
    """The datagrams are equal byte for byte, also after the cluster or the keys have changed."""
    answers = [
        ((ADDRESS, b"a" * 16), WriteAnswer(b"a" * 16, (WriteResult(1, Outcome.DONE, 5),) * 2)),
        ((ADDRESS, b"b" * 16), HelloAnswer(1, b"p" * 16, LeaderHint("", ""), True)),
        ((("::1", 9, 0, 0), b"a" * 16), WriteAnswer(b"a" * 16, ())),
        (
            (ADDRESS, b"a" * 16),
            WriteRefused(b"a" * 16, 1, RefusalReason.STORE_FULL, LeaderHint("", ""), (1,)),
        ),
    ]
    with_native = DatagramEncryptor(keys, b"p" * 16)
    without = DatagramEncryptor(keys, b"p" * 16)
    for cluster in (None, CLUSTER, CLUSTER._replace(epoch=2)):
        native = batches.encrypt_answers(with_native, SERVER, cluster, answers)
        with pytest.MonkeyPatch.context() as patched:
            patched.setattr(batches, "CODEC", None)
            assert native == batches.encrypt_answers(without, SERVER, cluster, answers)
        requests = [
            ((ADDRESS, cluster), b"one"),
            ((ADDRESS, None), b""),
            ((ADDRESS, cluster), Read(False, (GetRequest(1, b"key"),))),
            ((ADDRESS, cluster), Hello(1)),
        ]
        native = batches.encrypt_requests(with_native, SERVER, requests)
        with pytest.MonkeyPatch.context() as patched:
            patched.setattr(batches, "CODEC", None)
            assert native == batches.encrypt_requests(without, SERVER, requests)
        if keys is not None:
            with_native.replace_keys(KeyRing([OTHER_KEY]))
            without.replace_keys(KeyRing([OTHER_KEY]))


def test_no_more_prefixes_are_stored_than_clients() -> None:
    """The prefixes of answers take a limited amount of memory."""
    prefixes = DatagramEncryptor(None, b"p" * 16).prefixes_of_answers(SERVER, None)
    for number in range(SENDING_PROCESSES_MAXIMUM + 2):
        assert prefixes[number.to_bytes(16)]
    assert len(prefixes) == 2


def test_a_forked_process_cannot_encrypt_answers(monkeypatch: pytest.MonkeyPatch) -> None:
    """It would use the same key and nonces as its parent."""
    encryptor = DatagramEncryptor(None, b"p" * 16)
    monkeypatch.setattr("raftudp.formats.wire.envelope.fork_count", lambda: 99)
    with pytest.raises(RaftudpError, match="forked"):
        batches.encrypt_answers(
            encryptor, SERVER, None, [((ADDRESS, b"a" * 16), WriteAnswer(KEY, ()))]
        )


@given(st.integers(0, 2**64 - 1), st.lists(steps, max_size=60))
def test_the_replay_windows_are_equal(first: int, moves: list[int]):
    """Both windows accept the same counters, up to the highest one."""
    assert NativeReplayWindow is not None
    native = NativeReplayWindow()
    plain = ReplayWindow()
    counter = first
    for move in [0, 0, *moves, -REPLAY_WINDOW_BITS + 1, -REPLAY_WINDOW_BITS]:
        counter = min(max(0, counter + move), 2**64 - 1)
        assert native.accept(counter) == plain.accept(counter)
