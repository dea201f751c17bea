"""A model of what etcd's clients see. It shares no code with the store, and keeps every state."""

import operator
from bisect import bisect_right
from collections.abc import Callable, Iterator, Sequence
from typing import Any, Final, NamedTuple

from raftudp.core.store.keys import commands
from raftudp.core.store.keys.records import KeyValue
from raftudp.simulation.models.restore_model import Switched

type ModelKeys = dict[bytes, KeyValue]
type ModelItems = tuple[KeyValue, ...]

_FIELDS: Final = ("key", "version", "create_revision", "mod_revision", "value", "lease")
_RELATIONS: Final[tuple[Any, ...]] = (operator.eq, operator.gt, operator.lt, operator.ne)


class KeysAt(NamedTuple):
    """The keys and the revision of the store, from the log index `since` until the next recorded
    state.
    """

    since: int
    revision: int
    keys: ModelKeys


class Execution(NamedTuple):
    """The expected result of a transaction: whether its conditions held, and the keys that it
    read.
    """

    succeeded: tuple[bool, ...]
    read: tuple[ModelItems, ...]


def select(keys: ModelKeys, key: bytes, end: bytes) -> ModelItems:
    """The items of `keys` in the etcd-style range from `key` to `end`, sorted by key. Internal
    keys, below `raftudp/`, are left out.
    """
    if not end:
        in_range = [each for each in keys if each == key]
    elif end == b"\0":
        in_range = [each for each in keys if key <= each]
    else:
        in_range = [each for each in keys if key <= each < end]

    visible = sorted(each for each in in_range if not each.startswith(b"raftudp/"))
    return tuple(keys[each] for each in visible)


