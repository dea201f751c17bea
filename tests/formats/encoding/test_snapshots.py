"""A snapshot stream can be split anywhere and decodes to the same slices. Others are rejected."""

import hashlib
from collections.abc import Callable
from itertools import pairwise

import pytest
from hypothesis import given
from hypothesis import strategies as st

from raftudp.common.old_data.levels import KEYSPACE, MACHINES, ONE_REVISION, TIMES_TO_LIVE
from raftudp.common.old_data.limits import COMMAND_BYTES_OLD, KEY_BYTES_OLD, VALUE_BYTES_OLD
from raftudp.core.consensus.vocabulary import Membership, SnapshotHead
from raftudp.core.store.commands import CallStatus, Outcome
from raftudp.core.store.keys.ordered_records import BLOCK_KEYS_MAXIMUM
from raftudp.core.store.keys.records import LONG_HEAD_BYTES, long_start
from raftudp.core.store.keys.revisions import Revisions
from raftudp.core.store.keys.slices import LeasesSlice, RecordsSlice, TtlsSlice
from raftudp.core.store.machine_slice import MachineSlice
from raftudp.core.store.slices import (
    CallResultsSlice,
    ClockSlice,
    FrozenSession,
    PartsSlice,
    RevisionsSlice,
    SessionsSlice,
    Slice,
)
from raftudp.errors import DecodeError
from raftudp.feature_level import LASTING_TIMES, LEVEL_SUPPORTED
from raftudp.formats.encoding import cbor
from raftudp.formats.encoding import snapshots as module
from raftudp.formats.encoding.snapshots import FORMAT_VERSION, SnapshotDecoder, SnapshotEncoder
from raftudp.limits import (
    ADVANCES_KEPT,
    COMMAND_BYTES_MAXIMUM,
    INTEGER_MAXIMUM,
    KEY_BYTES_MAXIMUM,
    SESSION_OUTSTANDING_MAXIMUM,
    SESSIONS_MAXIMUM,
    SNAPSHOT_RECORD_BYTES_MAXIMUM,
    SNAPSHOT_SLICE_BYTES,
    SNAPSHOT_SLICE_RESULTS,
    TTL_MS_MAXIMUM,
    TTL_MS_MINIMUM,
    VALUE_BYTES_MAXIMUM,
)
from tests.formats.encoding.snapshot_streams import (
    CLIENT,
    HEAD,
    INDEX,
    indexes,
    record_of,
    snapshots,
    stream_of,
)
from tests.formats.wire import strategies

NO_PARTS = PartsSlice(0, 0, b"")


@st.composite
def heads(draw: st.DrawFn) -> SnapshotHead:
    membership_term, term = sorted(draw(st.integers(1, INTEGER_MAXIMUM)) for _ in range(2))
    membership_index = draw(indexes)
    opened = draw(st.none() | strategies.clusters)
    level = draw(st.integers(0, LEVEL_SUPPORTED))
    members = draw(strategies.memberships)
    return SnapshotHead(INDEX, term, members, membership_index, membership_term, opened, level)


def plain(slices: list[Slice]) -> list[tuple[object, ...]]:
    """Slices in a form that can be compared: lists become tuples."""
    return [
        (type(each), *[tuple(part) if isinstance(part, list) else part for part in each])
        for each in slices
    ]


def decode(stream: bytes, cuts: list[int] | None = None) -> tuple[SnapshotDecoder, list[Slice]]:
    decoder = SnapshotDecoder()
    slices = []
    edges = [0, *sorted(cuts or []), len(stream)]
    for begin, end in pairwise(edges):
        slices += decoder.feed(stream[begin:end])
    return decoder, slices


@given(heads(), snapshots(), st.data())
def test_split_anywhere_it_is_decoded_equal(
    head: SnapshotHead, slices: list[Slice], data: st.DataObject
):
    """Head and slices are decoded correctly, wherever the stream is split."""
    if head.level >= KEYSPACE:
        later = (INDEX, ((6, 7), (8, 9))) if head.level >= ONE_REVISION else ()
        slices.insert(-1, RevisionsSlice(Revisions(2, 3, 4, 5, *later), INDEX))
    stream = stream_of(slices, head)
    cuts = data.draw(st.lists(st.integers(0, len(stream)), max_size=5))
    decoder, decoded = decode(stream, cuts)
    assert decoder.is_complete
    assert decoder.head == head
    assert plain(decoded) == plain(slices)


