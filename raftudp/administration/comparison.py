"""Compares the present data of a cluster with a backup.

Both are sorted by key, so they are compared in sections of at most one slice, with little memory.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Sequence
from itertools import chain, filterfalse
from typing import Final, NamedTuple

from raftudp.administration.backup_file import BackupFacts, CheckedBackup
from raftudp.administration.change_counts import ChangeCount
from raftudp.limits import ACCESS_PREFIX, RESERVED_PREFIX
from raftudp.store.keys.intervals import prefix_end
from raftudp.store.keys.records import KeyValue, key_value_of
from raftudp.store.keys.revisions import ETCD_LEAD, STEP
from raftudp.store.keys.slices import RecordsSlice
from raftudp.store.restores.commands import Source
from raftudp.store.restores.kept_keys import is_kept, merged_access
from raftudp.store.slices import LeasesSlice


def source_of(facts: BackupFacts, cluster_id: bytes) -> Source:
    """Where a backup is from, for the cluster with this ID."""
    if facts.etcd is not None:
        return Source.ETCD
    return Source.SAME_CLUSTER if facts.cluster.cluster_id == cluster_id else Source.OTHER_CLUSTER


class _Section(NamedTuple):
    """Some keys in order."""

    keys: Sequence[bytes] = ()
    records: Sequence[bytes] = ()
    leased: frozenset[bytes] = frozenset()
    """Has those of them that have a time to live of their own."""

    def split_after(self, last: bytes) -> tuple[_Section, _Section]:
        keys, records, leased = self
        at = bisect_right(keys, last)
        return _Section(keys[:at], records[:at], leased), _Section(keys[at:], records[at:], leased)

    def data_and_access(self, source: Source) -> tuple[dict[bytes, bytes], dict[bytes, bytes]]:
        """The records that a restore replaces, and the values that say which access has ended."""
        keys = self.keys
        data, access = dict(zip(keys, self.records, strict=True)), {}
        start = bisect_left(keys, RESERVED_PREFIX)
        for key in keys[start : bisect_left(keys, prefix_end(RESERVED_PREFIX))]:
            if key.startswith(ACCESS_PREFIX):
                access[key] = key_value_of(key, data.pop(key)).value
            elif is_kept(key, source, has_ttl=key in self.leased):
                del data[key]
        return data, access


class BackupComparison:
    """What a restore would change. Raises BackupError if one of the two can't be read."""

    def __init__(
        self, present: CheckedBackup, backup: CheckedBackup, *, keys_only: bool = False
    ) -> None:
        self._present, self._backup = present, backup
        now, facts = present.facts, backup.facts
        self._source = source_of(facts, now.cluster.cluster_id)
        lead = ETCD_LEAD if self._source is Source.ETCD else STEP
        self._revision_minimum = 0 if self._source is Source.SAME_CLUSTER else facts.revision + lead
        self.added: Final = ChangeCount("add")
        self.changed: Final = ChangeCount("change")
        """Keys with another value or lease, or of which only one has a time to live."""
        self.deleted: Final = ChangeCount("delete")
        self.replaces_machine: Final = (
            bool(facts.machine) and not keys_only and now.machine_digest != facts.machine_digest
        )
        self._is_outdated = (
            now.revision < self._revision_minimum or now.latest_token < facts.latest_token
        )
        """Whether something differs that the preview does not show."""
        ours, theirs = _Pass(present), _Pass(backup)
        for old, new in _aligned(ours.sections(), theirs.sections()):
            self._compare(old, new)
        present_leases = ours.lease_names()
        # Both are sorted, so each search goes on where the one before has ended.
        for name in theirs.lease_names():
            self._is_outdated |= name not in present_leases

    @property
    def lines(self) -> list[str]:
        """The preview: one line for each kind of change."""
        lines = [f"- {kind}" for kind in (self.added, self.changed, self.deleted) if kind.keys]
        if self.replaces_machine:
            lines.append(f"- replace the state of the state machine {self._backup.facts.machine}")
        return lines

    @property
    def loses_data(self) -> bool:
        """Whether the cluster has data that is not in the backup."""
        loses_machine = self.replaces_machine and self._present.facts.machine
        return bool(self.changed.keys or self.deleted.keys or loses_machine)

    @property
    def needs_confirmation(self) -> bool:
        """In the backup's own cluster, a missing key was deleted on purpose."""
        return bool(self.lines) if self._source is Source.SAME_CLUSTER else self.loses_data

    def is_restored(self) -> bool:
        """Whether the cluster already has all that a restore would give it."""
        return not (self.lines or self._is_outdated)

    def _compare(self, old: _Section, new: _Section) -> None:
        present, ended = old.data_and_access(self._source)
        wanted, saved_endings = new.data_and_access(self._source)
        for key, value in saved_endings.items():
            if key not in ended or merged_access(key, ended[key], value) != ended[key]:
                self._is_outdated = True
        self.added.add_all([*filterfalse(present.__contains__, wanted)])
        self.deleted.add_all([*filterfalse(wanted.__contains__, present)])
        other_expiry = old.leased ^ new.leased
        needs_new_revisions = self._source is Source.OTHER_CLUSTER
        for key in filter(wanted.__contains__, present):
            if key in other_expiry:
                self.changed.add(key)
            elif needs_new_revisions or present[key] != wanted[key]:
                self._compare_key(key_value_of(key, present[key]), key_value_of(key, wanted[key]))

    def _compare_key(self, old: KeyValue, new: KeyValue) -> None:
        if old.value != new.value or old.lease != new.lease:
            self.changed.add(old.key)
        elif self._source is Source.ETCD:
            self._is_outdated |= old != new
        elif self._source is Source.OTHER_CLUSTER:
            self._is_outdated |= (
                old.mod_revision < self._revision_minimum
                or old.create_revision != new.create_revision
                or old.version != new.version
            )


class _Pass:
    """Reads a backup once: first its keys, and then its leases."""

    def __init__(self, backup: CheckedBackup) -> None:
        self._slices = backup.slices()
        self._all_leased = backup.leased_keys()

    def sections(self) -> Iterator[_Section]:
        next_leased = next(self._all_leased, None)
        for taken in self._slices:
            if isinstance(taken, LeasesSlice):
                self._slices = chain([taken], self._slices)
                return
            if isinstance(taken, RecordsSlice) and taken.keys:
                leased = []
                while next_leased is not None and next_leased <= taken.keys[-1]:
                    leased.append(next_leased)
                    next_leased = next(self._all_leased, None)
                yield _Section(*taken, frozenset(leased))

    def lease_names(self) -> Iterator[bytes]:
        for taken in self._slices:
            if isinstance(taken, LeasesSlice):
                yield from taken.names


def _aligned(
    present: Iterator[_Section], wanted: Iterator[_Section]
) -> Iterator[tuple[_Section, _Section]]:
    """Pairs of sections that cover the same range of keys. One of a pair may be empty."""
    old = new = _Section()
    while True:
        old = old if old.keys else next(present, _Section())
        new = new if new.keys else next(wanted, _Section())
        if not old.keys and not new.keys:
            return
        last = min([*old.keys[-1:], *new.keys[-1:]])
        (first_old, old), (first_new, new) = old.split_after(last), new.split_after(last)
        yield first_old, first_new


def has_keys(present: CheckedBackup, source: Source) -> bool:
    """Whether a cluster has a key that a restore from this source replaces."""
    return any(section.data_and_access(source)[0] for section in _Pass(present).sections())