class KeyspaceModel:
    """A model of the store as etcd's API shows it. It executes the commands of that API, and
    records the changes of keys that `witness.Model` makes.
    """

    def __init__(
        self,
        change: Callable[[bytes, int, bytes | None], None],
        begin_time: Callable[[bytes, int], None],
    ) -> None:
        """Create an empty model. `change(key, index, value)` must change a key in `witness.Model`,
        which then calls `note_change`. `begin_time(key, index)` must begin the key's own time to
        live there.
        """
        self._change = change
        self._begin_time = begin_time
        self.keys: ModelKeys = {}
        self.moments = [KeysAt(0, 0, {})]
        self.events: list[tuple[int, bytes, KeyValue | None, KeyValue | None]] = []
        """All changes of keys, as tuples of revision, key, new item and previous item. An item is
        None if the key is absent.
        """
        self.executions: dict[int, Execution | None] = {}
        """The result of each transaction, by log index. None if the transaction ended with an
        error, such as an unknown lease, and for a `RevokeLease` that was not permitted.
        """
        self.sums: dict[int, int] = {}
        """The new value of the counter after each successful increment, by log index."""
        self.indexes: dict[str, int] = {}
        """The log index at which each keyspace command of a client was executed, by the ID of its
        request.
        """
        self.expiries: dict[int, list[int]] = {}
        """The log indexes at which each lease has expired, by lease ID. There can be several,
        because a restore may bring a lease back.
        """
        self.switches: list[Switched] = []
        self.replaced_leases: set[int] = set()
        """The IDs of the leases that a restore has ended."""
        self.offsets = [(0, 0)]
        """Pairs of log index and offset. From that index on, the revision of a change is its log
        index plus the offset.
        """

        self._is_enabled = False
        self.offset = 0
        self.epoch = 1
        self.leases: dict[int, int] = {}
        """The log index at which each existing lease was last granted, renewed or restored, by
        lease ID.
        """
        self._lease = 0
        """The lease ID that `note_change` attaches to the key that is being written. 0 means no
        lease.
        """
        self._keeps_version = False
        self._written_at: dict[bytes, int] = {}

    def enable(self, index: int) -> None:
        """Start counting the versions of keys. `index` is the log index at which the feature level
        begins to support them.
        """
        if not self._is_enabled:
            self._is_enabled = True
            self.note_moment(index)

    def note_change(self, key: bytes, index: int, value: bytes | None) -> None:
        """Record that the command at log index `index` has set `key` to `value`, or has deleted the
        key if `value` is None.
        """
        revision = index + self.offset
        before = self.keys.pop(key, None)

        if value is not None:
            if self._is_enabled and before:
                created = before.create_revision
                version = before.version
            else:
                created = revision
                version = 0
            if not self._keeps_version:
                version += 1
            self.keys[key] = KeyValue(
                key=key,
                value=value,
                create_revision=created,
                mod_revision=revision,
                version=version,
                lease=self._lease,
            )
            self._written_at[key] = index

        self.events.append((revision, key, self.keys.get(key), before))
        self.note_moment(index)

    def note_moment(self, index: int) -> None:
        """Save a copy of the current keys as the store's state at log index `index`. The revision
        of that index becomes the store's current revision.
        """
        if self.moments[-1].since == index:
            self.moments.pop()
        self.moments.append(KeysAt(index, index + self.offset, dict(self.keys)))

    def between(self, first_index: int, last_index: int) -> Sequence[KeysAt]:
        """Return all states that the store had from `first_index` to `last_index`, inclusive."""
        first = bisect_right(self.moments, first_index, key=lambda moment: moment.since)
        last = bisect_right(self.moments, last_index, key=lambda moment: moment.since)
        return self.moments[first - 1 : last]

    def at_revision(self, revision: int) -> KeysAt:
        """The state at a revision."""
        first_later = bisect_right(self.moments, revision, key=lambda one: one.revision)
        return self.moments[first_later - 1]

    def execute(self, index: int, operation: commands.KeyspaceOperation) -> None:
        """Apply the command at log index `index` to the model. The caller filters out duplicates of
        earlier commands.
        """
        match operation:
            case commands.Txn() | commands.RevokeLease() if not self._is_permitted(operation):
                self.executions[index] = None
            case commands.PlainPut(key, value):
                self._change(key, index, value)
            case commands.Txn():
                self.executions[index] = self.transact(operation, self.keys, index)
            case commands.DeletePrefix(prefix):
                self._delete([key for key in self.keys if key.startswith(prefix)], index)
            case commands.Increment():
                self._increment(operation, index)
            case commands.GrantLease(lease):
                self.leases.setdefault(lease, index)
            case commands.KeepLease(lease) | commands.LogRenewal(lease) if lease in self.leases:
                self.leases[lease] = index
            case commands.RevokeLease(lease):
                self._end_lease(lease, index)
            case commands.ExpireLease(lease, at) if self.leases.get(lease) == at:
                self.expiries.setdefault(lease, []).append(index)
                self._end_lease(lease, index)
            case commands.AdvanceEpoch(minimum, epoch, confirmed) if epoch > self.epoch:
                self._advance(index, minimum, epoch - self.epoch)
                self.epoch = epoch
                if confirmed is not None:
                    self._write_again(confirmed, index)
            case commands.AdvanceRevision(minimum):
                self._advance(index, minimum, 1)
            case commands.RestoreKey():
                self._restore(operation, index)
            case commands.FinishRestore():
                self.note_moment(index)
            case (
                commands.KeepLease()
                | commands.LogRenewal()
                | commands.ExpireLease()
                | commands.AdvanceEpoch()
                | commands.Compact()
                | commands.Tick()
            ):
                pass  # the first four come too late; the model has all revisions and no clock
            case _:
                raise AssertionError(f"keyspace_model.py has no case for {operation}")

    def switch(self, switched: Switched) -> dict[bytes, KeyValue | None]:
        """Replace the keys and leases by those of a restore. Returns the changed keys."""
        index = switched.index
        if (minimum := switched.revision_minimum(index + self.offset)) is not None:
            self._advance(index, minimum, 1)

        changes = switched.changes(index + self.offset)
        for key, item in changes.items():
            before = self.keys.pop(key, None)
            self.events.append((index + self.offset, key, item, before))
            if item is not None:
                self.keys[key] = item
                self._written_at[key] = index

        for lease in sorted(switched.living - switched.staying_leases):
            del self.leases[lease]
        self.leases.update(dict.fromkeys(sorted(switched.returning_leases), index))
        self.replaced_leases |= switched.living - self.leases.keys()

        self.switches.append(switched)
        self.note_moment(index)
        return changes

    def has_expired(self, lease: int, renewed_at: int, up_to: int) -> bool:
        """Whether the lease has expired at or before the log index `up_to`. An expiry does not
        count if a restore brought the lease back afterwards, at or before the log index
        `renewed_at`.
        """
        restored = [one.index for one in self.switches if lease in one.returning_leases]
        since = max((index for index in restored if index <= renewed_at), default=0)
        return any(since < index <= up_to for index in self.expiries.get(lease, ()))

    def was_replaced(self, lease: int, first: int, last: int) -> bool:
        """Whether a restore ended `lease` at or before the log index `first`, and no restore
        brought the lease back up to the log index `last`.
        """
        is_ended = False
        for one in self.switches:
            if one.index <= last and lease in one.returning_leases:
                is_ended = False
            elif one.index <= first and lease in one.living - one.staying_leases:
                is_ended = True
        return is_ended

    def _is_permitted(self, operation: commands.Txn | commands.RevokeLease) -> bool:
        within = operation.within
        leases = set(_leases_of(operation)) - {0}
        keys = [key for key, item in self.keys.items() if item.lease in leases]
        return within is None or all(key.startswith(within) for key in keys)

    def _increment(self, operation: commands.Increment, index: int) -> None:
        key, by, lease, ttl_ms = operation
        before = self.keys.get(key)
        digits = before.value.removeprefix(b"-") if before else b"0"
        is_number = digits.isdigit() and len(digits) <= 18
        if not is_number or key.startswith(b"raftudp/"):
            return

        old_number = int(before.value) if before else 0
        number = old_number + by
        is_too_long = abs(number) >= 10**18
        grants = not before and lease and ttl_ms
        if is_too_long or (grants and lease in self.leases):
            return

        if grants:
            self.leases[lease] = index
        if before:
            self._lease = before.lease
        else:
            self._lease = lease if grants else 0
        self._change(key, index, str(number).encode())
        self._lease = 0
        self.sums[index] = number

    def _restore(self, operation: commands.RestoreKey, index: int) -> None:
        key, expected, value, created, version, lease, _, kept = operation
        before = self.keys.get(key)
        now = index + self.offset

        if (before and before.value) != expected:
            return
        if lease and lease not in self.leases:
            if before:
                self._delete([key], index)
            return

        modified = min(kept or now, now)
        self._change(key, index, value)
        self.keys[key] = KeyValue(
            key=key,
            value=value,
            create_revision=min(created, modified),
            mod_revision=modified,
            version=version,
            lease=lease,
        )

        self.events[-1] = (now, key, self.keys[key], before)
        self.note_moment(index)

    def _advance(self, index: int, minimum: int, steps: int) -> None:
        self.offset = max(self.offset + steps * 2**20, minimum - index)
        self.offsets.append((index, self.offset))
        self.note_moment(index)

    def _write_again(self, confirmed: int, index: int) -> None:
        """Give the revision of `index` to all keys that were written after the log index
        `confirmed`. Their values, leases and versions stay.
        """
        for key in self._written_after(confirmed):
            item = self.keys[key]
            self._lease = item.lease
            self._keeps_version = True
            self._change(key, index, item.value)
        self._lease = 0
        self._keeps_version = False

    def _written_after(self, index: int) -> list[bytes]:
        """The keys whose latest write came after this log index."""
        return sorted(key for key in self.keys if self._written_at[key] > index)

    def _end_lease(self, lease: int, index: int) -> None:
        if self.leases.pop(lease, None) is not None:
            self._delete([key for key, item in self.keys.items() if item.lease == lease], index)

    def _delete(self, keys: list[bytes], index: int) -> None:
        for key in sorted(keys):
            self._change(key, index, None)

    def transact(self, branches: commands.Txn, keys: ModelKeys, index: int) -> Execution | None:
        """Execute a transaction on `keys`. A transaction that writes must be given the model's
        current keys; a read-only transaction may be given an earlier state.
        """
        succeeded: list[bool] = []
        steps = list(_steps(branches, keys, succeeded))

        for step in steps:
            if not isinstance(step, commands.PutKey):
                continue
            if step.lease and step.lease not in self.leases:
                return None
            needs_old_item = step.keeps_value or step.keeps_lease
            if needs_old_item and step.key not in keys:
                return None

        read = []
        for step in steps:
            if isinstance(step, commands.GetRange):
                items = select(keys, step.key, step.end)
                read.append(items[: step.limit])
            elif isinstance(step, commands.DeleteRange):
                items = select(keys, *step)
                self._delete([item.key for item in items], index)
            elif isinstance(step, commands.PutKey):
                self._lease = keys[step.key].lease if step.keeps_lease else step.lease
                value = keys[step.key].value if step.keeps_value else step.value
                self._change(step.key, index, value)
                self._lease = 0
                if branches.ttl_ms and not (step.lease or step.keeps_lease):
                    self._begin_time(step.key, index)

        return Execution(tuple(succeeded), tuple(read))


def _leases_of(part: object) -> Iterator[int]:
    if isinstance(part, commands.Txn):
        for step in (*part.success, *part.failure):
            yield from _leases_of(step)
    elif isinstance(part, commands.PutKey | commands.RevokeLease):
        yield part.lease


def _steps(
    branches: commands.Txn, keys: ModelKeys, succeeded: list[bool]
) -> Iterator[commands.Step]:
    holds = all(_holds(compare, keys) for compare in branches.compares)
    succeeded.append(holds)

    branch = branches.success if holds else branches.failure
    for step in branch:
        if isinstance(step, commands.Txn):
            yield from _steps(step, keys, succeeded)
        else:
            yield step


def _holds(compare: commands.Compare, keys: ModelKeys) -> bool:
    name = _FIELDS[compare.target]
    relates = _RELATIONS[compare.relation]
    fields = [getattr(item, name) for item in select(keys, compare.key, compare.end)]
    if not fields and compare.target == commands.Target.VALUE:
        return False
    return all(relates(field, compare.operand) for field in fields or [0])
