"""Compares the present data of a cluster with a backup, to find out what a restore would change.

Both are sorted by key, so they are compared in sections of at most one slice, with little memory.
For each pair of sections, `SkippedKeys` first removes the keys that the restore does not write.
`BackupComparison` then counts the differences among the rest. `preview.py` turns the result into
sentences.

A key can expire in two ways. It has a *lease*, which other keys may share, or a *time to live* of
its own. A lease is *living* if the cluster has it now.
"""

from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Mapping, Sequence
from itertools import chain, filterfalse
from typing import Final, NamedTuple

from raftudp.core.store.keys.intervals import prefix_end
from raftudp.core.store.keys.leases import lease_name
from raftudp.core.store.keys.records import (
    KeyValue,
    key_value_of,
    lease_of,
    leased_keys,
    page_bytes,
)
from raftudp.core.store.keys.revisions import ETCD_LEAD, STEP
from raftudp.core.store.keys.slices import LeasesSlice, RecordsSlice
from raftudp.core.store.keys.visibility import RESTORE_LOCK
from raftudp.core.store.restores.commands import NOTHING_KEPT, Keeping, LeaseRule, Source
from raftudp.core.store.restores.kept_keys import (
    has_kept_prefix,
    is_kept,
    merged_access,
    returns_with_lease,
)
from raftudp.limits import ACCESS_PREFIX, KEY_MEMORY_BYTES, RESERVED_PREFIX
from raftudp.operations.administration import omissions
from raftudp.operations.administration.backup_file import BackupFacts, CheckedBackup
from raftudp.operations.administration.change_counts import ChangeCount
from raftudp.operations.administration.restore_blocks import without_ended_leases
from raftudp.operations.administration.restored_tokens import (
    TokenChanges,
    token_keys,
    token_prefixes,
)
from raftudp.operations.administration.unused_prefixes import UnusedPrefixes

_LIVE: Final = Keeping(LeaseRule.LIVE)


def source_of(facts: BackupFacts, cluster_id: bytes) -> Source:
    """Classify a backup's origin: etcd, the cluster with `cluster_id`, or another cluster."""
    if facts.etcd is not None:
        return Source.ETCD
    return Source.SAME_CLUSTER if facts.cluster.cluster_id == cluster_id else Source.OTHER_CLUSTER


def has_keys(present: CheckedBackup, source: Source) -> bool:
    """Whether a cluster has a key that a restore from this source replaces."""
    for section in _Pass(present).sections():
        data, _ = section.data_and_access(source)
        if data:
            return True
    return False


