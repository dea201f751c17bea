"""Frozen keys stay as they were, while ranges that overlap are cut out and written again."""

import random

import pytest

from raftudp.core.store.keys.history import HistoryLimits
from raftudp.core.store.keys.key_value_store import KeyValueStore


@pytest.mark.parametrize("seed", range(30))
def test_deleted_ranges_stay_in_the_freeze(seed: int) -> None:
    """Reads, writes and deletions come in any order."""
    chance = random.Random(seed)
    store = KeyValueStore(HistoryLimits(single_deletions=1))
    for number in range(0, 3_000, 2):
        store.put(b"%04d" % number, b"old", 1)
    expected = list(store.records.items())
    frozen = store.freeze()
    found = []
    for index in range(2, 10_000):
        first = chance.randrange(3_000)
        kind = chance.random()
        last = first + chance.choice((5, 20, 20, 100, 1_000))
        if kind < 0.4:
            store.delete_interval(b"%04d" % first, b"%04d" % last, index)
        elif kind < 0.8:
            for number in range(first, last, 7):
                store.put(b"%04d" % number, b"new", index)
        elif (some := frozen.read(chance.choice((100, 1_000, 5_000)))) is None:
            break
        else:
            found += zip(some.keys, some.records, strict=True)
    assert found == expected
