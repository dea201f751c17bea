"""A batch of datagrams gives the same messages as its datagrams one by one, with pieces joined."""

from random import Random
from typing import Any
from unittest.mock import Mock

import pytest
from hypothesis import given
from hypothesis import strategies as st

from raftudp.core.congestion.runs import (
    RUN_BYTES_MAXIMUM,
    RUN_PIECES_MAXIMUM,
    Run,
    cut,
    datagram_count,
    message_of,
)
from raftudp.core.consensus.replication_messages import EntryPiece, InstallSnapshot
from raftudp.core.consensus.vocabulary import Cluster, ServerId
from raftudp.errors import EncodeError
from raftudp.formats.encoding import cbor
from raftudp.formats.wire.all_decoders import CODES
from raftudp.formats.wire.batches import encrypt_batch, join_runs
from raftudp.formats.wire.client_messages import Hello, Part
from raftudp.formats.wire.codec import encode_message, encode_pieces
from raftudp.formats.wire.envelope import DatagramEncryptor, KeyRing, Kind
from raftudp.limits import REPLAY_WINDOW_BITS
from tests.formats.wire import strategies
from tests.formats.wire.envelopes import KEY, KEYS, OTHER_KEY
from tests.formats.wire.one_at_a_time import Receivers

SERVER = ServerId("ss-0", b"s" * 16)
CLUSTER = Cluster(b"c" * 16, 1, b"e" * 16)
ADDRESS = ("127.0.0.1", 9)
OTHER_ADDRESS = ("127.0.0.1", 10)

modes = pytest.mark.parametrize("keys", [KEYS, None], ids=["encrypted", "plain"])


class Network(Receivers):
    """Two senders, and the receivers."""

    def __init__(self, keys: KeyRing | None = None) -> None:
        super().__init__(keys)
        self._senders = [DatagramEncryptor(keys, process) for process in (b"a" * 16, b"b" * 16)]

    def send(self, *messages: Any, sender: int = 0, kind: Kind = Kind.REQUEST) -> list[Any]:
        """The datagrams of messages, runs or bodies."""
        encryptor = self._senders[sender]
        destination = (ADDRESS, (kind, SERVER, SERVER, CLUSTER))
        addressed = [(destination, message) for message in messages]
        return encrypt_batch(encryptor, encryptor.prefixes, addressed)

    def messages(self, batch: list[Any]) -> list[Any]:
        """The messages of a batch in which no datagram is refused."""
        messages, reasons = self.receive(batch)
        assert not reasons
        return messages


def parts(count: int, size: int, first: int = 0) -> Run:
    """Consecutive parts of a message that has 1,000."""
    return Run(Part(1, first, 1_000, 1_000_000, Random(count).randbytes(count * size)), size)


def fields_of(piece: Any) -> list[Any]:
    return [CODES[type(piece)], *piece]


def random_run(chance: Random) -> Run:
    """A run of any type. It may go on beyond the last valid piece."""
    size = chance.choice((2, 23, 24, 255, 256, 1_300))
    first = chance.choice((0, 0, 20, 250, 65_530))
    count = chance.choice((2, 3, 8, 8, 8, 70))
    data = chance.randbytes(size * count - chance.choice((0, chance.randrange(size))))
    end = max(0, first + count - chance.choice((0, 0, 0, 1, 3)))
    total = max(1, min(end * size, first * size + len(data)))

    messages = (
        Part(2**62, first, end, total, data),
        InstallSnapshot(3, 1, 9, 7, first, end, data),
        EntryPiece(3, 1, 9, 2, 8, 3, total, size, first, data),
    )
    return Run(chance.choice(messages), size)


def with_other_byte(data: bytes, chance: Random, end: int) -> bytes:
    at = chance.randrange(min(end, len(data)))
    return data[:at] + chance.randbytes(1) + data[at + 1 :]


def random_batch(network: Network, chance: Random) -> list[Any]:
    """Runs of both senders, with invalid, lost, repeated, reordered and damaged datagrams."""
    batch: list[Any] = []
    for _ in range(chance.randrange(1, 4)):
        run = random_run(chance)
        bodies = [encode_message(piece) for piece in cut(run)]
        if chance.random() < 0.3:
            at = chance.randrange(len(bodies))
            bodies[at] = with_other_byte(bodies[at], chance, end=20)
        kind = Kind.REQUEST if type(run.message) is Part else Kind.SERVER
        batch += network.send(*bodies, sender=chance.randrange(2), kind=kind)

    for _ in range(chance.randrange(4)):
        here = chance.randrange(len(batch))
        there = chance.randrange(len(batch))
        data, address = batch[here]
        match chance.randrange(4):
            case 0:
                batch[here] = batch[there]
            case 1:
                batch.insert(there, batch.pop(here))
            case 2:
                batch[here] = (data, OTHER_ADDRESS)
            case 3:
                batch[here] = (with_other_byte(data, chance, end=len(data)), address)
    return batch