class BackupComparison:
    """What a restore would change. Raises BackupError if the present data or the backup can't be
    read.
    """

    def __init__(
        self,
        present: CheckedBackup,
        backup: CheckedBackup,
        *,
        keys_only: bool = False,
        keeping: Keeping = NOTHING_KEPT,
        elapsed_ms: int = 0,
        why_ended: str = "",
        programs: Mapping[bytes, str] = {},
        edited_out: Mapping[str, Sequence[bytes]] = {},
    ) -> None:
        """Compare the present data with the backup.

        `elapsed_ms` and `why_ended` come from the `LeaseDecision`. `programs` maps each prefix that
        is kept for a known program to the program's name. `edited_out` maps a program's name to its
        keys that are in the backup file, but were removed from `backup`.
        """
        now = present.facts
        saved = backup.facts
        self.present_facts: Final = now
        self.backup_facts: Final = saved
        self._source = source_of(saved, now.cluster.cluster_id)

        self.added: Final = ChangeCount("add")
        self.changed: Final = ChangeCount("change")
        """Counts the keys whose value or lease differs between the cluster and the backup, or that
        have a time to live in only one of the two.
        """
        self.deleted: Final = ChangeCount("delete")
        self.tokens: Final = TokenChanges()
        self.present_tokens: Final[dict[bytes, bytes]] = {}
        """The values of the cluster's access tokens, by key."""
        self.expiring: Final = ExpiringKeys()
        self.new_access_keys: Final[list[bytes]] = []
        """The keys below `ACCESS_PREFIX` to which the backup adds a limit on rights or logins."""
        self.unused_prefixes: Final = UnusedPrefixes(
            one for one in keeping.prefixes if one not in programs
        )
        self.restored_keys = 0
        """The number of keys that the restore takes from the backup, including those that the
        cluster already has with the same value.
        """

        self._revision_minimum = _revision_minimum(saved, self._source)
        self._is_outdated = (
            now.revision < self._revision_minimum or now.latest_token < saved.latest_token
        )
        """Whether the cluster needs the restore for a reason that the preview does not list, such
        as a revision or fencing token that is too low.
        """

        has_other_machine = saved.machine is not None and now.machine_digest != saved.machine_digest
        self.replaces_machine: Final = has_other_machine and not keys_only
        omitted_machine = saved.machine if has_other_machine and keys_only else None
        self._omissions = omissions.Omissions(edited_out, omitted_machine)

        leases = _Leases(present, backup, elapsed_ms)
        self.skipped: Final = SkippedKeys(keeping, programs, leases, self._omissions, why_ended)

        # An empty cluster has no values to compare. `memory_bytes` may then include those that are
        # left out, but it never exceeds that of the backup.
        backup_pass = _Pass(backup, needs_values=bool(now.keys or now.leases))
        for old, new in _aligned(_Pass(present).sections(), backup_pass.sections()):
            if old.keys or keeping.prefixes or not new.is_plain(saved):
                self._compare_sections(old, new)
            else:
                self.added.add_all(new.keys)
                self.restored_keys += len(new.keys)
        lease_count = self._compare_leases(backup_pass.lease_names(elapsed_ms), leases, keeping)

        lease_growth_bytes = KEY_MEMORY_BYTES * (lease_count - saved.leases)
        self.memory_bytes: Final = (
            saved.memory_bytes + lease_growth_bytes + self.skipped.growth_bytes
        )
        """The size that the data counts towards the data limit after the restore."""
        self.keeps_difference: Final = bool(
            edited_out or self._omissions.machine or self.skipped.has_difference
        )
        """Whether the cluster's data will still differ from the backup file after the restore,
        because something is kept or left out. Differences in raftudp's own locks do not count.
        """

    @property
    def left_out(self) -> list[omissions.Omission]:
        """The data of the backup that the restore leaves out, with one `Omission` per reason."""
        return self._omissions.found()

    @property
    def has_changes(self) -> bool:
        """Whether the restore would add, change or delete a key or an access token, or replace the
        state of the user's state machine.
        """
        changes_keys = self.added.keys or self.changed.keys or self.deleted.keys
        return bool(changes_keys or self.tokens or self.replaces_machine)

    @property
    def loses_data(self) -> bool:
        """Whether the restore would overwrite or delete keys, access tokens, or the state of the
        user's state machine.
        """
        loses_machine = self.replaces_machine and self.present_facts.machine
        loses_tokens = self.tokens.changed or self.tokens.deleted
        return bool(self.changed.keys or self.deleted.keys or loses_tokens or loses_machine)

    @property
    def needs_confirmation(self) -> bool:
        """Whether the administrator must confirm the restore."""
        # In the backup's own cluster, a missing key was deleted on purpose.
        return self.has_changes if self._source is Source.SAME_CLUSTER else self.loses_data

    def is_restored(self) -> bool:
        """Whether the cluster is already in the state that the restore would produce."""
        return not (self.has_changes or self._is_outdated)

    def _compare_sections(self, old: _Section, new: _Section) -> None:
        """Compare a section of the cluster, `old`, with the backup's section for the same range."""
        present = _side_of(old, self._source, self.present_facts)
        saved = _side_of(new, self._source, self.backup_facts)
        tokens = {*token_keys(old.keys), *token_keys(new.keys)}
        for key in token_keys(old.keys):
            record = old.records[bisect_left(old.keys, key)]
            self.present_tokens[key] = key_value_of(key, record).value

        self._compare_access(present.access, saved.access)
        self._count_process_records(old, new)
        self.unused_prefixes.see(old.keys)
        self.unused_prefixes.see(new.keys)

        self.skipped.remove_from(present, saved, tokens)
        self.restored_keys += len(saved.records)

        added = list(filterfalse(present.records.__contains__, saved.records))
        changed = self._compare_common_keys(present, saved)
        deleted = list(filterfalse(saved.records.__contains__, present.records))

        for keys, count, of_tokens in (
            (added, self.added, self.tokens.added),
            (changed, self.changed, self.tokens.changed),
            (deleted, self.deleted, self.tokens.deleted),
        ):
            other_keys = list(filterfalse(tokens.__contains__, keys)) if tokens else keys
            count.add_all(other_keys)
            of_tokens.extend(token_keys(keys))
        self.expiring.count(present, saved, written=added + changed)

    def _compare_access(self, present: dict[bytes, bytes], saved: dict[bytes, bytes]) -> None:
        for key, value in saved.items():
            old_value = present.get(key)
            if old_value is None or merged_access(key, old_value, value) != old_value:
                self._is_outdated = True
                self.new_access_keys.append(key)

    def _count_process_records(self, old: _Section, new: _Section) -> None:
        """Count as omitted the records of running processes, such as locks, that only the backup
        has.
        """
        saved = {key for key in new.keys_with_ttl if key.startswith(RESERVED_PREFIX)}
        if saved:
            lost = saved.intersection(new.keys).difference(old.keys, [RESTORE_LOCK])
            self._omissions.add_all(omissions.PROCESS_RECORD, sorted(lost))

    def _compare_common_keys(self, present: _Side, saved: _Side) -> list[bytes]:
        """Compare the keys that both sides have, and return those that the restore changes."""
        old_records = present.records
        new_records = saved.records
        with_ttl_on_one_side = present.keys_with_ttl ^ saved.keys_with_ttl
        needs_new_revisions = self._source is Source.OTHER_CLUSTER

        changed = []
        for key in filter(new_records.__contains__, old_records):
            if key in with_ttl_on_one_side:
                changed.append(key)
            elif needs_new_revisions or old_records[key] != new_records[key]:
                before = key_value_of(key, old_records[key])
                after = key_value_of(key, new_records[key])
                if (before.value, before.lease) != (after.value, after.lease):
                    changed.append(key)
                else:
                    self._compare_numbers(before, after)
        return changed

    def _compare_numbers(self, old: KeyValue, new: KeyValue) -> None:
        """Compare the revisions and versions of a key whose value and lease are the same."""
        if self._source is Source.ETCD:
            self._is_outdated |= old != new
        elif self._source is Source.OTHER_CLUSTER:
            self._is_outdated |= (
                old.mod_revision < self._revision_minimum
                or old.create_revision != new.create_revision
                or old.version != new.version
            )

    def _compare_leases(self, saved: Iterator[bytes], leases: _Leases, keeping: Keeping) -> int:
        """Compare the backup's leases, named in `saved`, with the living ones. Returns the number
        of leases after the restore.
        """
        count = self.present_facts.leases if keeping.has_living_leases else 0
        if keeping.leases is LeaseRule.NONE:
            return count

        for name in saved:
            is_living = name in leases.living
            if not is_living:
                self._is_outdated = True
            is_counted = is_living and keeping.has_living_leases
            if not is_counted:
                count += 1
        return count


