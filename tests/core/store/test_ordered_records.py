"""`OrderedRecords` behaves like a dict with sorted keys after any changes."""

import gc
from collections.abc import Iterator
from unittest import mock

import pytest
from hypothesis import given
from hypothesis import strategies as st

from raftudp.core.store.keys import ordered_records as module
from raftudp.core.store.keys.ordered_records import BLOCK_KEYS_MAXIMUM, OrderedRecords

keys = st.text("ab\x00\xff", max_size=3).map(lambda text: text.encode("latin-1"))
changes = st.lists(st.tuples(keys, st.none() | st.binary(max_size=2)), max_size=60)


@pytest.fixture(scope="module", autouse=True)
def small_blocks() -> Iterator[None]:
    """Use blocks so small that random changes split and merge them."""
    with mock.patch.multiple(module, BLOCK_KEYS_MAXIMUM=4):
        yield


def change(
    records: OrderedRecords, model: dict[bytes, bytes], changed: list[tuple[bytes, bytes | None]]
) -> None:
    """Make the same changes to both. None deletes the key."""
    for key, record in changed:
        if record is None:
            assert records.delete(key) == model.pop(key, None)
        else:
            records.put(key, record)
            model[key] = record
        records.check()


def filled(changed: list[tuple[bytes, bytes | None]]) -> tuple[OrderedRecords, dict[bytes, bytes]]:
    """Return records and a dict after the same changes. None deletes the key."""
    records = OrderedRecords()
    model = {}
    change(records, model, changed)
    return records, model


@given(changes, keys)
def test_it_is_a_dict_in_order(changed: list[tuple[bytes, bytes | None]], absent: bytes):
    """It returns the last record of each key, and lists all records by key."""
    records, model = filled(changed)
    assert len(records) == len(model)
    for key in [*model, absent]:
        assert records.get(key) == model.get(key)
    assert list(records.items()) == sorted(model.items())


@given(changes)
def test_following_pages_contain_everything(changed: list[tuple[bytes, bytes | None]]):
    """No page is empty while keys are left, and together the pages contain each key once."""
    records, model = filled(changed)
    listed: list[tuple[bytes, bytes]] = []
    after = None
    has_more = True
    while has_more:
        page, of_page, has_more = records.page(after)
        assert len(page) <= 4
        assert page or not has_more
        listed += zip(page, of_page, strict=True)
        after = page[-1] if page else after
    assert listed == sorted(model.items())


@given(st.dictionaries(keys, st.binary(max_size=2)), st.lists(st.integers(0, 5)), changes)
def test_appended_in_order(
    model: dict[bytes, bytes], sizes: list[int], changed: list[tuple[bytes, bytes | None]]
):
    """Appending runs of any length gives the same content, which can be changed afterwards."""
    left = sorted(model.items())
    records = OrderedRecords()
    while left:
        run, left = (left[: sizes[0]], left[sizes[0] :]) if sizes else (left, [])
        sizes = sizes[1:]
        records.append([key for key, _ in run], [record for _, record in run])
        records.check()
    assert list(records.items()) == sorted(model.items())
    change(records, model, changed)
    assert list(records.items()) == sorted(model.items())


@given(changes)
def test_freeing_step_by_step_ends(changed: list[tuple[bytes, bytes | None]]):
    """Blocks are freed one by one until nothing is left."""
    records, _ = filled(changed)
    count = len(records.blocks)
    assert len(list(iter(records.free_some, 0))) == count
    assert not records.blocks


def test_an_empty_block_is_joined_to_a_large_one():
    """A block is empty only if there are no keys at all."""
    for emptied in ("cde", "ab"):
        records = OrderedRecords()
        for letter in "abcdefg":
            records.put(letter.encode(), b"r")
        assert [len(block) for block in records.blocks] == [2, 2, 3]
        for key in (b"aa", b"ff"):
            records.put(key, b"r")
        for letter in emptied:
            records.delete(letter.encode())
            records.check()


def test_emptied_blocks_do_not_stay():
    """Deleting most of the keys leaves few blocks."""
    with mock.patch.multiple(module, BLOCK_KEYS_MAXIMUM=BLOCK_KEYS_MAXIMUM):
        records = OrderedRecords()
        for number in range(20_000):
            records.put(b"%06d" % (number * 7_919 % 20_000), b"r")
        for number in range(20_000):
            if number % 100:
                records.delete(b"%06d" % (number * 7_919 % 20_000))
        records.check()
        assert len(records) == 200
        assert len(records.blocks) <= 5


def test_the_garbage_collector_does_not_visit_records():
    """The garbage collector tracks no block, so a full collection costs the same with a million
    keys.
    """
    records = OrderedRecords()
    for number in range(100):
        records.put(b"%d" % number, b"r")
    records.append([b"x"], [b"r"])
    gc.collect()
    assert not any(gc.is_tracked(block) for block in records.blocks)


def test_sorted_keys_are_found_together() -> None:
    """Also absent ones, the first of each block, and keys that are many blocks apart."""
    records = OrderedRecords()
    keys = [b"%05d" % number for number in range(5_000)]
    records.append(keys[10:-10:2], keys[10:-10:2])
    for wanted in ([], keys, keys[::1_500], records.lower_bounds):
        assert records.get_sorted(wanted) == list(map(records.get, wanted))
