"""Lets an arriving snapshot share memory with the state that it will replace.

The data limit leaves enough memory for two copies of the data. A pending restore already uses the
second, so there is no room for a snapshot as a further copy.
"""

from itertools import islice

from raftudp.core.store.keys.key_value_store import KeyValueStore
from raftudp.core.store.keys.slices import RecordsSlice
from raftudp.core.store.restores.commands import RestoreBlock
from raftudp.core.store.restores.pending import PendingRestore
from raftudp.core.store.slices import Slice


def shared(arrived: Slice, store: KeyValueStore, restore: PendingRestore | None) -> Slice:
    """Return a slice equal to `arrived` that reuses equal keys, records and blocks of `store` and
    `restore`, to save memory.
    """
    if isinstance(arrived, RestoreBlock) and restore is not None:
        known = restore.blocks.get(arrived.number, arrived)
        return known if known == arrived else arrived
    if not (isinstance(arrived, RecordsSlice) and arrived.keys and len(store)):
        return arrived

    items = store.records.items_between(arrived.keys[0], arrived.keys[-1] + b"\0")
    first_items = islice(items, 2 * len(arrived.keys))
    own_items = {key: (key, record) for key, record in first_items}

    chosen = []
    for key, record in zip(arrived.keys, arrived.records, strict=True):
        item = (key, record)
        if own_items.get(key) == item:
            item = own_items[key]
        chosen.append(item)
    return RecordsSlice(*zip(*chosen, strict=True))