def _revision_minimum(backup: BackupFacts, source: Source) -> int:
    """The lowest revision that the cluster can have after a restore of this backup."""
    if source is Source.SAME_CLUSTER:
        return 0
    lead = ETCD_LEAD if source is Source.ETCD else STEP
    return backup.revision + lead


class ExpiringKeys:
    """Counts the keys with an expiry that a restore changes. Such keys may be locks."""

    def __init__(self) -> None:
        self.with_lease: Final = ChangeCount("bring back", "with a lease")
        self.with_ttl: Final = ChangeCount("bring back", "with a time to live")
        self.taken_from_lease: Final = ChangeCount("take", "from a living lease")

    def count(self, present: _Side, saved: _Side, *, written: list[bytes]) -> None:
        """Count the keys of one pair of sections. The restore adds or changes the `written`."""
        self.with_lease.add_all(sorted(saved.lease_ids.keys() & written))
        self.with_ttl.add_all(sorted(saved.keys_with_ttl.intersection(written)))

        taken = [
            key
            for key, lease in present.lease_ids.items()
            if key in present.records and lease != saved.lease_ids.get(key)
        ]
        self.taken_from_lease.add_all(taken)


class SkippedKeys:
    """Finds the keys that a restore does not write, and counts them by reason.

    A key is skipped if the cluster keeps its present state, or if its lease in the backup does not
    come back. It counts as *left out* if something of the backup is lost thereby, else as *kept*.
    """

    def __init__(
        self,
        keeping: Keeping,
        programs: Mapping[bytes, str],
        leases: _Leases,
        left_out: omissions.Omissions,
        why_ended: str,
    ) -> None:
        self._keeping = keeping
        self._token_prefixes = token_prefixes(keeping.prefixes)
        self._programs = programs
        self._leases = leases
        self._left_out = left_out
        self._program_reasons = {name: omissions.known_program(name) for name in programs.values()}
        self._ended_lease_reason = omissions.ended_lease(why_ended)

        self._kept_by_lease = ChangeCount("keep", "held by a living lease")
        self._kept_by_prefix = ChangeCount("keep", "because of --keep")
        self._kept_by_program = {
            name: ChangeCount("keep", f"of {name}") for name in programs.values()
        }
        self.kept_tokens: Final[dict[bytes, bytes]] = {}
        """The cluster's current records of the access tokens that --keep preserves, by key."""
        self.growth_bytes = 0
        """How much more memory the skipped keys need after the restore than in the backup."""
        self.has_difference = False
        """Whether a skipped key differs from the backup after the restore."""

    @property
    def kept_counts(self) -> list[ChangeCount]:
        """The counts of the kept keys, one for each reason."""
        return [self._kept_by_lease, self._kept_by_prefix, *self._kept_by_program.values()]

    def remove_from(self, present: _Side, saved: _Side, tokens: set[bytes]) -> None:
        """Remove the skipped keys from the backup's records, and those that stay as they are from
        the cluster's records too. `tokens` has the keys of the access tokens of both sides.
        """
        kept_tokens = {key for key in tokens if key.startswith(self._token_prefixes)}
        staying = self._staying_keys(present, saved, kept_tokens)
        not_returning = {
            key
            for key, lease in saved.lease_ids.items()
            if self._leases.has_run_out(lease) or not self._returns(key, lease, self._keeping)
        }

        for key in sorted(staying | not_returning):
            staying_record = present.records.pop(key, None) if key in staying else None
            saved_record = saved.records.pop(key, None)
            self.growth_bytes += _memory_of(key, staying_record) - _memory_of(key, saved_record)
            if not self.has_difference:
                self.has_difference = _content(staying_record) != _content(saved_record)
            if staying_record is not None and key in kept_tokens:
                self.kept_tokens[key] = staying_record

            is_held = key in present.lease_ids
            saved_lease = saved.lease_ids.get(key)
            has_new_lease = is_held and saved_lease is None
            loses_nothing = saved_record is None or (
                _value(staying_record) == _value(saved_record) and not has_new_lease
            )
            if loses_nothing:
                self._count_kept(key, is_held=is_held)
            else:
                reason = self._why_left_out(
                    key, saved_lease, is_held=is_held, is_kept_token=key in kept_tokens
                )
                self._left_out.add_all(reason, [key])

    def _staying_keys(self, present: _Side, saved: _Side, kept_tokens: set[bytes]) -> set[bytes]:
        """The keys that stay as they are in the cluster, even if that means absent."""
        keeping = self._keeping
        staying = set(present.lease_ids) if keeping.has_living_leases else set()
        if keeping.prefixes:
            all_keys = chain(present.records, saved.records)
            staying.update(key for key in all_keys if has_kept_prefix(key, keeping))
        if kept_tokens:
            staying |= kept_tokens & (present.records.keys() | saved.records.keys())
        return staying

    def _count_kept(self, key: bytes, *, is_held: bool) -> None:
        if program := self._program_of(key):
            self._kept_by_program[program].add(key)
        elif is_held:
            self._kept_by_lease.add(key)
        else:
            self._kept_by_prefix.add(key)

    def _why_left_out(
        self, key: bytes, saved_lease: int | None, *, is_held: bool, is_kept_token: bool
    ) -> omissions.OmissionReason:
        """Return the reason for leaving out a key.

        `saved_lease` is the key's lease ID in the backup, if any. `is_held` says whether the key
        has a lease in the cluster.
        """
        if program := self._program_of(key):
            return self._program_reasons[program]
        if is_kept_token or has_kept_prefix(key, self._keeping):
            return omissions.KEPT_PREFIX

        if saved_lease is None:
            return omissions.NEW_LEASE
        if is_held or self._leases.is_living(saved_lease):
            return omissions.LIVING_LEASE
        # --leases live restores each key of an ended lease, except for a place in a lock's queue.
        if self._returns(key, saved_lease, _LIVE):
            return self._ended_lease_reason
        return omissions.LOCK_QUEUE

    def _returns(self, key: bytes, lease: int, keeping: Keeping) -> bool:
        return returns_with_lease(key, lease, keeping, is_alive=self._leases.is_living(lease))

    def _program_of(self, key: bytes) -> str | None:
        """The name of the known program below whose prefix the key is kept, if any."""
        for prefix, name in self._programs.items():
            if key.startswith(prefix):
                return name
        return None


