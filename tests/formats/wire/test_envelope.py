"""Authentic datagrams are accepted once. All others are rejected with a reason."""

import contextlib
import subprocess
import sys
from itertools import pairwise

import pytest
from hypothesis import given
from hypothesis import strategies as st

from raftudp.core.consensus.vocabulary import ANY_INSTANCE, Cluster, ServerId
from raftudp.errors import EnvelopeError
from raftudp.formats.wire import envelope
from raftudp.formats.wire.envelope import (
    KEY_ID,
    DatagramDecryptor,
    DatagramEncryptor,
    DecryptedDatagram,
    KeyRing,
    Kind,
)
from raftudp.limits import REPLAY_WINDOW_BITS, SENDING_PROCESSES_MAXIMUM
from tests.formats.wire import strategies
from tests.formats.wire.envelopes import KEY, KEYS, OTHER_KEY, with_checksum

REASONS = {"short", "version", "unknown-key", "unauthenticated", "replayed", "malformed"}
PROCESS = b"p" * 16
SENDER = ServerId("ss-0", b"s" * 16)
RECEIVER = ServerId("ss-1", b"r" * 16)
CLIENT = ServerId("", PROCESS)
CLUSTER = Cluster(b"c" * 16, 3, b"e" * 16)

modes = pytest.mark.parametrize("keys", [KEYS, None], ids=["encrypted", "plain"])


def encrypt(encryptor: DatagramEncryptor, body: bytes = b"body") -> bytes:
    return encryptor.encrypt(Kind.SERVER, SENDER, RECEIVER, CLUSTER, body)


def reason_of(decryptor: DatagramDecryptor, datagram: bytes) -> str:
    with pytest.raises(EnvelopeError) as raised:
        decryptor.decrypt(datagram)
    assert raised.value.reason in REASONS
    return raised.value.reason


FORKING = """
import ctypes, os
from raftudp.formats.wire.envelope import DatagramEncryptor, KeyRing

if {has_same_id}:
    os.getpid = os.getpid().__int__
encryptor = DatagramEncryptor(KeyRing([bytes(range(32))]), bytes(16))
if child := {module}.fork():
    os.waitpid(child, 0)
encryptor.encrypt_all([(b"prefix", b"body", None)])
print("parent" if child else "child")
"""


@pytest.mark.parametrize("has_same_id", [False, True])
@pytest.mark.parametrize("module", ["os", "ctypes.PyDLL(None)"])
def test_a_forked_process_cannot_use_its_parents_keys(module: str, has_same_id: bool):
    """It would use the same key and nonces as its parent, so it fails. In a new PID namespace, it
    can have its parent's ID.
    """
    program = FORKING.format(module=module, has_same_id=has_same_id)
    ended = subprocess.run([sys.executable, "-c", program], capture_output=True, check=True)
    assert ended.stdout == b"parent\n" and b"was forked" in ended.stderr


@modes
@given(
    kind=st.sampled_from(Kind),
    sender=strategies.server_ids,
    receiver=st.builds(ServerId, st.just("") | strategies.names, strategies.identifiers),
    cluster=st.none() | strategies.clusters,
    body=st.binary(max_size=100),
)
def test_encrypted_datagrams_are_decrypted(
    keys: KeyRing | None,
    kind: Kind,
    sender: ServerId,
    receiver: ServerId,
    cluster: Cluster | None,
    body: bytes,
):
    """Kind, identities, cluster, epoch, process, counter and body are decrypted correctly."""
    encryptor = DatagramEncryptor(keys, PROCESS)
    decryptor = DatagramDecryptor(keys)
    for counter in range(2):
        datagram = encryptor.encrypt(kind, sender, receiver, cluster, body)
        assert decryptor.decrypt(datagram) == DecryptedDatagram(
            kind, sender, receiver, cluster, PROCESS, datagram[KEY_ID], counter, body
        )


