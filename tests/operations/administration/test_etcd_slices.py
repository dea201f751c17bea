"""etcd's records become the slices of the store."""

import io
import random
from collections.abc import Sequence

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from raftudp.core.store.keys.leases import lease_name
from raftudp.core.store.keys.records import KeyValue, key_value_of
from raftudp.core.store.keys.times_to_live import TimeToLive, ttl_from
from raftudp.limits import SNAPSHOT_SLICE_BYTES
from raftudp.operations.administration.etcd_files import records, snapshot
from tests.operations.administration.etcd_files import (
    deletion,
    lease_record,
    member_file,
    message,
    put,
)


def slices_of(data: bytes) -> list[tuple[Sequence[bytes], Sequence[bytes]]]:
    with snapshot.open_snapshot("db", io.BytesIO(data)) as opened:
        return list(opened.slices())


@pytest.mark.parametrize("batch_bytes", [1, 70_000, 10**7])
def test_a_long_history_gives_the_latest_state(
    monkeypatch: pytest.MonkeyPatch, batch_bytes: int
) -> None:
    """Changes of one key may be in one batch for the index, or in several."""
    monkeypatch.setattr(snapshot, "ETCD_INDEX_CACHE_BYTES", batch_bytes)
    chance = random.Random(1)
    changes = []
    expected = dict[bytes, KeyValue]()
    for revision in range(2, 1_000):
        key = b"%d" % chance.randrange(150) + b"k" * chance.choice([0, 200])
        if chance.random() < 0.3:
            changes.append(deletion(revision, key))
            expected.pop(key, None)
        else:
            value = chance.randbytes(chance.choice([0, 9, 2_000]))
            lease = chance.randint(-1, 1)
            changes.append(put(revision, key, value, lease))
            expected[key] = KeyValue(key, value, 2, revision, 3, lease)
    leases = [lease_record(-1, 5), lease_record(1, 5)]
    *slices, _, _ = slices_of(member_file(changes, {b"lease": leases}))
    assert [key for one in slices for key in map(key_value_of, *one, strict=True)] == sorted(
        expected.values()
    )
    assert all(len(b"".join([*keys, *stored])) <= SNAPSHOT_SLICE_BYTES for keys, stored in slices)


def test_a_large_key_is_alone_in_its_slice() -> None:
    """No slice is empty."""
    large = bytes(SNAPSHOT_SLICE_BYTES)
    changes = [put(2, b"a", large), put(3, b"b"), put(4, b"c"), put(5, b"d", large)]
    assert [keys for keys, _ in slices_of(member_file(changes))] == [[b"a"], [b"b", b"c"], [b"d"]]
    assert not slices_of(member_file([]))


def test_leases_come_in_the_order_of_their_names() -> None:
    """A negative ID has a greater name."""
    ids = [*range(1, 2_100), 2**63 - 1, -(2**63), -1]
    slices = slices_of(member_file([], {b"lease": [lease_record(lease, 7) for lease in ids]}))
    assert [name for names, _ in slices for name in names] == sorted(map(lease_name, ids))
    assert {ttl_from(record) for _, stored in slices for record in stored} == {TimeToLive(1, 7_000)}


NUMBERS = st.integers(0, 2**64 - 1)


@given(
    st.tuples(st.binary(), NUMBERS, NUMBERS, NUMBERS, st.binary(), NUMBERS), st.binary(max_size=2)
)
@example((b"k", 1, 1, 1, b"0" * 13, 0), b"")  # the end of this value looks like a lease
def test_the_fast_path_decodes_like_the_ordinary_one(
    fields: tuple[bytes | int, ...], damage: bytes
) -> None:
    """It accepts no record that the other one refuses."""
    whole = message(*fields)
    for at in range(len(whole) + 1):
        for record in (whole[:at], whole[:at] + damage + whole[at + 1 :]):
            if (fast := records._usual_change(record)) is not None:
                assert fast[:-1] == records._fields(record, [b"", 0, 0, 0, b"", 0])
                assert record.startswith(fast[4], fast[-1])