@given(snapshots(), st.data())
def test_a_changed_byte_is_always_detected(slices: list[Slice], data: st.DataObject):
    """If any byte is changed, the stream is rejected or stays incomplete."""
    stream = bytearray(stream_of(slices))
    place = data.draw(st.integers(0, len(stream) - 1))
    stream[place] ^= data.draw(st.integers(1, 255))
    try:
        decoder, _ = decode(bytes(stream), data.draw(st.lists(st.integers(0, len(stream)))))
    except DecodeError:
        return
    assert not decoder.is_complete


@given(snapshots(), st.data())
def test_a_part_of_the_stream_is_not_complete(slices: list[Slice], data: st.DataObject):
    """A truncated stream stays incomplete. A stream with extra bytes is rejected."""
    stream = stream_of(slices)
    decoder, _ = decode(stream[: data.draw(st.integers(0, len(stream) - 1))])
    assert not decoder.is_complete
    with pytest.raises(DecodeError):
        decode(stream + data.draw(st.binary(min_size=1, max_size=9)))


@given(st.lists(st.binary(max_size=100)))
def test_any_bytes_are_a_decode_error_or_wait(chunks: list[bytes]):
    """Random bytes raise only DecodeError."""
    decoder = SnapshotDecoder()
    try:
        for chunk in chunks:
            decoder.feed(chunk)
    except DecodeError:
        return
    assert not decoder.is_complete


def records_as(*values: object) -> bytes:
    """A stream of arbitrary values with correct lengths and a correct digest."""
    digest = hashlib.sha256()
    stream = b""
    for value in values:
        encoded = cbor.encode(value)
        stream += len(encoded).to_bytes(4) + encoded
    digest.update(stream)
    encoded = cbor.encode((4, digest.digest()))
    return stream + len(encoded).to_bytes(4) + encoded


HEAD_FIELDS = (0, FORMAT_VERSION, *HEAD[:-1])
PARTS_FIELDS = (3, *NO_PARTS)


def with_keys(*pairs: tuple[object, object]) -> bytes:
    keys = [key for key, _ in pairs]
    records = [record for _, record in pairs]
    return records_as(HEAD_FIELDS, (2, tuple(keys), tuple(records)), PARTS_FIELDS)


def with_session(
    *,
    client: bytes = CLIENT,
    opened_at: int = 1,
    first_incomplete: int = 1,
    results: tuple[int, ...] = (),
) -> bytes:
    session = (client, opened_at, first_incomplete, results)
    return records_as(HEAD_FIELDS, (1, session), PARTS_FIELDS)


def with_head(**changes: object) -> bytes:
    return records_as((0, FORMAT_VERSION, *HEAD._replace(**changes)[:-1]), PARTS_FIELDS)


def with_parts(parts_bytes: int, joined: int) -> bytes:
    return records_as(HEAD_FIELDS, (3, 1, parts_bytes, bytes(joined)))


def at_level_6(key: bytes = b"", value: bytes = b"", joined: bytes = b"") -> bytes:
    slices: list[Slice] = [
        RecordsSlice([key], [record_of(1, value)]),
        RevisionsSlice(Revisions(since=1), 1),
        PartsSlice(1, len(joined), joined),
    ]
    return stream_of(slices, HEAD._replace(level=ONE_REVISION))


def with_long_record(index: int = 1, size_bytes: int = LONG_HEAD_BYTES) -> bytes:
    keys = RecordsSlice([b""], [long_start(index).ljust(size_bytes, b"\xff")])
    slices: list[Slice] = [keys, RevisionsSlice(Revisions(since=1), 1), NO_PARTS]
    return stream_of(slices, HEAD._replace(level=ONE_REVISION))


