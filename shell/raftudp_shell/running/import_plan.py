"""Compares the keys of an import with the cluster, and finds those that must be written.

Imported keys never expire, so a key with a lease or a time to live is written even if its value is
unchanged. There are two exceptions. Locks and system keys, such as the records of sign-ins, keep
their own time to live if their values are unchanged, because they must expire. A worker's claim on
a running job is never overwritten.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from raftudp.client import many_keys
from raftudp.core.store.keys.items import Item
from raftudp.limits import (
    KEY_BYTES_MAXIMUM,
    KEY_MEMORY_BYTES,
    KIB,
    LOCK_PREFIX,
    LONG_PAGE_BYTES,
    LONG_PAGE_ITEMS,
)
from raftudp.operations.administration.change_counts import ChangeCount
from raftudp_shell.parsing.texts import counted, text_of
from raftudp_shell.printing.reserved_keys import is_protected
from raftudp_shell.running.key_files.file_warnings import shown_name

if TYPE_CHECKING:
    from raftudp.client.blocking_client import Client
    from raftudp_shell.running.staged_keys import StagedKeys

_BATCH_BYTES: Final = 512 * KIB
type _Batch = list[tuple[bytes, bytes, int, Item | None]]
"""A batch of keys to import. Each tuple has the key, its value in the file, its row number in
`StagedKeys`, and its current item in the cluster or None.
"""


@dataclass(slots=True)
class SomeKeys:
    """A count of keys, with the first key as an example."""

    count: int = 0
    first: bytes = b""

    def add(self, key: bytes) -> None:
        """Count the next key."""
        self.count += 1
        self.first = self.first or key

    def __str__(self) -> str:
        return f"{counted(self.count)}, such as {shown_name(text_of(self.first))}"


class ImportPlan:
    """What an import will change."""

    def __init__(self, client: Client, staged: StagedKeys) -> None:
        self._client = client
        self._staged = staged
        self.keys = 0
        """The number of keys in the file, including unchanged ones. Locks and system keys count
        only with --system.
        """
        self.left_out = 0
        self.added = ChangeCount("add")
        self.changed = ChangeCount("change")
        self.expiring = SomeKeys()
        """The count, with an example, of the keys whose lease or time to live the import removes.
        """
        self.locks = SomeKeys()
        """The count, with an example, of the lock keys that the import writes. They won't expire.
        """
        self.emptied = SomeKeys()
        self.added_bytes = self.freed_bytes = 0
        """The bytes that the import adds and frees, as the leader counts them for its data limit.
        """

    def compare(self, *, has_system: bool, dry_run: bool, is_confirmed: bool) -> None:
        """Compare the file's keys with the cluster, and count the changes. Also record the writes
        in `StagedKeys`, or in a dry run the state of each key. `is_confirmed`: the user has already
        agreed to remove expiries.
        """
        for batch in self._batches(has_system=has_system):
            # A key that changes is written anyway. Its time to live matters only to a user who has
            # yet to agree to its removal.
            asked = [
                key
                for key, value, _, item in batch
                if item is not None
                and not item.lease
                and (dry_run or not is_confirmed or item.value == value)
                and not is_protected(key, b"")
            ]
            changes = self._changes_in(batch, many_keys.keys_with_ttl(self._client, asked))
            if dry_run:
                self._staged.add_states(_states_in(batch, {row for row, _, _ in changes}))
            else:
                self._staged.add_changes(changes)

    def _batches(self, *, has_system: bool) -> Iterator[_Batch]:
        present = _PresentItems(self._client)
        size_bytes = 0
        batch: _Batch = []
        for key, value, row in self._staged.wanted():
            if not has_system and is_protected(key, b""):
                self.left_out += 1
                continue

            if (item := present.get(key)) is not None:
                size_bytes += len(item.value)
            batch.append((key, value, row, item))
            size_bytes += len(key) + len(value) + KEY_MEMORY_BYTES

            if size_bytes >= _BATCH_BYTES:
                yield batch
                batch = []
                size_bytes = 0
        yield batch

    def _changes_in(
        self, batch: _Batch, with_ttl: set[bytes]
    ) -> list[tuple[int, int, bytes | None]]:
        self.keys += len(batch)
        changes = []
        for key, value, row, item in batch:
            if item is None:
                self.added.add(key)
                present = None
                growth = len(key) + len(value) + KEY_MEMORY_BYTES
            elif self._is_held_claim(item):
                continue  # without its lease, a second worker would get the job
            else:
                present = item.value
                growth = len(value) - len(item.value)
                if item.lease or key in with_ttl:
                    self.expiring.add(key)
                elif present == value:
                    continue
                self.changed.add(key)
                if present and not value:
                    self.emptied.add(key)

            if key.startswith(LOCK_PREFIX):
                self.locks.add(key)
            if growth > 0:
                self.added_bytes += growth
            else:
                self.freed_bytes -= growth
            changes.append((row, growth, present))
        return changes

    def _is_held_claim(self, item: Item) -> bool:
        """Whether `item` is the leased key with which a worker has claimed a running job of a
        queue.
        """
        queue, _, job_id = item.key.partition(b"/claims/")
        if not (item.lease and job_id) or len(item.key) == KEY_BYTES_MAXIMUM:
            return False
        return self._client.get(queue + b"/running/" + job_id) is not None


def _states_in(batch: _Batch, written_rows: set[int]) -> list[tuple[bytes, str]]:
    states = []
    for key, _, row, item in batch:
        if item is None:
            states.append((key, "new"))
        elif row in written_rows:
            states.append((key, "changed"))
        else:
            states.append((key, "same"))
    return states


class _PresentItems:
    """Looks up the cluster's current items page by page, for keys that are requested in sorted
    order. Ranges between the requested keys are skipped.
    """

    def __init__(self, client: Client) -> None:
        self._client = client
        self._items: dict[bytes, Item] = {}
        self._last = b""
        self._has_more = True
        self._wanted_count = 0

    def get(self, key: bytes) -> Item | None:
        while self._has_more and (key > self._last or not self._items):
            # If most keys of a page were wanted, those after it probably are too.
            size_bytes = LONG_PAGE_BYTES if 2 * self._wanted_count > len(self._items) > 0 else 0
            after = max(self._last, key[:-1]) or None
            self._wanted_count = 0
            self._items.clear()
            page = self._client.read_page(b"", after, limit=LONG_PAGE_ITEMS, size_bytes=size_bytes)
            self._items = {item.key: item for item in page.items}
            self._last = max(self._items, default=self._last)
            self._has_more = page.more

        item = self._items.get(key)
        if item is not None:
            self._wanted_count += 1
        return item