def test_a_client_has_no_name():
    """Clients send to a process without a name or instance ID, and are answered in the same way."""
    encryptor = DatagramEncryptor(KEYS, PROCESS)
    decryptor = DatagramDecryptor(KEYS)
    request = encryptor.encrypt(Kind.REQUEST, CLIENT, ServerId("", ANY_INSTANCE), None, b"?")
    answer = encryptor.encrypt(Kind.ANSWER, SENDER, CLIENT, CLUSTER, b"!")
    assert decryptor.decrypt(request).sender == CLIENT
    assert decryptor.decrypt(answer).receiver == CLIENT


def test_the_body_is_encrypted():
    """An encrypted datagram does not contain the plain body."""
    assert b"secret" not in encrypt(DatagramEncryptor(KEYS, PROCESS), b"secret")


@modes
def test_a_change_of_any_byte_is_refused(keys: KeyRing | None):
    """A change of any byte is detected, whether the prefix is cached or not."""
    encryptor = DatagramEncryptor(keys, PROCESS)
    decryptor = DatagramDecryptor(keys)
    decryptor.decrypt(encrypt(encryptor))
    datagram = encrypt(encryptor)
    for place in range(len(datagram)):
        tampered = bytearray(datagram)
        tampered[place] ^= 1
        reason_of(decryptor, bytes(tampered))
    assert decryptor.decrypt(datagram).body == b"body"


@modes
def test_a_cut_or_longer_datagram_is_refused(keys: KeyRing | None):
    """A truncated datagram is rejected, and so is one with an extra byte."""
    datagram = encrypt(DatagramEncryptor(keys, PROCESS))
    for end in range(len(datagram)):
        reason_of(DatagramDecryptor(keys), datagram[:end])
    assert reason_of(DatagramDecryptor(keys), datagram + b"\0") == "unauthenticated"


@modes
@given(data=st.binary(max_size=400), head=st.integers(0, 255))
def test_any_bytes_are_refused_with_a_reason(keys: KeyRing | None, data: bytes, head: int):
    """Arbitrary bytes raise only EnvelopeError."""
    key_id = bytes(4) if keys is None else keys.encryption_key_id()
    for datagram in (data, b"\1" + data, bytes((1, head, 1)) + key_id + data):
        reason_of(DatagramDecryptor(keys), datagram)
    if keys is None:
        for datagram in (data, bytes((1, head, 1)) + key_id + data):
            with contextlib.suppress(EnvelopeError):
                assert isinstance(
                    DatagramDecryptor(None).decrypt(with_checksum(datagram)).kind, Kind
                )


@modes
def test_a_replay_is_refused(keys: KeyRing | None):
    """A datagram is accepted once. Each repetition is rejected."""
    encryptor = DatagramEncryptor(keys, PROCESS)
    decryptor = DatagramDecryptor(keys)
    datagram = encrypt(encryptor)
    decryptor.decrypt(datagram)
    assert reason_of(decryptor, datagram) == "replayed"
    decryptor.decrypt(encrypt(encryptor))
    assert reason_of(decryptor, datagram) == "replayed"


def test_a_replay_under_another_prefix_is_refused():
    """All datagrams of a process share one counter and one replay window."""
    encryptor = DatagramEncryptor(KEYS, PROCESS)
    decryptor = DatagramDecryptor(KEYS)
    datagrams = [encrypt(encryptor), encryptor.encrypt(Kind.ANSWER, SENDER, CLIENT, CLUSTER, b"")]
    assert [decryptor.decrypt(datagram).counter for datagram in datagrams] == [0, 1]
    assert [reason_of(decryptor, datagram) for datagram in datagrams] == ["replayed"] * 2


def test_reordering_within_the_window_and_not_beyond():
    """Late datagrams are accepted within the window and rejected beyond it."""
    encryptor = DatagramEncryptor(KEYS, PROCESS)
    decryptor = DatagramDecryptor(KEYS)
    datagrams = [encrypt(encryptor) for _ in range(REPLAY_WINDOW_BITS + 1)]
    decryptor.decrypt(datagrams[-1])
    assert decryptor.decrypt(datagrams[1]).counter == 1
    assert reason_of(decryptor, datagrams[0]) == "replayed"
    decryptor.decrypt(datagrams[-2])