BOUNDS: dict[str, tuple[Callable[[int], bytes], int]] = {
    "format": (
        lambda n: records_as((0, n, *HEAD[:-1]), (9, (1, 0, 0, 0, 1), 1), PARTS_FIELDS),
        FORMAT_VERSION + LEVEL_SUPPORTED,
    ),
    "index": (lambda n: with_head(index=n), INTEGER_MAXIMUM),
    "index of the membership": (lambda n: with_head(membership_index=n), INDEX),
    "term of the membership": (lambda n: with_head(membership_term=n), 7),
    "key": (lambda n: with_keys((bytes(n), record_of(1))), KEY_BYTES_OLD),
    "value": (lambda n: with_keys((b"", record_of(1, bytes(n)))), VALUE_BYTES_OLD),
    "key at level 6": (lambda n: at_level_6(key=bytes(n)), KEY_BYTES_MAXIMUM),
    "value at level 6": (lambda n: at_level_6(value=bytes(n)), VALUE_BYTES_MAXIMUM),
    "parts at level 6": (lambda n: at_level_6(joined=bytes(n)), COMMAND_BYTES_MAXIMUM),
    "revision": (lambda n: with_keys((b"", record_of(n))), INDEX),
    "highest index of a long record": (with_long_record, INDEX),
    "lowest index of a long record": (lambda n: with_long_record(1 - n), 0),
    "largest long record": (
        lambda n: with_long_record(1, n),
        LONG_HEAD_BYTES + VALUE_BYTES_MAXIMUM,
    ),
    "smallest long record": (lambda n: with_long_record(1, LONG_HEAD_BYTES - n), 0),
    "opened at": (lambda n: with_session(opened_at=n), INDEX),
    "client": (lambda n: with_session(client=bytes(n)), 16),
    "sequence": (
        lambda n: with_session(first_incomplete=5, results=(n, 0, 1)),
        4 + SESSION_OUTSTANDING_MAXIMUM,
    ),
    "outcome": (lambda n: with_session(results=(1, n, 1)), max(Outcome)),
    "revision of a result": (lambda n: with_session(results=(1, 0, n)), INDEX),
    "sessions": (
        lambda n: records_as(
            HEAD_FIELDS,
            *[
                (1, *[(each.to_bytes(16), 1, 1, ()) for each in range(first, min(first + 1000, n))])
                for first in range(0, n, 1000)
            ],
            PARTS_FIELDS,
        ),
        SESSIONS_MAXIMUM,
    ),
    "parts": (lambda n: with_parts(n, n), COMMAND_BYTES_OLD),
}


@pytest.mark.parametrize(("build", "bound"), BOUNDS.values(), ids=BOUNDS.keys())
def test_limits_hold_at_the_bound_and_one_past_it(build: Callable[[int], bytes], bound: int):
    """A snapshot at a limit is accepted. One above it is rejected, even if the digest is
    correct.
    """
    assert decode(build(bound))[0].is_complete
    with pytest.raises(DecodeError):
        decode(build(bound + 1))


def lease_record(renewed_at: int, ttl_ms: int = 5_000) -> bytes:
    return renewed_at.to_bytes(8) + ttl_ms.to_bytes(8)


LEASED_HEAD = HEAD._replace(level=TIMES_TO_LIVE)
LEASED_FIELDS = (0, FORMAT_VERSION + TIMES_TO_LIVE, *HEAD[:-1])
LEASED = (b"a", b"b"), (lease_record(1), lease_record(INDEX))


def test_times_to_live_come_back_equal():
    """From their feature level on, a snapshot has them. Before, it is rejected."""
    slices: list[Slice] = [TtlsSlice(77, *LEASED), TtlsSlice(77, (), ()), NO_PARTS]
    assert plain(decode(stream_of(slices, LEASED_HEAD))[1]) == plain(slices)
    with pytest.raises(DecodeError):
        decode(stream_of(slices, LEASED_HEAD._replace(level=TIMES_TO_LIVE - 1)))


@pytest.mark.parametrize(
    "leases",
    [
        (-1, *LEASED),
        (1, (b"a",), ()),
        (1, (b"b", b"a"), LEASED[1]),
        (1, (b"a", b"a"), LEASED[1]),
        (1, (b"a",), (lease_record(0),)),
        (1, (b"a",), (lease_record(INDEX + 1),)),
        (1, (b"a",), (lease_record(1, TTL_MS_MINIMUM - 1),)),
        (1, (b"a",), (lease_record(1, TTL_MS_MAXIMUM + 1),)),
        (1, (b"a",), (lease_record(1)[:-1],)),
    ],
)
def test_impossible_times_to_live_are_refused(leases: tuple[object, ...]):
    """Wrong numbers, and keys out of order, are rejected, even if the digest is correct."""
    assert decode(records_as(LEASED_FIELDS, (5, 1, *LEASED), PARTS_FIELDS))[0].is_complete
    with pytest.raises(DecodeError):
        decode(records_as(LEASED_FIELDS, (5, *leases), PARTS_FIELDS))


def test_times_to_live_are_in_order_between_records():
    """The keys of a second record follow those of the first one."""
    one = (5, 1, (b"a",), (lease_record(1),))
    with pytest.raises(DecodeError):
        decode(records_as(LEASED_FIELDS, one, one, PARTS_FIELDS))


WINDOW = lease_record(1, 600_000) + (5).to_bytes(8) + b"\1"
"""With the reading of the clock at its start."""


def at_level(level: int, *records: object) -> bytes:
    head = (0, FORMAT_VERSION + level, *HEAD[:-1])
    return records_as(head, *records, (9, Revisions(since=1).numbers(), 1), PARTS_FIELDS)


