"""The key/value store: lookup, changes, and listing in order, page by page."""

from collections.abc import Iterator
from unittest import mock
from unittest.mock import patch

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from raftudp.core.store.keys import ordered_records, range_reads
from raftudp.core.store.keys.changes import Place
from raftudp.core.store.keys.commands import GetRange
from raftudp.core.store.keys.intervals import range_after
from raftudp.core.store.keys.items import Item, item_of
from raftudp.core.store.keys.key_value_store import KeyValueStore
from raftudp.core.store.keys.records import revision_of
from raftudp.core.store.work import finish
from raftudp.limits import REVISION_BYTES

keys = st.text("ab\x00\xff", max_size=4).map(lambda text: text.encode("latin-1"))
changes = st.lists(st.tuples(keys, st.none() | st.binary(max_size=3)), max_size=40)


@pytest.fixture(scope="module", autouse=True)
def small_blocks() -> Iterator[None]:
    """Use blocks so small that a few keys fill several of them."""
    with mock.patch.multiple(ordered_records, BLOCK_KEYS_MAXIMUM=4):
        yield


def filled(changed: list[tuple[bytes, bytes | None]]) -> tuple[KeyValueStore, dict[bytes, Item]]:
    """Return a store and a dict after the same changes. None deletes the key."""
    store = KeyValueStore()
    model = {}
    for revision, (key, value) in enumerate(changed, start=1):
        if value is None:
            assert store.delete(key, revision) == (model.pop(key, None) is not None)
        else:
            store.put(key, value, revision)
            model[key] = Item(key, value, revision)
    return store, model


OVERHEAD_BYTES = range_reads.ITEM_OVERHEAD_BYTES + REVISION_BYTES


def page_of(
    store: KeyValueStore, prefix: bytes, after: bytes | None, limit: int, limit_bytes: int
) -> tuple[list[Item], bool]:
    fetch = GetRange(*range_after(prefix, after), limit, False)
    place = Place(store.changed_at)
    with patch.object(range_reads, "LIST_BYTES_MAXIMUM", limit_bytes):
        total, keys, records = finish(range_reads.read_page(store, fetch, place, counts=False))
    return list(map(item_of, keys, records, map(revision_of, records), strict=True)), total > len(
        keys
    )


@given(changes, keys)
def test_it_is_a_dict(changed: list[tuple[bytes, bytes | None]], absent: bytes):
    """The store returns the value and revision of each key's last change."""
    store, model = filled(changed)
    assert len(store) == len(model)
    for key in [*model, absent]:
        assert store.get(key) == model.get(key)
    assert list(store.items()) == [model[key] for key in sorted(model)]


@given(changes, keys, st.none() | keys, st.integers(1, 5), st.integers(0, 180))
def test_pages_are_slices_of_the_sorted_keys(
    changed: list[tuple[bytes, bytes | None]],
    prefix: bytes,
    after: bytes | None,
    limit: int,
    limit_bytes: int,
):
    """A page begins after `after`, respects its limits, and tells correctly whether more follow."""
    store, model = filled(changed)
    wanted = [
        model[key]
        for key in sorted(model)
        if key.startswith(prefix) and (after is None or key > after)
    ]
    page, more = page_of(store, prefix, after, limit, limit_bytes)
    assert list(page) == wanted[: len(page)]
    assert more == (len(page) < len(wanted))
    sizes = [OVERHEAD_BYTES + len(item.key) + len(item.value) for item in wanted]
    assert len(page) <= limit
    assert len(page) <= 1 or sum(sizes[: len(page)]) <= limit_bytes
    if more and len(page) < limit:
        assert page
        assert sum(sizes[: len(page) + 1]) > limit_bytes


@given(changes, keys, st.integers(1, 3), st.integers(0, 110))
@example([(b"a", b""), (b"z", b"")], b"", 3, 0)  # a large key just before the hidden ones
def test_following_pages_contain_the_whole_list(
    changed: list[tuple[bytes, bytes | None]], prefix: bytes, limit: int, limit_bytes: int
):
    """Following pages end, and together they contain each key once."""
    store, model = filled(changed)
    listed: list[Item] = []
    more = True
    while more:
        after = listed[-1].key if listed else None
        page, more = page_of(store, prefix, after, limit, limit_bytes)
        listed += page
    assert listed == [model[key] for key in sorted(model) if key.startswith(prefix)]


def change(store: KeyValueStore, changed: list[tuple[bytes, bytes | None]], revision: int) -> None:
    for key, value in changed:
        if value is None:
            store.delete(key, 9)
        else:
            store.put(key, value, revision)


EIGHT = [(b"%d" % number, b"v") for number in range(8)]
GONE = [(key, None) for key, _ in EIGHT]
NEW = [(b"%d+" % number, b"w") for number in range(8)]


@given(changes, st.lists(changes, max_size=12), st.integers(1, 40))
@example(EIGHT, [GONE], 99)
@example(EIGHT, [[], GONE], 99)
@example(EIGHT, [NEW + GONE], 1)
@example(EIGHT, [[], NEW + GONE[::2]], 99)
@example([], [NEW], 99)
@example(EIGHT[:1], [NEW[1:]], 99)
@example(EIGHT[-1:], [NEW[:-1]], 99)
def test_frozen_keys_stay_as_they_were(
    before: list[tuple[bytes, bytes | None]],
    during: list[list[tuple[bytes, bytes | None]]],
    bytes_maximum: int,
):
    """Slices read while keys are changed, added and deleted contain the state at the freeze."""
    store, model = filled(before)
    frozen = store.freeze()
    read: list[tuple[bytes, bytes]] = []
    more = True
    while more:
        change(store, during.pop(0) if during else [], 1_000)
        taken = frozen.read(bytes_maximum)
        more = taken is not None
        if taken is not None:
            pairs = list(zip(taken.keys, taken.records, strict=True))
            read += pairs
            assert len(pairs) <= 1 or sum(len(k) + len(r) for k, r in pairs) <= bytes_maximum
    expected = sorted(model.values())
    assert read == [(key, revision.to_bytes(8) + value) for key, value, revision in expected]
    assert frozen.saved_count == 0
    store.release()
    assert not store.is_frozen