@modes
def test_random_runs_give_their_pieces(keys: KeyRing | None) -> None:
    network = Network(keys)
    chance = Random(1)

    joined = set()
    reasons = set()
    for _ in range(100):
        messages, refused = network.receive(random_batch(network, chance))
        joined |= {type(one.message) for one in messages if type(one) is Run}
        reasons.update(refused)

    assert joined == {Part, InstallSnapshot, EntryPiece}
    assert reasons >= {"replayed", "unauthenticated"}


@pytest.mark.parametrize(
    ("kind", "valid"),
    [
        (Kind.SERVER, strategies.messages),
        (Kind.REQUEST, strategies.requests),
        (Kind.ANSWER, strategies.answers),
    ],
    ids=["message", "request", "answer"],
)
@given(data=st.data())
def test_invalid_bodies_do_not_affect_their_neighbours(
    kind: Kind, valid: st.SearchStrategy, data: st.DataObject
):
    bodies = valid.map(encode_message)
    halves = bodies.map(lambda body: body[: len(body) // 2])
    sent = data.draw(st.lists(bodies | halves | st.binary(max_size=9), max_size=4))

    network = Network()
    messages = network.messages(network.send(*sent, kind=kind))
    assert sum(datagram_count(message)[1] for message in messages) == len(sent)


@modes
@given(data=st.data())
def test_damaged_batches_are_refused_datagram_by_datagram(
    keys: KeyRing | None, data: st.DataObject
):
    """With damaged, repeated, foreign and reordered datagrams, while the keys change."""
    network = Network(keys)
    sent = network.send(Hello(1), b"other", b"", parts(3, 2)) + network.send(Hello(2), sender=1)
    sent += Network(KeyRing([OTHER_KEY])).send(Hello(3))
    valid = st.sampled_from([datagram for datagram, _ in sent])
    damaged = st.builds(
        lambda datagram, place, byte: datagram[:place] + byte + datagram[place + 1 :],
        valid,
        st.integers(0, 150),
        st.binary(min_size=1, max_size=1),
    )
    short = st.builds(lambda datagram, end: datagram[:end], valid, st.integers(0, 150))

    for _ in range(3):
        batch = data.draw(st.lists(valid | damaged | short | st.binary(), max_size=12))
        messages, reasons = network.receive([(datagram, ADDRESS) for datagram in batch])
        assert sum(datagram_count(one)[1] for one in messages) + len(reasons) == len(batch)

        if keys is not None and data.draw(st.booleans()):
            ring = data.draw(st.sampled_from([[KEY], [OTHER_KEY], [OTHER_KEY, KEY]]))
            network.replace_keys(KeyRing(ring))


@modes
@pytest.mark.parametrize(
    ("kind", "message"),
    [
        (Kind.REQUEST, Part(1, 20, 1_000, 1_000_000, b"")),
        (Kind.ANSWER, Part(1, 20, 1_000, 1_000_000, b"")),
        (Kind.SERVER, InstallSnapshot(3, 1, 9, 7, 20, 0, b"")),
        (Kind.SERVER, EntryPiece(3, 1, 9, 2, 8, 3, 26_999, 100, 20, b"")),
    ],
)
def test_a_run_arrives_as_it_was_sent(keys: KeyRing | None, kind: Kind, message: Any) -> None:
    """Also across the numbers that need another byte, and with a shorter last piece."""
    run = Run(message._replace(data=Random(1).randbytes(24_999)), 100)
    network = Network(keys)

    sent = network.send(run, kind=kind)
    assert sent == Network(keys).send(*cut(run), kind=kind)
    assert network.messages(sent) == [run]


def test_pieces_have_the_bytes_of_single_messages() -> None:
    """At each size and number from which CBOR needs another byte."""
    chance = Random(2)
    for _ in range(300):
        run = random_run(chance)
        assert encode_pieces(run) == list(map(encode_message, cut(run)))


def test_a_run_is_encoded_with_one_call(monkeypatch: pytest.MonkeyPatch) -> None:
    run = parts(50, 1_300)
    encode_pieces(run)  # caches the numbers
    encode = Mock(wraps=cbor.encode)
    monkeypatch.setattr(cbor, "encode", encode)

    encode_pieces(run)
    assert encode.call_count == 1


@pytest.mark.parametrize("size", [10, 1_300, 59_000])
def test_a_received_run_has_a_limit(size: int) -> None:
    """The piece after the longest run begins the next one."""
    most = min(RUN_PIECES_MAXIMUM, RUN_BYTES_MAXIMUM // size)
    network = Network()

    messages = network.messages(network.send(parts(most + 2, size)))
    assert list(map(datagram_count, messages)) == [(Part, most), (Part, 2)]


FIRST = parts(2, 10)
THIRD = FIRST.message._replace(number=2, data=bytes(10))


@pytest.mark.parametrize(
    "other",
    [
        THIRD._replace(data=bytes(11)),
        THIRD._replace(data=b""),
        THIRD._replace(number=3),
        THIRD._replace(number=1),
        THIRD._replace(transfer=2),
        THIRD._replace(total_bytes=9),
        Hello(1),
    ],
)
def test_a_message_that_is_not_the_next_piece_ends_a_run(other: Any) -> None:
    """The simulated network joins pieces in the same way."""
    network = Network()
    assert network.messages(network.send(FIRST, other)) == [FIRST, other]
    assert join_runs([(one,) for one in (*cut(FIRST), other)]) == [(FIRST,), (other,)]


def test_a_short_piece_ends_a_run() -> None:
    short = Run(FIRST.message._replace(data=bytes(19)), 10)
    network = Network()
    assert network.messages(network.send(short, THIRD)) == [short, THIRD]


def test_empty_pieces_are_not_joined() -> None:
    empty = [THIRD._replace(number=number, data=b"") for number in range(3)]
    network = Network()
    assert network.messages(network.send(*empty)) == empty


def test_a_run_has_one_sender_one_kind_and_one_address() -> None:
    network = Network()
    ((moved, _),) = network.send(THIRD)

    for other in (
        network.send(THIRD, sender=1),
        network.send(THIRD, kind=Kind.ANSWER),
        [(moved, OTHER_ADDRESS)],
    ):
        fourth = THIRD._replace(number=3)
        batch = network.send(FIRST) + other + network.send(fourth)
        assert network.messages(batch) == [FIRST, THIRD, fourth]


def test_a_refused_datagram_does_not_end_a_run() -> None:
    run = parts(4, 10)
    network = Network()
    sent = network.send(run)

    batch = [*sent[:2], sent[0], (b"", OTHER_ADDRESS), *sent[2:]]
    assert network.receive(batch) == ([run], ["replayed", "short"])


@pytest.mark.parametrize("invalid", [1, 2, 5])
def test_invalid_last_pieces_are_not_hidden_in_a_run(invalid: int) -> None:
    """Their numbers are not below the count."""
    network = Network()
    run = parts(2 + invalid, 10, first=998)

    valid, *others = network.messages(network.send(run))
    assert list(cut(valid)) == list(cut(run))[:2]
    assert others == [None] * invalid


@pytest.mark.parametrize(
    "body",
    [
        b"",
        b"\xff",
        encode_message(THIRD)[:-1],
        encode_message(THIRD) + b"\0",
        *map(cbor.encode, [(), 5, None, "ten letters", bytes(10), fields_of(THIRD)[:-1]]),
        encode_message(THIRD._replace(data="10 letters")),
        encode_message(THIRD._replace(data=(0,) * 10)),
        encode_message(THIRD._replace(count=2)),
    ],
)
def test_an_invalid_piece_divides_a_run(body: bytes) -> None:
    rest = parts(2, 10, first=3)
    network = Network()
    assert network.messages(network.send(FIRST, body, rest)) == [FIRST, None, rest]


@pytest.mark.parametrize("further", [0, bytes(10), b"other"])
@pytest.mark.parametrize("places", [{0}, {1}, {2}, {0, 1, 2}])
def test_a_further_field_is_not_taken_for_the_data(further: object, places: set[int]) -> None:
    """A later version may append a field. The pieces here all have the same data."""
    pieces = [THIRD._replace(number=number, data=b"same") for number in range(3)]
    bodies = [
        cbor.encode(fields_of(piece) + [further] * (piece.number in places)) for piece in pieces
    ]

    network = Network()
    messages = network.messages(network.send(*bodies))
    assert b"".join(message_of(one).data for one in messages) == b"same" * 3


def test_each_piece_has_its_own_counter() -> None:
    """A late run is accepted as far as it is within the window, and only once."""
    run = parts(4, 10)
    network = Network()
    late = network.send(run)
    network.receive(network.send(*[b""] * (REPLAY_WINDOW_BITS - 2))[-1:])

    (rest,), reasons = network.receive(late)
    assert (list(cut(rest)), reasons) == (list(cut(run))[2:], ["replayed"] * 2)
    assert network.receive(late) == ([], ["replayed"] * 4)


def test_an_empty_batch_gives_nothing() -> None:
    network = Network()
    assert network.receive(network.send()) == ([], [])


@pytest.mark.parametrize("wrong", [(1, 2), Hello(object()), Hello("\ud800")])
def test_a_message_that_cannot_be_encoded_is_an_error(wrong: object) -> None:
    with pytest.raises(EncodeError):
        Network().send(Hello(1), wrong)
