"""The *switch* is the last step of a restore: one command replaces the store with the backup.

For example, the store has `a=2` and the backup has `a=1`. While the blocks of the backup arrive,
reads still return 2. After the command `SwitchRestore`, they return 1.

This module builds the new store from the blocks. It only reads the present store, so readers see
that store unchanged until the caller replaces it.
"""

from collections.abc import Iterator, Sequence
from typing import Final

from raftudp.core.store.keys.commands import AdvanceEpoch
from raftudp.core.store.keys.intervals import prefix_end
from raftudp.core.store.keys.key_value_store import KeyValueStore
from raftudp.core.store.keys.leases import lease_name
from raftudp.core.store.keys.range_reads import SEEK_WORK
from raftudp.core.store.keys.records import (
    earlier_if_same,
    head_bytes,
    lease_of,
    leased_keys,
    next_record,
    restamped,
)
from raftudp.core.store.keys.revisions import ETCD_LEAD, STEP, Revisions
from raftudp.core.store.keys.slices import LeasesSlice, RecordsSlice, TtlsSlice
from raftudp.core.store.keys.visibility import USER_KEYS
from raftudp.core.store.restores.commands import LeaseRule, Source, SwitchRestore
from raftudp.core.store.restores.kept_keys import (
    has_kept_prefix,
    is_kept,
    merged_access,
    returns_with_lease,
)
from raftudp.core.store.restores.pending import PendingRestore
from raftudp.core.store.work import CHANGE_WORK, Stepwise, work_of
from raftudp.limits import (
    LEASE_ID_BYTES,
    LOGIN_RECORD_PREFIX,
    RESERVED_PREFIX,
    REVISION_MINIMUM_MAXIMUM,
    VALUE_BYTES_MAXIMUM,
)

KEYS_PER_STEP: Final = 512
_RESERVED_END: Final = prefix_end(RESERVED_PREFIX)
_MERGED_BYTES_PER_KEY: Final = 128
"""The number of bytes of a login record whose merging counts as one unit of work."""


def revisions_after(
    present: Revisions, restore: PendingRestore, clock_revision: int, index: int
) -> Revisions:
    """Return the `Revisions` in force after the `SwitchRestore` at the log index `index`. All
    earlier revisions count as compacted.
    """
    begin = restore.begin
    source = begin.source
    saved = max(begin.revision, restore.highest_revision)

    # The same cluster is behind its backup if it was started from older copies of its disks.
    if source is not Source.SAME_CLUSTER or saved >= index + present.offset:
        lead = ETCD_LEAD if source is Source.ETCD else STEP
        # The backup's cluster may have been recovered later. That puts revisions ahead of the time
        # of day, by one step for each recovery epoch.
        minimum = max(saved + lead, clock_revision) + STEP * (begin.epoch + 1)
        minimum = min(minimum, REVISION_MINIMUM_MAXIMUM)
        present = present.advanced(index, minimum, present.epoch)

    etcd_revision = begin.revision if source is Source.ETCD else 0
    return present.after_restore(index, etcd_revision)


def beyond_lost_switch(
    advance: AdvanceEpoch, present: Revisions, restore: PendingRestore, index: int
) -> AdvanceEpoch:
    """Adjust the recovery command `advance` for a pending restore: raise its minimum revision above
    the revisions that the restore may have produced.

    A recovery normally derives its minimum from the time of day. But the lost log entries may have
    included the `SwitchRestore`, which can raise revisions beyond that minimum.
    """
    clock_revision = advance.minimum - STEP * advance.epoch
    by_clock = index + revisions_after(present, restore, clock_revision, index).offset

    # Where the time of day has no say, steps leave room for the writes after the switch.
    switched = revisions_after(present, restore, 0, index)
    revision = index + switched.advanced(index, by_clock, advance.epoch).offset
    return advance._replace(minimum=max(advance.minimum, revision))


def work_of_switch(present: KeyValueStore, restore: PendingRestore) -> int:
    """Estimate the units of work for a `SwitchRestore`: loading the backup's blocks, and adding the
    current keys that the restore keeps.
    """
    keeping = restore.begin.keeping
    leases = present.leases

    kept_count = 0
    for prefix in keeping.prefixes:
        kept_count += present.records.count_roughly(prefix, prefix_end(prefix))
    if keeping.has_living_leases:
        kept_count += len(leases.times) + len(leases.index)

    return work_of(CHANGE_WORK * (1 + kept_count) + restore.keys, restore.memory_bytes)