@pytest.mark.parametrize(
    ("kind", "one"),
    [
        (5, TtlsSlice(1, (b"a", b"b"), (WINDOW, lease_record(1)))),
        (8, LeasesSlice((b"12345678",), (WINDOW[:-1] + b"\0",))),
        (12, ClockSlice(7, 5)),
    ],
)
def test_the_clock_and_long_times_need_their_level(kind: int, one: Slice):
    stream = at_level(LASTING_TIMES, (kind, *one))
    decoder, slices = decode(stream)
    assert plain(slices[:1]) == plain([one]) and stream_of(slices, decoder.head) == stream
    with pytest.raises(DecodeError):
        decode(at_level(LASTING_TIMES - 1, (kind, *one)))


IMPOSSIBLE_TIMES = {
    "a clock that has not ticked": [(12, 0, 0)],
    "a recovery in the future": [(12, 7, 8)],
    "half a clock": [(12, 7)],
    "two clocks": [(12, 7, 0), (12, 7, 0)],
    "leases behind the clock": [(12, 7, 0), (8, (), ())],
    "a short record": [(5, 1, (b"a",), (WINDOW[:-1],))],
    "a long record": [(5, 1, (b"a",), (WINDOW + b"\0",))],
}


@pytest.mark.parametrize("records", IMPOSSIBLE_TIMES.values(), ids=IMPOSSIBLE_TIMES.keys())
def test_impossible_clocks_and_long_times_are_refused(records: list[object]):
    with pytest.raises(DecodeError):
        decode(at_level(LASTING_TIMES, *records))


def test_a_state_machine_comes_back_equal_while_it_is_restored():
    """Pieces with version 0 are those of the backup that have arrived so far."""
    slices: list[Slice] = [
        MachineSlice("Bank", 2, b"state"),
        MachineSlice("Bank", 0, b"restored"),
        CallResultsSlice((1, INDEX), (b"\0", b"\0result")),
        NO_PARTS,
    ]
    assert plain(decode(stream_of(slices, HEAD._replace(level=MACHINES)))[1]) == plain(slices)


REVISIONS = (9, Revisions().numbers(), 1)


@pytest.mark.parametrize(
    ("records", "error"),
    [
        ([], "no record of revisions"),
        ([(8, (b"short",), (lease_record(1),)), REVISIONS], "not the ID of a lease"),
        ([(7, (1, 2), (b"\0",)), REVISIONS], "numbers of commands and results differ"),
        ([(7, (INDEX + 1,), (b"\0",)), REVISIONS], "of no command"),
        ([(7, (2,), (b"\0",)), (7, (2,), (b"\0",)), REVISIONS], "out of order"),
        ([(7, (1,), (b"",)), REVISIONS], "not the result of a command"),
        ([(7, (1,), (bytes([len(CallStatus)]),)), REVISIONS], "not the result of a command"),
    ],
)
def test_impossible_results_leases_and_revisions_are_refused(records: list[object], error: str):
    """Even if the digest is correct."""
    with pytest.raises(DecodeError, match=error):
        decode(records_as((0, FORMAT_VERSION + KEYSPACE, *HEAD[:-1]), *records, PARTS_FIELDS))


@pytest.mark.parametrize(
    ("level", "numbers"),
    [
        (KEYSPACE, (1, 0, 0, 0, 1)),
        (ONE_REVISION, (1, 0, 0, 0)),
        (ONE_REVISION, (1, 0, 0, 0, 0)),
        (ONE_REVISION, (1, 0, 0, 0, INDEX + 1)),
        (ONE_REVISION, (1, 0, 0, 0, 1, 0)),
        (ONE_REVISION, (1, 0, 0, 0, 1, *(2, 3) * (ADVANCES_KEPT + 1))),
    ],
)
def test_the_record_of_revisions_must_fit_the_level(level: int, numbers: tuple[int, ...]):
    """From level 6 on it has the index of that level's entry, and a limited number of advances."""
    with pytest.raises(DecodeError):
        decode(records_as((0, FORMAT_VERSION + level, *HEAD[:-1]), (9, numbers, 1), PARTS_FIELDS))


