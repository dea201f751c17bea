"""The sizes in `limits` are correct for the largest messages of each kind."""

import os

import pytest

from raftudp.common.old_data.limits import ENTRY_DATA_BYTES_MAXIMUM
from raftudp.core.consensus.log import entry_bytes
from raftudp.core.consensus.messages import (
    ChallengeResponse,
    DiscoveryMessage,
    DiscoveryResponse,
    FirstMembership,
    Message,
)
from raftudp.core.consensus.replication_messages import (
    AppendEntries,
    AppendEntriesResponse,
    EntryPiece,
    EntryPiecesReceived,
    InstallSnapshot,
    PiecesReceived,
)
from raftudp.core.consensus.vocabulary import (
    Cluster,
    Entry,
    EntryKind,
    Member,
    Membership,
    MembershipPosition,
    ObservedState,
    ServerId,
)
from raftudp.core.store.commands import Command, CompareAndSet
from raftudp.core.store.keys import commands as k
from raftudp.core.store.keys.commands import Failure, Page
from raftudp.core.store.keys.records import LONG_HEAD_BYTES
from raftudp.formats.encoding import cbor
from raftudp.formats.encoding.records import encode_command
from raftudp.formats.wire import client_messages as w
from raftudp.formats.wire.codec import encode_message
from raftudp.formats.wire.envelope import DatagramEncryptor, KeyRing, Kind
from raftudp.limits import (
    APPEND_ENTRIES_OVERHEAD_BYTES,
    BODY_BYTES_MINIMUM,
    COMMAND_BYTES_MAXIMUM,
    DATAGRAM_BYTES_LOOPBACK,
    DATAGRAM_BYTES_MAXIMUM,
    DISMISSED_MAXIMUM,
    ENTRIES_PER_MESSAGE_MAXIMUM,
    ENTRY_OVERHEAD_BYTES,
    ENTRY_PIECE_OVERHEAD_BYTES,
    ENTRY_PIECES_MAXIMUM,
    ENTRY_RUNS_MAXIMUM,
    ENVELOPE_BYTES_MAXIMUM,
    KEY_BYTES_MAXIMUM,
    LIST_BYTES_MAXIMUM,
    LIST_ITEMS_MAXIMUM,
    MEMBERS_MAXIMUM,
    MESSAGE_BYTES_MAXIMUM,
    PART_BYTES_OVERHEAD,
    PARTS_MAXIMUM,
    SNAPSHOT_PIECE_BYTES_MAXIMUM,
    SNAPSHOT_PIECE_OVERHEAD_BYTES,
    SNAPSHOT_PIECES_MAXIMUM,
    SNAPSHOT_RUNS_MAXIMUM,
    VALUE_BYTES_MAXIMUM,
)
from tests.formats.wire.largest_messages import (
    ADDRESS,
    CLUSTER,
    GREATEST,
    ID,
    NAME,
    largest_status,
    membership_of,
)

SERVER = ServerId(NAME, ID)


def largest_entry(data: bytes | Membership | Cluster) -> Entry:
    kinds = {bytes: EntryKind.COMMAND, Membership: EntryKind.MEMBERSHIP, Cluster: EntryKind.OPEN}
    return Entry(GREATEST, kinds[type(data)], data)


@pytest.mark.parametrize("count", [0, 1, ENTRIES_PER_MESSAGE_MAXIMUM])
def test_the_overhead_of_append_entries(count: int):
    """APPEND_ENTRIES_OVERHEAD_BYTES and ENTRY_OVERHEAD_BYTES cover everything besides the data."""
    entry = largest_entry(b"x" * ENTRY_DATA_BYTES_MAXIMUM)
    message = AppendEntries(GREATEST, GREATEST, GREATEST, GREATEST, GREATEST, (entry,) * count)
    bound = APPEND_ENTRIES_OVERHEAD_BYTES + count * (ENTRY_OVERHEAD_BYTES + len(entry.data))
    assert len(encode_message(message)) <= bound


