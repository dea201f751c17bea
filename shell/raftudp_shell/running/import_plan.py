"""Compares the keys of an import with the cluster, and finds those that must be written.

Imported keys never expire, so a key with a lease or a time to live is written even if its value is
unchanged. There are two exceptions. Locks and system keys, such as the records of sign-ins, keep
their own time to live if their values are unchanged, because they must expire. A worker's claim on
a running job is never overwritten.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final, NamedTuple

from raftudp.client import many_keys
from raftudp.client.queues.queue_keys import job_claimed_by
from raftudp.core.store.keys.items import Item
from raftudp.limits import KEY_MEMORY_BYTES, KIB, LOCK_PREFIX, LONG_PAGE_BYTES, LONG_PAGE_ITEMS
from raftudp.operations.administration.change_counts import ChangeCount
from raftudp_shell.parsing.texts import bytes_of, counted, text_of
from raftudp_shell.printing.reserved_keys import is_protected
from raftudp_shell.running.key_files.file_warnings import shown_name

if TYPE_CHECKING:
    from raftudp.client.blocking_client import Client
    from raftudp_shell.running.staged_keys import StagedKeys

_BATCH_BYTES: Final = 512 * KIB


class _FileKey(NamedTuple):
    """A key of the imported file, with its state in the cluster."""

    key: bytes
    value: bytes
    row: int
    """The key's row number in `StagedKeys`."""
    present: Item | None
    """The key's current item in the cluster. None if the key is new."""

    @property
    def present_value(self) -> bytes | None:
        return None if self.present is None else self.present.value

    @property
    def growth_bytes(self) -> int:
        """The bytes by which writing this key makes the store grow. Negative if it shrinks."""
        if self.present is None:
            return len(self.key) + len(self.value) + KEY_MEMORY_BYTES
        return len(self.value) - len(self.present.value)


@dataclass(slots=True)
class SomeKeys:
    """A count of keys, with the first key as an example."""

    count: int = 0
    first: bytes = b""
    last: bytes = b""

    def add(self, key: bytes) -> None:
        """Count the next key."""
        self.count += 1
        self.first = self.first or key
        self.last = key

    @property
    def common_prefix(self) -> bytes:
        """The longest prefix of whole characters that all keys have, if they came in order."""
        shared = text_of(self.first)
        while not self.last.startswith(bytes_of(shared)):
            shared = shared[:-1]
        return bytes_of(shared)

    def __str__(self) -> str:
        return f"{counted(self.count)}, such as {shown_name(text_of(self.first))}"


@dataclass(slots=True)
class ImportPlan:
    """What an import will change."""

    keys: int = 0
    """The number of keys in the file, including unchanged ones, but not skipped ones. Locks and
    system keys count only with --system.
    """
    left_out: int = 0
    """The number of locks and system keys in the file that are skipped without --system."""
    skipped: SomeKeys = field(default_factory=SomeKeys)
    """The count, with an example, of the keys that --skip-expiring leaves out."""
    written: SomeKeys = field(default_factory=SomeKeys)
    """The keys that are added or changed."""
    added: ChangeCount = field(default_factory=lambda: ChangeCount("add"))
    changed: ChangeCount = field(default_factory=lambda: ChangeCount("change"))
    expiring: SomeKeys = field(default_factory=SomeKeys)
    """The count, with an example, of the keys whose lease or time to live the import removes."""
    locks: SomeKeys = field(default_factory=SomeKeys)
    """The count, with an example, of the lock keys that the import writes. They won't expire."""
    emptied: SomeKeys = field(default_factory=SomeKeys)
    """The count, with an example, of the keys whose value the import makes empty."""
    added_bytes: int = 0
    """The bytes that the import adds, as the leader counts them for its data limit."""
    freed_bytes: int = 0
    """The bytes that the import frees by shortening values."""


def plan_import(
    client: Client, staged: StagedKeys, *, has_system: bool, dry_run: bool, is_confirmed: bool
) -> ImportPlan:
    """Compare the file's keys with the cluster, and count the changes. Also record the writes in
    `staged`, or in a dry run the state of each key. `is_confirmed`: the user has already agreed to
    remove expiries.
    """
    comparison = _Comparison(client, staged)
    return comparison.run(has_system=has_system, dry_run=dry_run, is_confirmed=is_confirmed)