@pytest.mark.parametrize(
    ("ours", "theirs"), [(KEYS, KeyRing([OTHER_KEY])), (KEYS, None), (None, KEYS)]
)
def test_a_wrong_key_is_refused(ours: KeyRing | None, theirs: KeyRing | None):
    """This is reported differently from a damaged datagram. So is a key on only one side."""
    datagram = encrypt(DatagramEncryptor(theirs, PROCESS))
    assert reason_of(DatagramDecryptor(ours), datagram) == "unknown-key"


def test_a_key_of_the_same_id_is_refused():
    """A wrong key with the ID of a valid one is rejected."""
    forged = bytearray(encrypt(DatagramEncryptor(KeyRing([OTHER_KEY]), PROCESS)))
    forged[3:7] = KEYS.encryption_key_id()
    assert reason_of(DatagramDecryptor(KEYS), bytes(forged)) == "unauthenticated"


def test_keys_rotate_without_a_stop():
    """In each step of a key change, both sides accept each other's datagrams and reject replays."""
    rings = [
        KEYS,
        KeyRing([KEY, OTHER_KEY]),
        KeyRing([OTHER_KEY, KEY]),
        KeyRing([OTHER_KEY]),
    ]
    encryptor = DatagramEncryptor(rings[0], PROCESS)
    decryptor = DatagramDecryptor(rings[0])
    opened = [encrypt(encryptor)]
    decryptor.decrypt(opened[0])
    for earlier, later in pairwise(rings):
        for ours, theirs in [(earlier, later), (later, earlier), (later, later)]:
            encryptor.replace_keys(ours)
            decryptor.replace_keys(theirs)
            datagram = encrypt(encryptor)
            assert decryptor.decrypt(datagram).counter == len(opened)
            opened.append(datagram)
            assert reason_of(decryptor, datagram) == "replayed"
    assert reason_of(decryptor, opened[0]) == "unknown-key"
    decryptor.replace_keys(rings[1])
    assert {reason_of(decryptor, datagram) for datagram in opened} == {"replayed"}


def test_the_counter_goes_on_across_keys():
    """No key is used twice with the same nonce, even if an old key is used again."""
    encryptor = DatagramEncryptor(KEYS, PROCESS)
    decryptor = DatagramDecryptor(KeyRing([KEY, OTHER_KEY]))
    counters = []
    for key in (KEY, OTHER_KEY, KEY):
        encryptor.replace_keys(KeyRing([key]))
        counters.append(decryptor.decrypt(encrypt(encryptor)).counter)
    assert counters == [0, 1, 2]


def test_batches_never_use_a_counter_twice():
    """Not with a further key of the process, and not after a batch that failed halfway."""
    encryptor = DatagramEncryptor(KEYS, PROCESS)
    further = encryptor.with_keys(KeyRing([OTHER_KEY]))
    route = (Kind.SERVER, SENDER, RECEIVER, CLUSTER)

    sent = []
    for count in (3, 0, 1, 300):
        for one in (encryptor, further):
            sent += one.encrypt_all([(one.prefixes[route], b"body", None)] * count)
    prefix = encryptor.prefixes[route]
    with pytest.raises(TypeError):
        encryptor.encrypt_all([(prefix, b"body", None), (prefix, "text", None)])
    sent += encryptor.encrypt_all([(prefix, b"body", None)])

    decryptor = DatagramDecryptor(KeyRing([KEY, OTHER_KEY]))
    counters = [decryptor.decrypt(datagram).counter for datagram, _ in sent]
    assert counters == [*range(608), 610]