def keeps_rights(present: KeyValueStore, restore: PendingRestore, key: bytes) -> bool:
    """Whether the switch leaves a key with `RIGHTS_PREFIXES` with its present value, or absent."""
    item = present.get(key)
    saved = restore.saved_rights.get(key)

    if key in restore.revoked:
        return True
    if item is None:
        return saved is None
    if saved == item.value:
        return True

    has_ttl = _has_ttl(present, key)
    if not is_kept(key, restore.begin.source, has_ttl=has_ttl):
        return False
    return saved is None or merged_access(key, item.value, saved) == item.value


class Switch:
    """Builds the store that replaces the present store when the `SwitchRestore` at the log index
    `index` is applied. All blocks must have arrived, so building can't fail.
    """

    def __init__(
        self, present: KeyValueStore, restore: PendingRestore, command: SwitchRestore, index: int
    ) -> None:
        self._present = present
        self._restore = restore
        self._index = index
        self._source = restore.begin.source
        self._keeping = restore.begin.keeping

        self._new = restore.create_new_store(present, index)
        self._new.continue_numbering(
            revisions_after(present.revisions, restore, command.clock_revision, index),
            latest_token=max(present.ttls.latest_token, command.latest_token),
        )

    def build(self) -> Stepwise[KeyValueStore]:
        """Returns the new store. The restore has no blocks afterwards."""
        new = self._new
        restore = self._restore

        # All times begin again. An expiry from before the switch then deletes no key.
        if self._keeping.leases is not LeaseRule.NONE:
            for leases in (yield from restore.slices_of(LeasesSlice)):
                new.leases.times.load_restarted(
                    leases.names, leases.records, self._index, has_windows=False
                )
                yield 1 + len(leases.names) // 2

        times_to_live = yield from restore.slices_of(TtlsSlice)
        for own in times_to_live:
            new.ttls.load_restarted(own.keys, own.records, self._index, has_windows=new.has_windows)
            yield 1 + len(own.keys) // 2

        for one in restore.take_slices():
            if isinstance(one, RecordsSlice):
                for part in _in_steps(one):
                    leased = leased_keys(*part) if restore.has_leases(one) else []
                    yield self._load(part, leased)
            yield 1
        while times_to_live:
            yield from self._end_unused(times_to_live.pop().keys)

        yield from self._carry_over()
        if self._keeping.has_living_leases:
            yield from self._keep_leases()
        for prefix in self._keeping.prefixes:
            yield from self._keep_prefix(prefix)

        restore.release_new_store()
        return new

    def _load(self, saved: RecordsSlice, leased: list[tuple[bytes, int]]) -> int:
        """Add keys of the backup. Returns the units of work used."""
        keys, records = self._without_ended(saved, leased)
        revision = None if self._source is Source.ETCD else self._new.revision
        written = restamped(records, self._index, revision)
        if self._source is Source.SAME_CLUSTER and keys:
            written = self._with_unchanged(keys, written)
        self._new.load(RecordsSlice(keys, written), may_have_leases=bool(leased))

        keys_work = SEEK_WORK + len(saved.keys) + 2 * len(leased)
        records_bytes = sum(map(len, records))
        return work_of(keys_work, records_bytes)

    def _without_ended(self, saved: RecordsSlice, leased: list[tuple[bytes, int]]) -> RecordsSlice:
        """Return the backup's slice without the keys that are not restored: locks, process records,
        revoked tokens, keys with a kept prefix, and leased keys that `_returns` rejects.
        """
        new = self._new
        keys = saved.keys
        first_key = keys[0]
        last_key = keys[-1]
        keeping = self._keeping

        ended = {key for key, lease in leased if not self._returns(key, lease)}
        if any(first_key[: len(prefix)] <= prefix <= last_key for prefix in keeping.prefixes):
            ended |= {key for key in keys if has_kept_prefix(key, keeping)}
        if ended:
            self._new.note_difference_from_snapshot()

        if first_key < _RESERVED_END and last_key >= RESERVED_PREFIX:
            ended |= {key for key in keys if key.startswith(RESERVED_PREFIX) and _has_ttl(new, key)}
            ended.update(filter(self._restore.revoked.__contains__, keys))

        if not ended:
            return saved
        left = {key: record for key, record in zip(*saved, strict=True) if key not in ended}
        return RecordsSlice(list(left), list(left.values()))

    def _returns(self, key: bytes, lease: int) -> bool:
        name = lease_name(lease)
        if self._new.leases.times.records.get(name) is None:
            return False
        is_alive = self._present.leases.times.records.get(name) is not None
        return returns_with_lease(key, lease, self._keeping, is_alive=is_alive)

    def _with_unchanged(self, keys: Sequence[bytes], written: list[bytes]) -> list[bytes]:
        """Return `written`, but with the current store's record for each key that the restore
        leaves unchanged. Such a key keeps its value and lease, and neither gains nor loses a time
        to live.
        """
        # A key that does not change keeps its record, because clients may hold its revision.
        present = self._present
        new = self._new
        chosen = earlier_if_same(present.records.get_sorted(keys), written)

        interval = keys[0], keys[-1] + b"\0"
        first_timed_keys = (store.ttls.records.first_between(*interval) for store in (present, new))
        if all(key is None for key in first_timed_keys):
            return chosen

        return [
            record if _has_ttl(present, key) == _has_ttl(new, key) else changed
            for key, record, changed in zip(keys, chosen, written, strict=True)
        ]

    def _end_unused(self, keys: Sequence[bytes]) -> Stepwise[None]:
        """Drop the times to live of those keys of the backup that were not restored."""
        for key in keys:
            if self._new.records.get(key) is None:
                self._new.ttls.end(key)
            yield 1

    def _carry_over(self) -> Stepwise[None]:
        """Copy raftudp's internal keys that a restore keeps into the new store, with their
        revisions and times to live unchanged.
        """
        present = self._present
        new = self._new

        for key, record in present.records.items_between(RESERVED_PREFIX, _RESERVED_END):
            time_to_live = present.ttls.records.get(key)
            is_revoked = key in self._restore.revoked  # in a full store, its record is emptied
            if is_revoked or is_kept(key, self._source, has_ttl=time_to_live is not None):
                kept_record = yield from self._with_saved_endings(key, record)
                new.adopt(key, kept_record)
                if time_to_live is not None:
                    new.ttls.records.put(key, time_to_live)
            yield CHANGE_WORK

    def _keep_leases(self) -> Stepwise[None]:
        """Copy the current leases and their keys into the new store. Each lease keeps the log index
        of its latest renewal, so an expiry that the leader has already proposed still ends it.
        """
        present = self._present
        for name, time_to_live in present.leases.times.records.items():
            self._new.leases.times.records.put(name, time_to_live)
            yield 2

        # The index may still have deleted keys, and loses them between the steps.
        entry = None
        has_more = True
        while has_more:
            entries, _, has_more = present.leases.index.page(entry)
            for entry in entries:
                key = entry[LEASE_ID_BYTES:]
                record = present.records.get(key)
                if record is not None and lease_of(record):
                    self._keep(key, record)
                yield CHANGE_WORK

    def _keep_prefix(self, prefix: bytes) -> Stepwise[None]:
        """Copy the current keys that begin with `prefix`, and their leases, into the new store."""
        present = self._present
        for interval in USER_KEYS.of_prefix(prefix):
            yield SEEK_WORK
            for key, record in present.records.items_between(*interval):
                self._keep(key, record)

                name = lease_name(lease_of(record))
                time_to_live = present.leases.times.records.get(name)
                if time_to_live is not None:
                    self._new.leases.times.records.put(name, time_to_live)
                yield CHANGE_WORK

    def _keep(self, key: bytes, record: bytes) -> None:
        """Copy one current user key into the new store, replacing the backup's version of
        that key.
        """
        new = self._new
        new.adopt(key, record)
        new.ttls.end(key)

        time_to_live = self._present.ttls.records.get(key)
        if time_to_live is not None:
            new.ttls.records.put(key, time_to_live)
        self._new.note_difference_from_snapshot()

    def _with_saved_endings(self, key: bytes, present: bytes) -> Stepwise[bytes]:
        """Return the record to store for a key that the restore keeps. A login record is merged
        with that of the backup, unless the result is too large. Other records are unchanged.
        """
        saved = self._new.get(key) if key.startswith(LOGIN_RECORD_PREFIX) else None
        if saved is None:
            return present

        value = present[head_bytes(present) :]
        merged = merged_access(key, value, saved.value)
        larger_bytes = max(len(value), len(saved.value))
        yield 2 * CHANGE_WORK + larger_bytes // _MERGED_BYTES_PER_KEY

        if merged == value or len(merged) > VALUE_BYTES_MAXIMUM:
            return present
        return next_record(present, merged, self._index, self._new.revisions.offset, lease=0)


def _in_steps(saved: RecordsSlice) -> Iterator[RecordsSlice]:
    for start in range(0, len(saved.keys), KEYS_PER_STEP):
        end = start + KEYS_PER_STEP
        yield RecordsSlice(saved.keys[start:end], saved.records[start:end])


def _has_ttl(store: KeyValueStore, key: bytes) -> bool:
    return store.ttls.records.get(key) is not None