class _Comparison:
    """One comparison of a file's keys with the cluster."""

    def __init__(self, client: Client, staged: StagedKeys) -> None:
        self._client = client
        self._staged = staged
        self._plan = ImportPlan()

    def run(self, *, has_system: bool, dry_run: bool, is_confirmed: bool) -> ImportPlan:
        for batch in self._batches(has_system=has_system):
            self._plan.keys += len(batch)
            expiring = self._expiring_in(batch, has_agreed=is_confirmed and not dry_run)
            written = [one for one in batch if self._must_write(one, expiring)]
            for one in written:
                self._count_write(one, expiring)

            if dry_run:
                self._staged.add_states(_states_in(batch, {one.row for one in written}))
            else:
                rows = [(one.row, one.growth_bytes, one.present_value) for one in written]
                self._staged.add_changes(rows)

        for key in self._staged.skipped():
            self._plan.skipped.add(key)
        return self._plan

    def _batches(self, *, has_system: bool) -> Iterator[list[_FileKey]]:
        present = _PresentItems(self._client)
        size_bytes = 0
        batch: list[_FileKey] = []
        for key, value, row in self._staged.wanted():
            if not has_system and is_protected(key, b""):
                self._plan.left_out += 1
                continue

            if (item := present.get(key)) is not None:
                size_bytes += len(item.value)
            batch.append(_FileKey(key, value, row, item))
            size_bytes += len(key) + len(value) + KEY_MEMORY_BYTES

            if size_bytes >= _BATCH_BYTES:
                yield batch
                batch = []
                size_bytes = 0
        yield batch

    def _expiring_in(self, batch: list[_FileKey], *, has_agreed: bool) -> set[bytes]:
        """Find the keys whose lease or time to live must be removed. A time to live costs a
        request, so it is looked up only where it matters.
        """
        leased = set()
        asked = []
        for key, value, _, present in batch:
            if present is None:
                continue
            # A key that changes is written anyway. Its time to live matters only to a user who has
            # yet to agree to its removal.
            ttl_matters = present.value == value or not has_agreed
            if present.lease:
                leased.add(key)
            elif ttl_matters and not is_protected(key, b""):
                asked.append(key)
        return leased | many_keys.keys_with_ttl(self._client, asked)

    def _must_write(self, one: _FileKey, expiring: set[bytes]) -> bool:
        if one.present is not None and self._is_held_claim(one.present):
            return False  # without its lease, a second worker would get the job
        return one.present_value != one.value or one.key in expiring

    def _is_held_claim(self, item: Item) -> bool:
        """Whether `item` is the leased key with which a worker has claimed a running job."""
        job_key = job_claimed_by(item.key) if item.lease else None
        return job_key is not None and self._client.get(job_key) is not None

    def _count_write(self, one: _FileKey, expiring: set[bytes]) -> None:
        self._plan.written.add(one.key)
        if one.present is None:
            self._plan.added.add(one.key)
        else:
            self._plan.changed.add(one.key)

        if one.key in expiring:
            self._plan.expiring.add(one.key)
        if one.present_value and not one.value:
            self._plan.emptied.add(one.key)
        if one.key.startswith(LOCK_PREFIX):
            self._plan.locks.add(one.key)

        if (growth_bytes := one.growth_bytes) > 0:
            self._plan.added_bytes += growth_bytes
        else:
            self._plan.freed_bytes -= growth_bytes


def _states_in(batch: list[_FileKey], written_rows: set[int]) -> list[tuple[bytes, str]]:
    states = []
    for one in batch:
        if one.present is None:
            states.append((one.key, "new"))
        elif one.row in written_rows:
            states.append((one.key, "changed"))
        else:
            states.append((one.key, "same"))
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
            is_dense = 2 * self._wanted_count > len(self._items) > 0
            size_bytes = LONG_PAGE_BYTES if is_dense else 0  # 0 asks for a single answer
            # A page begins after a key, and `key` without its last byte sorts shortly before `key`.
            before_key = key[:-1]
            after = max(self._last, before_key) or None

            self._wanted_count = 0
            self._items.clear()  # so that only one page is in memory
            page = self._client.read_page(b"", after, limit=LONG_PAGE_ITEMS, size_bytes=size_bytes)
            self._items = {item.key: item for item in page.items}
            self._last = max(self._items, default=self._last)
            self._has_more = page.more

        item = self._items.get(key)
        if item is not None:
            self._wanted_count += 1
        return item