def _memory_of(key: bytes, record: bytes | None) -> int:
    return 0 if record is None else KEY_MEMORY_BYTES + page_bytes([key], [record])


def _value(record: bytes | None) -> bytes | None:
    return None if record is None else key_value_of(b"", record).value


def _content(record: bytes | None) -> tuple[bytes, int] | None:
    return None if record is None else (key_value_of(b"", record).value, lease_of(record))


class _Leases:
    """Knows which of the backup's leases are living, and which have run out since the backup."""

    def __init__(self, present: CheckedBackup, backup: CheckedBackup, elapsed_ms: int) -> None:
        # The leases of a file follow its keys, so they need a pass of their own.
        may_share_leases = present.facts.leases and backup.facts.leases
        living = _Pass(present).lease_names() if may_share_leases else iter(())
        self.living: Final = _LeaseNames(living)

        self._with_time_left: _LeaseNames | None = None
        """The backup's leases that last longer than `elapsed_ms`. None if none can have run out."""
        if elapsed_ms and backup.facts.leases:
            self._with_time_left = _LeaseNames(_Pass(backup).lease_names(elapsed_ms))

    def is_living(self, lease: int) -> bool:
        return lease_name(lease) in self.living

    def has_run_out(self, lease: int) -> bool:
        return self._with_time_left is not None and lease_name(lease) not in self._with_time_left