INVALID = {
    "no head": records_as(PARTS_FIELDS),
    "two heads": records_as(HEAD_FIELDS, HEAD_FIELDS, PARTS_FIELDS),
    "no parts": records_as(HEAD_FIELDS),
    "parts twice": records_as(HEAD_FIELDS, PARTS_FIELDS, PARTS_FIELDS),
    "keys behind parts": records_as(HEAD_FIELDS, PARTS_FIELDS, (2, (), ())),
    "sessions behind keys": records_as(HEAD_FIELDS, (2, (), ()), (1,), PARTS_FIELDS),
    "an unknown kind": records_as(HEAD_FIELDS, (6,), PARTS_FIELDS),
    "no array": records_as(1, PARTS_FIELDS),
    "a format that only looks like a number": records_as((0, True, *HEAD[:-1]), PARTS_FIELDS),
    "no format": records_as((0,), PARTS_FIELDS),
    "index 0": with_head(index=0),
    "no members": with_head(membership=Membership(())),
    "keys out of order": with_keys((b"b", record_of(1)), (b"a", record_of(1))),
    "a key twice": with_keys((b"a", record_of(1)), (b"a", record_of(1))),
    "a key twice, in two records": records_as(
        HEAD_FIELDS, (2, (b"a",), (record_of(1),)), (2, (b"a",), (record_of(1),)), PARTS_FIELDS
    ),
    "a key without a record": records_as(HEAD_FIELDS, (2, (b"a",), ()), PARTS_FIELDS),
    "a record without a key": records_as(HEAD_FIELDS, (2, (), (b"a",)), PARTS_FIELDS),
    "a record without a revision": with_keys((b"a", b"\1")),
    "revision 0": with_keys((b"a", record_of(0))),
    "a key of text": with_keys(("a", record_of(1))),
    "a session twice": records_as(
        HEAD_FIELDS, (1, (CLIENT, 1, 1, ()), (CLIENT, 1, 1, ())), PARTS_FIELDS
    ),
    "half a result": with_session(results=(1, 0)),
    "results out of order": with_session(results=(2, 0, 1, 1, 0, 1)),
    "a result below the window": with_session(first_incomplete=2, results=(1, 0, 1)),
    "revision 0 of a result": with_session(results=(1, 0, 0)),
    "fewer parts than said": with_parts(2, 1),
    "parts beside too many": with_parts(COMMAND_BYTES_MAXIMUM + 1, 1),
}


@pytest.mark.parametrize("stream", INVALID.values(), ids=INVALID.keys())
def test_impossible_contents_are_refused(stream: bytes):
    """Invalid content is rejected, even if the digest is correct."""
    with pytest.raises(DecodeError):
        decode(stream)


def test_results_at_the_bound_and_one_past_it(monkeypatch: pytest.MonkeyPatch):
    """The limit for results counts those of all sessions together."""
    stream = records_as(
        HEAD_FIELDS,
        (1, (CLIENT, 1, 1, (1, 0, 1))),
        (1, (bytes(16), 1, 1, (1, 0, 1, 2, 0, 1))),
        PARTS_FIELDS,
    )
    monkeypatch.setattr(module, "SESSION_RESULTS_MAXIMUM", 3)
    assert decode(stream)[0].is_complete
    monkeypatch.setattr(module, "SESSION_RESULTS_MAXIMUM", 2)
    with pytest.raises(DecodeError):
        decode(stream)


def test_a_length_above_the_limit_is_refused_at_once():
    """A record length above the limit is rejected at once, so little memory is needed."""
    assert decode(SNAPSHOT_RECORD_BYTES_MAXIMUM.to_bytes(4))[1] == []
    with pytest.raises(DecodeError):
        decode((SNAPSHOT_RECORD_BYTES_MAXIMUM + 1).to_bytes(4))


def test_the_largest_records_fit():
    """SNAPSHOT_RECORD_BYTES_MAXIMUM is enough for the largest slice of each kind."""
    greatest = INTEGER_MAXIMUM
    results = (greatest, 6, greatest) * SESSION_OUTSTANDING_MAXIMUM
    few = FrozenSession(CLIENT, greatest, greatest, ())
    full = FrozenSession(CLIENT, greatest, greatest, results)
    small = SNAPSHOT_SLICE_BYTES // BLOCK_KEYS_MAXIMUM
    for each in (
        SessionsSlice(((few,) * (SNAPSHOT_SLICE_RESULTS - 1)) + (full,)),
        RecordsSlice([bytes(KEY_BYTES_MAXIMUM)], [bytes(8 + VALUE_BYTES_MAXIMUM)]),
        RecordsSlice([bytes(8)] * BLOCK_KEYS_MAXIMUM, [bytes(small)] * BLOCK_KEYS_MAXIMUM),
        PartsSlice(greatest, COMMAND_BYTES_MAXIMUM, bytes(COMMAND_BYTES_MAXIMUM)),
    ):
        assert len(SnapshotEncoder().slice(each)) <= 4 + SNAPSHOT_RECORD_BYTES_MAXIMUM
