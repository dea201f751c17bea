"""Compares the present data of a cluster with a backup.

Both are sorted by key, so they are compared in sections of at most one slice, with little memory.
"""

from __future__ import annotations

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
from raftudp.core.store.keys.slices import RecordsSlice
from raftudp.core.store.keys.visibility import RESTORE_LOCK
from raftudp.core.store.restores.commands import NOTHING_KEPT, Keeping, LeaseRule, Source
from raftudp.core.store.restores.kept_keys import (
    has_kept_prefix,
    is_kept,
    merged_access,
    returns_with_lease,
)
from raftudp.core.store.slices import LeasesSlice
from raftudp.limits import ACCESS_PREFIX, KEY_MEMORY_BYTES, RESERVED_PREFIX
from raftudp.operations.administration import omissions
from raftudp.operations.administration.backup_file import BackupFacts, CheckedBackup
from raftudp.operations.administration.change_counts import ChangeCount
from raftudp.operations.administration.restore_blocks import without_ended_leases
from raftudp.operations.administration.restored_tokens import (
    TokenChanges,
    names_in,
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


class _Section(NamedTuple):
    """Consecutive keys of a backup in order, with their records."""

    keys: Sequence[bytes] = ()
    records: Sequence[bytes] = ()
    leased: frozenset[bytes] = frozenset()
    """The section's keys that have a time to live of their own. `split_after` gives the whole set
    to both halves, so it may also contain keys outside this section.
    """

    def split_after(self, last: bytes) -> tuple[_Section, _Section]:
        keys, records, leased = self
        at = bisect_right(keys, last)
        return _Section(keys[:at], records[:at], leased), _Section(keys[at:], records[at:], leased)

    def data_and_access(self, source: Source) -> tuple[dict[bytes, bytes], dict[bytes, bytes]]:
        """Split the section into two dictionaries, both by key.

        The first has the records that a restore replaces. The second has the values of the keys
        below `ACCESS_PREFIX`, which record the names that have belonged to a user or token, and
        invalidated logins.
        """
        keys = self.keys
        data = dict(zip(keys, self.records, strict=True))
        access = {}
        start = bisect_left(keys, RESERVED_PREFIX)
        for key in keys[start : bisect_left(keys, prefix_end(RESERVED_PREFIX))]:
            if key.startswith(ACCESS_PREFIX):
                access[key] = key_value_of(key, data.pop(key)).value
            elif is_kept(key, source, has_ttl=key in self.leased):
                del data[key]
        return data, access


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
        self._present = present
        self._backup = backup
        self._keeping = keeping
        now = present.facts
        facts = backup.facts
        self._source = source_of(facts, now.cluster.cluster_id)
        lead = ETCD_LEAD if self._source is Source.ETCD else STEP
        self._revision_minimum = 0 if self._source is Source.SAME_CLUSTER else facts.revision + lead
        self.added: Final = ChangeCount("add")
        self.changed: Final = ChangeCount("change")
        """Counts the keys whose value or lease differs between the cluster and the backup, or that
        have a time to live in only one of the two.
        """
        self.deleted: Final = ChangeCount("delete")
        self._held = ChangeCount("keep", "held by a living lease")
        self._by_prefix = ChangeCount("keep", "because of --keep")
        self._programs = programs
        self._of_programs = {name: ChangeCount("keep", f"of {name}") for name in programs.values()}
        self._program_reasons = {name: omissions.known_program(name) for name in programs.values()}
        self._ended_lease = omissions.ended_lease(why_ended)
        self._omissions = omissions.Omissions(edited_out)
        self.tokens: Final = TokenChanges()
        self.kept_tokens: Final[dict[bytes, bytes]] = {}
        """The cluster's current records of the access tokens that --keep preserves, by key."""
        self._token_prefixes = token_prefixes(keeping.prefixes)
        self._new_endings: list[bytes] = []
        self._with_lease = ChangeCount("bring back", "with a lease")
        self._with_ttl = ChangeCount("bring back", "with a time to live")
        self._taken = ChangeCount("take", "from a living lease")
        self._unused = UnusedPrefixes(one for one in keeping.prefixes if one not in programs)
        self.restored_keys = 0
        """The number of keys that the restore takes from the backup, including those that the
        cluster already has with the same value.
        """
        staying_leases = now.leases * keeping.has_living_leases
        self.memory_bytes = facts.memory_bytes + KEY_MEMORY_BYTES * (staying_leases - facts.leases)
        """The size that the data counts towards the data limit after the restore."""
        self.keeps_difference = bool(edited_out)
        """Whether the cluster's data will still differ from the backup file after the restore,
        because something is kept or left out. Differences in raftudp's own locks do not count.
        """
        has_other_machine = bool(facts.machine) and now.machine_digest != facts.machine_digest
        self.replaces_machine: Final = has_other_machine and not keys_only
        if has_other_machine and keys_only:
            self._omissions.machine = facts.machine
            self.keeps_difference = True
        self._is_outdated = (
            now.revision < self._revision_minimum or now.latest_token < facts.latest_token
        )
        """Whether the cluster needs the restore for a reason that the preview does not list, such
        as a revision or fencing token that is too low.
        """
        self._read_leases(elapsed_ms)
        self._compare_all(elapsed_ms)

    def _read_leases(self, elapsed_ms: int) -> None:
        present = self._present
        backup = self._backup
        now = present.facts
        facts = backup.facts
        # The leases of a file follow its keys, so they need a pass of their own.
        may_share_leases = now.leases and facts.leases
        self._living = _LeaseNames(_Pass(present).lease_names() if may_share_leases else iter(()))
        may_run_out = elapsed_ms and facts.leases
        self._lasting = _LeaseNames(_Pass(backup).lease_names(elapsed_ms)) if may_run_out else None

    def _compare_all(self, elapsed_ms: int) -> None:
        present = self._present
        backup = self._backup
        keeping = self._keeping
        # An empty cluster has no values to compare. `memory_bytes` may then include those that are
        # left out, but it never exceeds that of the backup.
        theirs = _Pass(backup, needs_values=bool(present.facts.keys or present.facts.leases))
        for old, new in _aligned(_Pass(present).sections(), theirs.sections()):
            self._compare(old, new)
        for name in () if keeping.leases is LeaseRule.NONE else theirs.lease_names(elapsed_ms):
            is_alive = name in self._living
            self._is_outdated |= not is_alive
            if not (is_alive and keeping.has_living_leases):
                self.memory_bytes += KEY_MEMORY_BYTES

    @property
    def left_out(self) -> list[omissions.Omission]:
        """The data of the backup that the restore leaves out, with one `Omission` per reason."""
        return self._omissions.found()

    @property
    def lines(self) -> list[str]:
        """The preview: one line for each kind of change."""
        lines = [f"- {kind}" for kind in (self.added, self.changed, self.deleted) if kind.keys]
        lines += self.tokens.lines(is_in_use=bool(self._present.facts.keys))
        if self.replaces_machine:
            lines.append(f"- replace the state of the state machine {self._backup.facts.machine}")
        return lines

    def lines_on_holders(self, age: str) -> list[str]:
        """Return the preview's lines about keys that are kept, left out, or restored with an
        expiry.

        Warnings follow these lines. `age` is the backup's age as text, or empty if it is not known.
        """
        returning = [kind for kind in (self._with_lease, self._with_ttl) if kind.keys]
        kinds = self._held, self._by_prefix, *self._of_programs.values()
        lines = [f"- {kind}" for kind in kinds if kind.keys]
        if self._new_endings and self._present.facts.keys:
            names = names_in(self._new_endings, ACCESS_PREFIX)
            lines.append(f"- add the backup's limits on rights and logins: {names}")
        lines += [line for one in self.left_out for line in one.preview]
        lines += [f"- {kind}" for kind in returning]
        if returning:
            lines.append(
                f"What comes back is {f'{age} old' if age else 'as old as the file'}, and its"
                " timers start again. If it names a leader or an owner, add --keep PREFIX"
                f"{' or --leases none' if self._with_lease.keys else ''}."
            )
        if self._taken.keys:
            lines.append(f"- {self._taken}")
            lines.append("A lock can get a second holder. To prevent that, use --leases live.")
        return lines + self._unused.warnings()

    @property
    def loses_data(self) -> bool:
        """Whether the restore would overwrite or delete keys, access tokens, or the state of the
        user's state machine.
        """
        loses_machine = self.replaces_machine and self._present.facts.machine
        loses_tokens = self.tokens.changed or self.tokens.deleted
        return bool(self.changed.keys or self.deleted.keys or loses_tokens or loses_machine)

    @property
    def needs_confirmation(self) -> bool:
        """Whether the administrator must confirm the restore."""
        # In the backup's own cluster, a missing key was deleted on purpose.
        return bool(self.lines) if self._source is Source.SAME_CLUSTER else self.loses_data

    def is_restored(self) -> bool:
        """Whether the cluster is already in the state that the restore would produce."""
        return not (self.lines or self._is_outdated)

    def _compare(self, old: _Section, new: _Section) -> None:
        present, ended = old.data_and_access(self._source)
        wanted, saved_endings = new.data_and_access(self._source)
        for key, value in saved_endings.items():
            if key not in ended or merged_access(key, ended[key], value) != ended[key]:
                self._is_outdated = True
                self._new_endings.append(key)
        self._count_process_records(old, new)
        held = dict(leased_keys(old.keys, old.records) if self._present.facts.leases else ())
        leased = dict(leased_keys(new.keys, new.records) if self._backup.facts.leases else ())
        tokens = {*token_keys(old.keys), *token_keys(new.keys)}
        self._remove_kept(present, wanted, held, leased, tokens)
        self._unused.see(old.keys)
        self._unused.see(new.keys)
        self.restored_keys += len(wanted)
        other_expiry = old.leased ^ new.leased
        needs_new_revisions = self._source is Source.OTHER_CLUSTER
        added = list(filterfalse(present.__contains__, wanted))
        changed = []
        for key in filter(wanted.__contains__, present):
            if key in other_expiry:
                changed.append(key)
            elif needs_new_revisions or present[key] != wanted[key]:
                before = key_value_of(key, present[key])
                after = key_value_of(key, wanted[key])
                if (before.value, before.lease) != (after.value, after.lease):
                    changed.append(key)
                else:
                    self._compare_numbers(before, after)
        deleted = list(filterfalse(wanted.__contains__, present))
        for keys, count, of_tokens in (
            (added, self.added, self.tokens.added),
            (changed, self.changed, self.tokens.changed),
            (deleted, self.deleted, self.tokens.deleted),
        ):
            count.add_all(list(filterfalse(tokens.__contains__, keys)) if tokens else keys)
            of_tokens.extend(token_keys(keys))
        written = added + changed
        self._with_lease.add_all(sorted(leased.keys() & written))
        self._with_ttl.add_all(sorted(new.leased.intersection(written)))
        self._taken.add_all(
            [key for key in held if key in present and held[key] != leased.get(key)]
        )

    def _count_process_records(self, old: _Section, new: _Section) -> None:
        """Count as omitted the records of running processes, such as locks, that only the backup
        has.
        """
        saved = {key for key in new.leased if key.startswith(RESERVED_PREFIX)}
        if saved:
            lost = saved.intersection(new.keys).difference(old.keys, [RESTORE_LOCK])
            self._omissions.add_all(omissions.PROCESS_RECORD, sorted(lost))

    def _remove_kept(
        self,
        present: dict[bytes, bytes],
        wanted: dict[bytes, bytes],
        held: dict[bytes, int],
        leased: dict[bytes, int],
        tokens: set[bytes],
    ) -> None:
        """Remove the keys that the restore does not write from the comparison.

        Kept keys are removed from `present`, the cluster's records. Keys that are not restored are
        removed from `wanted`, the backup's records. `held` and `leased` map keys to their lease
        IDs, in the cluster and in the backup respectively.
        """
        keeping = self._keeping
        kept = set(held) if keeping.has_living_leases else set()
        if keeping.prefixes:
            kept.update(key for key in chain(present, wanted) if has_kept_prefix(key, keeping))
        kept_tokens = {key for key in tokens if key.startswith(self._token_prefixes)}
        kept |= kept_tokens & (present.keys() | wanted.keys()) if kept_tokens else set()
        ended = {
            key
            for key, lease in leased.items()
            if (self._lasting and lease_name(lease) not in self._lasting)
            or not self._returns(key, lease, keeping)
        }
        for key in sorted(kept | ended):
            stays = present.pop(key, None) if key in kept else None
            saved = wanted.pop(key, None)
            self.memory_bytes += _memory_of(key, stays) - _memory_of(key, saved)
            self.keeps_difference = self.keeps_difference or _content(stays) != _content(saved)
            if stays is not None and key in kept_tokens:
                self.kept_tokens[key] = stays
            program = self._program_of(key)
            is_chosen = key in kept_tokens or has_kept_prefix(key, keeping)
            gets_lease = key in held and key not in leased
            if saved is None or (_value(stays) == _value(saved) and not gets_lease):
                kind = self._held if key in held else self._by_prefix
                (self._of_programs[program] if program else kind).add(key)
            elif program or is_chosen:
                reason = self._program_reasons.get(program, omissions.KEPT_PREFIX)
                self._omissions.add_all(reason, [key])
            else:
                self._omissions.add_all(self._why_leased(key, leased.get(key), key in held), [key])

    def _why_leased(
        self, key: bytes, saved_lease: int | None, is_held: bool
    ) -> omissions.OmissionReason:
        """Return the reason for leaving out a key that has a lease in the backup or in the cluster.

        `saved_lease` is the key's lease ID in the backup, if any. `is_held` says whether the key
        has a lease in the cluster.
        """
        if saved_lease is None:
            return omissions.NEW_LEASE
        if is_held or lease_name(saved_lease) in self._living:
            return omissions.LIVING_LEASE
        return self._ended_lease if self._returns(key, saved_lease, _LIVE) else omissions.LOCK_QUEUE

    def _returns(self, key: bytes, lease: int, keeping: Keeping) -> bool:
        return returns_with_lease(key, lease, keeping, is_alive=lease_name(lease) in self._living)

    def _program_of(self, key: bytes) -> str:
        return next((name for prefix, name in self._programs.items() if key.startswith(prefix)), "")

    def _compare_numbers(self, old: KeyValue, new: KeyValue) -> None:
        if self._source is Source.ETCD:
            self._is_outdated |= old != new
        elif self._source is Source.OTHER_CLUSTER:
            self._is_outdated |= (
                old.mod_revision < self._revision_minimum
                or old.create_revision != new.create_revision
                or old.version != new.version
            )


def _memory_of(key: bytes, record: bytes | None) -> int:
    return 0 if record is None else KEY_MEMORY_BYTES + page_bytes([key], [record])


def _value(record: bytes | None) -> bytes | None:
    return None if record is None else key_value_of(b"", record).value


def _content(record: bytes | None) -> tuple[bytes, int] | None:
    return None if record is None else (key_value_of(b"", record).value, lease_of(record))


class _LeaseNames:
    """A set of lease names that needs only 8 bytes for each lease."""

    def __init__(self, in_order: Iterator[bytes]) -> None:
        self._numbers = array("Q", map(int.from_bytes, in_order))

    def __contains__(self, name: bytes) -> bool:
        at = bisect_left(self._numbers, number := int.from_bytes(name))
        return number in self._numbers[at : at + 1]


class _Pass:
    """Reads a backup once: first its keys, and then its leases."""

    def __init__(self, backup: CheckedBackup, *, needs_values: bool = True) -> None:
        self._slices = backup.slices() if needs_values else backup.outline()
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


def has_keys(present: CheckedBackup, source: Source) -> bool:
    """Whether a cluster has a key that a restore from this source replaces."""
    return any(section.data_and_access(source)[0] for section in _Pass(present).sections())