class _LeaseNames:
    """A set of lease names that needs only 8 bytes for each lease."""

    def __init__(self, in_order: Iterator[bytes]) -> None:
        self._numbers = array("Q", map(int.from_bytes, in_order))

    def __contains__(self, name: bytes) -> bool:
        number = int.from_bytes(name)
        at = bisect_left(self._numbers, number)
        return number in self._numbers[at : at + 1]


class _Section(NamedTuple):
    """Consecutive keys of a backup in order, with their records."""

    keys: Sequence[bytes] = ()
    records: Sequence[bytes] = ()
    keys_with_ttl: frozenset[bytes] = frozenset()
    """The section's keys that have a time to live of their own. `split_after` gives the whole set
    to both halves, so it may also contain keys outside this section.
    """

    def split_after(self, last: bytes) -> tuple[_Section, _Section]:
        keys, records, keys_with_ttl = self
        at = bisect_right(keys, last)
        first = _Section(keys[:at], records[:at], keys_with_ttl)
        rest = _Section(keys[at:], records[at:], keys_with_ttl)
        return first, rest

    def is_plain(self, facts: BackupFacts) -> bool:
        """Whether no key of this section expires or is below `RESERVED_PREFIX`. `facts` are those
        of its backup.
        """
        if self.keys_with_ttl or self._reserved_keys():
            return False
        return not (facts.leases and leased_keys(self.keys, self.records))

    def _reserved_keys(self) -> Sequence[bytes]:
        start = bisect_left(self.keys, RESERVED_PREFIX)
        end = bisect_left(self.keys, prefix_end(RESERVED_PREFIX))
        return self.keys[start:end]

    def data_and_access(self, source: Source) -> tuple[dict[bytes, bytes], dict[bytes, bytes]]:
        """Split the section into two dictionaries, both by key.

        The first has the records that a restore replaces. The second has the values of the keys
        below `ACCESS_PREFIX`, which record the names that have belonged to a user or token, and
        invalidated logins.
        """
        data = dict(zip(self.keys, self.records, strict=True))

        access = {}
        for key in self._reserved_keys():
            if key.startswith(ACCESS_PREFIX):
                access[key] = key_value_of(key, data.pop(key)).value
            elif is_kept(key, source, has_ttl=key in self.keys_with_ttl):
                del data[key]
        return data, access