def test_the_nonce_is_the_counter():
    """The cipher alone decrypts each datagram of a batch, as the format describes."""
    encryptor = DatagramEncryptor(KEYS, PROCESS)
    first = 2**32 - 1
    encryptor.take_counters(first)
    prefix = encryptor.prefixes[Kind.SERVER, SENDER, RECEIVER, CLUSTER]
    cipher = KEYS.cipher(KEYS.encryption_key_id(), PROCESS)

    sent = encryptor.encrypt_all([(prefix, b"body", None)] * 3)
    for counter, (datagram, _) in enumerate(sent, first):
        header = prefix + counter.to_bytes(8)
        assert cipher.decrypt(counter.to_bytes(12), datagram[len(header) :], header) == b"body"


def test_cached_prefixes_follow_the_cluster_and_the_keys():
    encryptor = DatagramEncryptor(KEYS, PROCESS)
    decryptor = DatagramDecryptor(KeyRing([KEY, OTHER_KEY]))

    for keys in (KEYS, KeyRing([OTHER_KEY])):
        encryptor.replace_keys(keys)
        for cluster in (CLUSTER, None, CLUSTER._replace(epoch=4), CLUSTER):
            answer = encryptor.prefixes_of_answers(SENDER, cluster)[CLIENT.instance_id]
            request = encryptor.prefixes_of_requests(CLIENT)[cluster]
            sent = encryptor.encrypt_all([(answer, b"", None), (request, b"", None)])

            sources, _, _ = decryptor.decrypt_all(sent)
            rest = (cluster, PROCESS, keys.encryption_key_id())
            assert [header for header, _ in sources] == [
                (Kind.ANSWER, SENDER, CLIENT, *rest),
                (Kind.REQUEST, CLIENT, envelope.ANY_SERVER, *rest),
            ]


def test_a_known_sender_is_refused_with_a_removed_key():
    """Its prefix was cached with the cipher of that key."""
    encryptor = DatagramEncryptor(KEYS, PROCESS)
    decryptor = DatagramDecryptor(KEYS)
    decryptor.decrypt(encrypt(encryptor))

    decryptor.replace_keys(KeyRing([OTHER_KEY]))
    assert reason_of(decryptor, encrypt(encryptor)) == "unknown-key"


def test_each_process_has_a_key_of_its_own():
    """Two processes with equal counters never use the same key and nonce."""
    first, second = (encrypt(DatagramEncryptor(KEYS, process)) for process in (PROCESS, b"q" * 16))
    assert first[-20:-16] != second[-20:-16]


def limit_processes(monkeypatch: pytest.MonkeyPatch, processes: int) -> None:
    monkeypatch.setattr(envelope, "SENDING_PROCESSES_MAXIMUM", processes)


def test_forged_datagrams_do_not_displace_stored_processes(
    monkeypatch: pytest.MonkeyPatch,
):
    """Forged datagrams from many processes do not displace the stored process."""
    limit_processes(monkeypatch, 1)
    encryptor = DatagramEncryptor(KEYS, PROCESS)
    decryptor = DatagramDecryptor(KEYS)
    datagram = encrypt(encryptor)
    decryptor.decrypt(datagram)
    for number in range(100):
        forged = bytearray(encrypt(encryptor))
        forged[7:23] = number.to_bytes(16)
        assert reason_of(decryptor, bytes(forged)) == "unauthenticated"
    assert len(decryptor) == 1
    assert reason_of(decryptor, datagram) == "replayed"


def test_the_longest_silent_process_is_dropped(monkeypatch: pytest.MonkeyPatch):
    """At the limit all processes are stored. One more displaces the one that was silent for
    longest.
    """
    assert SENDING_PROCESSES_MAXIMUM >= 1_000
    limit_processes(monkeypatch, 3)
    decryptor = DatagramDecryptor(KEYS)
    sealers = [DatagramEncryptor(KEYS, number.to_bytes(16)) for number in range(4)]
    sent = [encrypt(encryptor) for encryptor in sealers]
    for datagram in sent[:3]:
        decryptor.decrypt(datagram)
    assert {reason_of(decryptor, datagram) for datagram in sent[:3]} == {"replayed"}
    decryptor.decrypt(encrypt(sealers[0]))
    decryptor.decrypt(sent[3])
    assert len(decryptor) == 3
    assert reason_of(decryptor, sent[0]) == reason_of(decryptor, sent[2]) == "replayed"
    assert decryptor.decrypt(sent[1]).counter == 0


