"""Finds out which keys of a list expire. A list has their leases, but not their times to live."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Final

from raftudp.client import many_keys
from raftudp.client.blocking_client import Client
from raftudp.core.store.keys.items import Item
from raftudp.limits import KEY_MEMORY_BYTES, MIB

WHY_NOT_KNOWN: Final = "its history no longer reaches back that far"
"""The reason why a leader can't tell whether an earlier value had a time to live."""
_BATCH_BYTES: Final = 4 * MIB
"""How much of a list is held back while its times to live are read."""


def expiry_at(client: Client, items: Sequence[Item], revision: int) -> dict[bytes, bool | None]:
    """Return for each key whether it had a lease or a time to live at `revision`, or None if the
    leader can't tell. The items were listed at that revision.
    """
    expires: dict[bytes, bool | None] = {item.key: bool(item.lease) for item in items}
    without_lease = [item.key for item in items if not item.lease]
    return expires | many_keys.had_ttl(client, without_lease, revision)


def item_bytes(item: Item) -> int:
    """About how much memory an item takes."""
    return len(item.key) + len(item.value) + KEY_MEMORY_BYTES


def batches[T](items: Iterable[T], bytes_of: Callable[[T], int]) -> Iterator[list[T]]:
    """Yield the items in lists of a few megabytes."""
    batch = []
    size_bytes = 0
    for item in items:
        batch.append(item)
        size_bytes += bytes_of(item)
        if size_bytes >= _BATCH_BYTES:
            yield batch
            batch = []
            size_bytes = 0
    yield batch