class _Side(NamedTuple):
    """A section of either the cluster or the backup, prepared for the comparison."""

    records: dict[bytes, bytes]
    """The records that a restore replaces, by key. `SkippedKeys` removes some of them."""
    access: dict[bytes, bytes]
    """The values of the keys below `ACCESS_PREFIX`, which a restore merges."""
    lease_ids: dict[bytes, int]
    """The lease ID of each key that has a lease."""
    keys_with_ttl: frozenset[bytes]


def _side_of(section: _Section, source: Source, facts: BackupFacts) -> _Side:
    records, access = section.data_and_access(source)
    lease_ids = dict(leased_keys(section.keys, section.records)) if facts.leases else {}
    return _Side(records, access, lease_ids, section.keys_with_ttl)


class _Pass:
    """Reads a backup once: first its keys, and then its leases."""

    def __init__(self, backup: CheckedBackup, *, needs_values: bool = True) -> None:
        self._slices = backup.slices() if needs_values else backup.outline()
        self._keys_with_ttl = backup.keys_with_ttl()

    def sections(self) -> Iterator[_Section]:
        next_with_ttl = next(self._keys_with_ttl, None)
        for taken in self._slices:
            if isinstance(taken, LeasesSlice):
                self._slices = chain([taken], self._slices)
                return

            if isinstance(taken, RecordsSlice) and taken.keys:
                with_ttl = []
                while next_with_ttl is not None and next_with_ttl <= taken.keys[-1]:
                    with_ttl.append(next_with_ttl)
                    next_with_ttl = next(self._keys_with_ttl, None)
                yield _Section(*taken, frozenset(with_ttl))

    def lease_names(self, elapsed_ms: int = 0) -> Iterator[bytes]:
        for taken in without_ended_leases(self._slices, elapsed_ms):
            if isinstance(taken, LeasesSlice):
                yield from taken.names


def _aligned(
    present: Iterator[_Section], wanted: Iterator[_Section]
) -> Iterator[tuple[_Section, _Section]]:
    """Yield pairs of sections, one from `present` and one from `wanted`, that cover the same range
    of keys. Either section may be empty.
    """
    old = new = _Section()
    while True:
        old = old if old.keys else next(present, _Section())
        new = new if new.keys else next(wanted, _Section())
        if not old.keys and not new.keys:
            return

        last = min([*old.keys[-1:], *new.keys[-1:]])
        first_old, old = old.split_after(last)
        first_new, new = new.split_after(last)
        yield first_old, first_new