def test_the_number_of_cached_prefixes_is_limited(monkeypatch: pytest.MonkeyPatch):
    """Sending to more and more receivers works, and memory use stays limited."""
    limit_processes(monkeypatch, 2)
    encryptor = DatagramEncryptor(KEYS, PROCESS)
    decryptor = DatagramDecryptor(KEYS)
    for number in range(200):
        receiver = ServerId("", number.to_bytes(16))
        datagram = encryptor.encrypt(Kind.ANSWER, SENDER, receiver, CLUSTER, b"")
        assert decryptor.decrypt(datagram).receiver == receiver
        assert len(encryptor.prefixes) <= 2


def test_a_replay_is_refused_after_its_prefix_was_dropped():
    """The window belongs to the process, which outlives its cached prefixes."""
    encryptor = DatagramEncryptor(KEYS, PROCESS)
    decryptor = DatagramDecryptor(KEYS)
    prefixes = encryptor.prefixes_of_answers(SENDER, CLUSTER)
    sent = encryptor.encrypt_all([(prefixes[n.to_bytes(16)], b"", None) for n in range(200)])

    assert decryptor.decrypt_all(sent)[1:] == ([b""] * 200, [])
    assert decryptor.decrypt_all(sent) == ([], [], ["replayed"] * 200)


@given(st.lists(st.tuples(st.integers(0, 4), st.sampled_from(Kind) | st.none()), max_size=40))
def test_senders_are_kept_as_in_a_list_of_the_latest(events: list[tuple[int, Kind | None]]):
    """In each event, a process sends its first datagram of a kind, or the keys are set again."""
    encryptors = [DatagramEncryptor(KEYS, number.to_bytes(16)) for number in range(5)]
    datagrams = [
        {kind: encryptor.encrypt(kind, SENDER, RECEIVER, CLUSTER, b"") for kind in Kind}
        for encryptor in encryptors
    ]
    decryptor = DatagramDecryptor(KEYS)
    latest: dict[int, set[Kind]] = {}

    with pytest.MonkeyPatch.context() as patched:
        limit_processes(patched, 3)
        for process, kind in events:
            if kind is None:
                decryptor.replace_keys(KEYS)
                continue

            seen = latest.pop(process, set())
            _, _, reasons = decryptor.decrypt_all([(datagrams[process][kind], None)])
            assert reasons == ["replayed"] * (kind in seen)

            latest = dict([*latest.items(), (process, seen | {kind})][-3:])
            assert len(decryptor) == len(latest)


MALFORMED = {
    "kind": (2, b"\x09"),
    "cluster of no id": (23, bytes(16)),
    "epoch": (39, b"\xff" * 8),
    "incarnation of nobody": (63, bytes(16)),
    "name": (96, b"\n"),
    "length of a name": (95, b"\x07"),
    "length of the other name": (100, b"\x05"),
    "empty name": (95, b"\x00"),
}


@pytest.mark.parametrize(("place", "content"), MALFORMED.values(), ids=MALFORMED.keys())
def test_an_invalid_header_is_refused_even_if_authentic(place: int, content: bytes):
    """An authentic datagram with an invalid header is rejected as malformed."""
    datagram = bytearray(encrypt(DatagramEncryptor(None, PROCESS))[:-4])
    decryptor = DatagramDecryptor(None)
    assert decryptor.decrypt(with_checksum(bytes(datagram))).sender == SENDER
    datagram[place : place + len(content)] = content
    assert reason_of(decryptor, with_checksum(bytes(datagram))) == "malformed"


def test_another_version_is_refused():
    """A datagram of a later version is rejected, not interpreted."""
    assert (
        reason_of(DatagramDecryptor(KEYS), b"\2" + encrypt(DatagramEncryptor(KEYS, PROCESS))[1:])
        == "version"
    )