def test_the_overhead_of_a_piece_of_an_entry():
    """ENTRY_PIECE_OVERHEAD_BYTES covers everything besides the data."""
    data = bytes(DATAGRAM_BYTES_MAXIMUM)
    sizes = COMMAND_BYTES_MAXIMUM, len(data), ENTRY_PIECES_MAXIMUM
    piece = EntryPiece(GREATEST, GREATEST, GREATEST, GREATEST, GREATEST, GREATEST, *sizes, data)
    assert len(encode_message(piece)) <= ENTRY_PIECE_OVERHEAD_BYTES + len(data)


@pytest.mark.parametrize(
    "message",
    [
        AppendEntries(*[GREATEST] * 5, (largest_entry(b"x" * ENTRY_DATA_BYTES_MAXIMUM),)),
        AppendEntriesResponse(GREATEST, GREATEST, False, *[GREATEST] * 6),
        EntryPiecesReceived(*[GREATEST] * 4, (ENTRY_PIECES_MAXIMUM,) * 2 * ENTRY_RUNS_MAXIMUM),
        DiscoveryMessage(ADDRESS, MembershipPosition(True, GREATEST, GREATEST), GREATEST),
        DiscoveryResponse(
            SERVER, ADDRESS, True, True, GREATEST, ObservedState(GREATEST, SERVER, GREATEST)
        ),
        ChallengeResponse(GREATEST, ADDRESS, MembershipPosition(True, GREATEST, GREATEST), True),
        PiecesReceived(
            GREATEST,
            GREATEST,
            GREATEST,
            SNAPSHOT_PIECES_MAXIMUM,
            (SNAPSHOT_PIECES_MAXIMUM - 1,) * 2 * SNAPSHOT_RUNS_MAXIMUM,
        ),
    ],
    ids=lambda message: type(message).__name__,
)
def test_the_largest_messages_fit_the_smallest_datagram(message: Message):
    """Every path can carry them with the longest envelope, so none needs a limit of its own."""
    assert len(encode_message(message)) <= BODY_BYTES_MINIMUM


@pytest.mark.parametrize("data_bytes", [0, 300, SNAPSHOT_PIECE_BYTES_MAXIMUM])
def test_the_overhead_of_a_piece(data_bytes: int):
    """SNAPSHOT_PIECE_OVERHEAD_BYTES covers the other fields of InstallSnapshot."""
    piece = InstallSnapshot(
        GREATEST,
        GREATEST,
        GREATEST,
        GREATEST,
        SNAPSHOT_PIECES_MAXIMUM - 1,
        SNAPSHOT_PIECES_MAXIMUM,
        bytes(data_bytes),
    )
    assert len(encode_message(piece)) - data_bytes <= SNAPSHOT_PIECE_OVERHEAD_BYTES


def test_the_largest_piece_fits_a_datagram_of_loopback():
    """A piece of maximum size with the longest envelope fits one datagram on loopback."""
    piece = InstallSnapshot(
        GREATEST, GREATEST, GREATEST, GREATEST, 0, 0, bytes(SNAPSHOT_PIECE_BYTES_MAXIMUM)
    )
    assert len(encode_message(piece)) + ENVELOPE_BYTES_MAXIMUM <= DATAGRAM_BYTES_LOOPBACK


@pytest.mark.parametrize(
    "data",
    [
        b"",
        b"x" * 23,
        b"x" * 24,
        b"x" * 256,
        b"x" * ENTRY_DATA_BYTES_MAXIMUM,
        CLUSTER,
        membership_of(1),
        membership_of(MEMBERS_MAXIMUM),
        membership_of(1, DISMISSED_MAXIMUM),
        membership_of(MEMBERS_MAXIMUM, DISMISSED_MAXIMUM),
    ],
    ids=str,
)
def test_entry_bytes_is_an_upper_bound(data: bytes | Membership | Cluster):
    """`entry_bytes` is never below the encoded size of the entry."""
    entry = largest_entry(data)
    assert len(cbor.encode(entry)) <= entry_bytes(entry)


