"""Finds out which keys of a list expire. A list has their leases, but not their times to live."""

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from raftudp.client import many_keys
from raftudp.client.blocking_client import Client
from raftudp.core.store.keys.items import Item
from raftudp.limits import KEY_MEMORY_BYTES, MIB

WHY_NOT_KNOWN: Final = "its history no longer reaches back that far"
"""The reason why a leader can't tell whether an earlier value had a time to live."""
_BATCH_BYTES: Final = 4 * MIB
"""How much of a list is held back while its times to live are read."""


def expiry_at(
    client: Client, prefix: bytes, items: Sequence[Item], revision: int
) -> dict[bytes, bool | None]:
    """Return for each key whether it had a lease or a time to live at `revision`, or None if the
    leader can't tell. The items were listed at that revision, and all begin with `prefix`.
    """
    without_lease = {item.key: item.revision for item in items if not item.lease}
    with_ttl = many_keys.keys_with_ttl(client, without_lease)
    expires: dict[bytes, bool | None] = {
        item.key: bool(item.lease) or item.key in with_ttl for item in items
    }

    # This must come second. A key that is still unchanged was so when its time was read.
    changed = _changed(client, prefix, without_lease)
    expires.update(many_keys.had_ttl(client, changed, revision))
    return expires


def batches(items: Iterable[Item]) -> Iterator[list[Item]]:
    """Yield the items in lists of a few megabytes."""
    batch = []
    size_bytes = 0
    for item in items:
        batch.append(item)
        size_bytes += len(item.key) + len(item.value) + KEY_MEMORY_BYTES
        if size_bytes >= _BATCH_BYTES:
            yield batch
            batch = []
            size_bytes = 0
    yield batch


def _changed(client: Client, prefix: bytes, revisions: dict[bytes, int]) -> list[bytes]:
    """Return the keys that no longer have these `revisions`. All begin with `prefix`."""
    if not revisions:
        return []

    # A listing begins after a key, so the first key needs a request of its own.
    first = min(revisions)
    changed = set(revisions)
    present = client.get(first)
    if present is not None and present.revision == revisions[first]:
        changed.remove(first)

    after = first
    last = max(revisions)
    while after < last:
        page = client.read_page(prefix, after, limit=len(revisions), size_bytes=_BATCH_BYTES)
        if not page.items:
            break
        changed -= {item.key for item in page.items if item.revision == revisions.get(item.key)}
        after = page.items[-1].key
    return sorted(changed)