def test_the_largest_command():
    """COMMAND_BYTES_MAXIMUM is enough for a compare-and-set with two values of maximum size."""
    value = bytes(VALUE_BYTES_MAXIMUM)
    operation = CompareAndSet(bytes(KEY_BYTES_MAXIMUM), value, value)
    encoded = encode_command(Command(ID, GREATEST, GREATEST, GREATEST, operation))
    assert len(encoded) <= COMMAND_BYTES_MAXIMUM
    key = operation.key
    compare = k.Compare(key, b"", k.Target.VALUE, k.Relation.EQUAL, value)
    put = k.PutKey(key, value, GREATEST, False, False)
    read = k.GetRange(key, b"", None, False)
    transaction = Command(ID, GREATEST, GREATEST, GREATEST, k.Txn((compare,), (put,), (read,)))
    assert len(encode_command(transaction)) <= COMMAND_BYTES_MAXIMUM


def test_the_largest_write_of_one_command():
    """A Write with the largest command fits into a message in parts."""
    request = w.Write(ID, GREATEST, (bytes(COMMAND_BYTES_MAXIMUM),))
    assert len(encode_message(request)) <= MESSAGE_BYTES_MAXIMUM


def test_the_largest_answers():
    """A full page, a read of the largest value and the largest status fit into a message
    in parts.
    """
    items = LIST_ITEMS_MAXIMUM - 1
    value = bytes(LIST_BYTES_MAXIMUM // items)
    keys = (*[b""] * items, bytes(KEY_BYTES_MAXIMUM))
    records = (bytes(LONG_HEAD_BYTES) + value,) * len(keys)
    page = Page(GREATEST, keys, records)
    start = bytes(KEY_BYTES_MAXIMUM + 1)
    listed = w.RangePage(GREATEST, Failure.NONE, GREATEST, GREATEST, start, page, True, True)
    assert len(encode_message(listed)) <= MESSAGE_BYTES_MAXIMUM
    result = w.GetResult(GREATEST, bytes(VALUE_BYTES_MAXIMUM), GREATEST)
    assert len(encode_message(w.ReadAnswer(GREATEST, (result,)))) <= MESSAGE_BYTES_MAXIMUM
    assert len(encode_message(largest_status())) <= MESSAGE_BYTES_MAXIMUM


@pytest.mark.parametrize("data_bytes", [1, 300, DATAGRAM_BYTES_MAXIMUM])
def test_the_overhead_of_a_part(data_bytes: int):
    """PART_BYTES_OVERHEAD covers the other fields of Part."""
    part = w.Part(
        GREATEST, PARTS_MAXIMUM - 1, PARTS_MAXIMUM, MESSAGE_BYTES_MAXIMUM, bytes(data_bytes)
    )
    assert len(encode_message(part)) - data_bytes <= PART_BYTES_OVERHEAD


@pytest.mark.parametrize("keys", [KeyRing([os.urandom(32)]), None], ids=["sealed", "plain"])
def test_the_longest_envelope(keys: KeyRing | None):
    """ENVELOPE_BYTES_MAXIMUM covers header and tag, and `overhead` returns their exact size."""
    encryptor = DatagramEncryptor(keys, ID)
    datagram = encryptor.encrypt(Kind.SERVER, SERVER, SERVER, CLUSTER, b"body")
    assert len(datagram) - len(b"body") == encryptor.overhead(SERVER, SERVER)
    assert encryptor.overhead(SERVER, SERVER) <= ENVELOPE_BYTES_MAXIMUM


def test_the_largest_membership_that_can_create_a_cluster():
    """Two slots with the longest names fit the smallest datagram, and so do seven ordinary ones."""
    assert len(encode_message(FirstMembership(membership_of(2)))) <= BODY_BYTES_MINIMUM
    ordinary = Membership(
        tuple(
            Member(f"raftudp-{number}", f"raftudp-{number}.raftudp.a-namespace.svc:6000", ID)
            for number in range(7)
        )
    )
    assert len(encode_message(FirstMembership(ordinary))) <= BODY_BYTES_MINIMUM
