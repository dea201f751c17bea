"""A model of restores, for `witness.Model`. It implements their rules independently of the
store.
"""

import json
from bisect import bisect_right
from collections.abc import Callable, Collection, Container
from dataclasses import dataclass
from operator import itemgetter
from typing import Final

from raftudp.core.store import commands
from raftudp.core.store.commands import Outcome
from raftudp.core.store.keys import commands as keyspace
from raftudp.core.store.keys.records import KeyValue
from raftudp.core.store.restores.commands import (
    BeginRestore,
    Keeping,
    LeaseRule,
    RestoreBlock,
    RestoreOperation,
    Source,
    SwitchRestore,
)
from raftudp.simulation.checks.violations import Violation
from raftudp.simulation.models.backup_contents import Contents, contents_of

RESERVED: Final = b"raftudp/"
LOGINS: Final = b"raftudp/system/access/logins/"
TOKENS: Final = b"raftudp/system/tokens/"
NO_DATA: Final = (b"raftudp/lock/", b"raftudp/system/access/", b"raftudp/system/etcd-servers/")
"""The prefixes of keys that a restore does not treat as user data: locks, records of revoked
access, and the records of processes that simulated clients write.
"""


@dataclass
class Switched:
    """A finished restore."""

    index: int
    begin: BeginRestore
    command: SwitchRestore
    contents: Contents
    earlier: dict[bytes, KeyValue]
    """The store's items, by key, just before it switched to the restored data."""
    earlier_timed: frozenset[bytes]
    """The keys in `earlier` that had a time to live of their own."""
    was_closed: bool
    revoked: frozenset[bytes]
    """The keys of the access tokens that were deleted while the restore was pending. The restore
    must not bring them back.
    """
    living: frozenset[int]
    """The IDs of the leases that existed just before the store switched to the restored data."""

    @property
    def rule(self) -> LeaseRule:
        """The restore's rule for leases, as chosen by `raftudp restore --leases` or its default."""
        return self.begin.keeping.leases

    def keeps(self, key: bytes) -> bool:
        """Whether `key` existed before the restore, and is kept instead of being replaced or
        deleted.
        """
        if key not in self.earlier:
            return False
        is_held = self.earlier[key].lease in self.living and self.rule is not LeaseRule.BACKUP
        keeps_reserved = self.begin.source is Source.ETCD or key in self.earlier_timed
        own_prefixes = RESERVED if keeps_reserved else NO_DATA
        is_own = key.startswith(own_prefixes)
        return is_held or is_own or self._is_left_alone(key)

    def ends_watch(self, prefix: bytes) -> bool:
        """Whether the restore may change a key with this prefix."""
        return not self._is_left_alone(prefix) or RESERVED.startswith(prefix)

    def _is_left_alone(self, key: bytes) -> bool:
        return key.startswith(self.begin.keeping.prefixes) and not key.startswith(RESERVED)

    @property
    def staying_leases(self) -> frozenset[int]:
        """The IDs of the existing leases that the restore leaves unchanged."""
        if self.rule is not LeaseRule.BACKUP:
            return self.living
        return self.living & {one.lease for one in self.earlier.values() if self.keeps(one.key)}

    @property
    def returning_leases(self) -> set[int]:
        """The leases that come back from the backup."""
        saved = () if self.rule is LeaseRule.NONE else self.contents.leases
        return set(saved) - self.staying_leases

    def _comes_back(self, saved: KeyValue) -> bool:
        if saved.key in self.revoked or self._is_left_alone(saved.key):
            return False
        if not saved.lease or self.rule is LeaseRule.BACKUP:
            return not saved.lease or saved.lease in self.contents.leases
        _, slash, last = saved.key.decode("latin-1").rpartition("/")
        is_in_queue = slash and last in (f"{saved.lease:x}", str(saved.lease))
        return saved.lease in self.returning_leases and not is_in_queue

    def revision_minimum(self, next_revision: int) -> int | None:
        """Return the lowest revision that the switch to the restored data may get, or None if the
        revisions need not advance.
        """
        return _revision_minimum(self.begin, next_revision, self.command.clock_revision)

    def changes(self, revision: int) -> dict[bytes, KeyValue | None]:
        """Return the new item of each key that the restore changes at `revision`. The item is None
        if the key is deleted.
        """
        changes: dict[bytes, KeyValue | None] = {
            key: None for key in self.earlier if not self.keeps(key)
        }

        for key, saved in self.contents.keys.items():
            if key.startswith(RESERVED) and key in self.contents.timed:
                continue  # its process belongs to the past
            if not self._comes_back(saved):
                continue

            if self.keeps(key):
                if key.startswith(LOGINS):
                    changes |= _with_sign_outs(self.earlier[key], saved, revision)
            elif self.begin.source is Source.ETCD:
                changes[key] = saved
            elif self.begin.source is Source.SAME_CLUSTER and self._is_unchanged(saved):
                del changes[key]
            else:
                changes[key] = saved._replace(mod_revision=revision)

        return changes

    def _is_unchanged(self, saved: KeyValue) -> bool:
        earlier = self.earlier.get(saved.key)
        if earlier is None or (earlier.value, earlier.lease) != (saved.value, saved.lease):
            return False
        return (saved.key in self.earlier_timed) == (saved.key in self.contents.timed)


def logins_value(signed_out: list[int]) -> bytes:
    """Encode the JSON value of a logins key that lists the sessions `signed_out` as ended."""
    sessions = sorted(set(signed_out))
    return json.dumps({"counters": [], "signed_out": sessions}).encode()


def _with_sign_outs(earlier: KeyValue, saved: KeyValue, revision: int) -> dict[bytes, KeyValue]:
    ours, theirs = (json.loads(one.value)["signed_out"] for one in (earlier, saved))
    value = logins_value(ours + theirs)
    merged = earlier._replace(value=value, mod_revision=revision, version=earlier.version + 1)
    return {} if value == earlier.value else {earlier.key: merged}


class RestoreModel:
    """Models the log commands that begin, upload, finish and cancel a restore, and decides which
    requests a pending restore refuses.
    """

    def __init__(
        self,
        keys: dict[bytes, KeyValue],
        timed: Container[bytes],
        leases: Collection[int],
        switch: Callable[[Switched], None],
    ) -> None:
        """Create the model. The caller keeps `keys`, `timed` (the keys with a time to live) and
        `leases` up to date. `switch` is called to replace their contents when a restore finishes.
        """
        self._keys = keys
        self._timed = timed
        self._leases = leases
        self._switch = switch

        self._pending: BeginRestore | None = None
        self._blocks: dict[int, RestoreBlock] = {}
        self._revoked: frozenset[bytes] = frozenset()
        self._closings = [(0, False)]
        """Pairs of a log index and whether reads are refused from that index on. A pair is added
        only when the flag changes.
        """

        self._has_machine = False
        self.switches: list[Switched] = []
        self.outcomes: list[tuple[int, RestoreOperation, Outcome]] = []
        """The executed restore commands, as `(log index, command, outcome)`."""

    @property
    def _is_closed(self) -> bool:
        _, is_closed = self._closings[-1]
        return is_closed

    def refuses(self, operation: commands.Operation) -> bool:
        """Whether a pending restore refuses `operation`, the next command in the log. Also records
        the deletion of an access token, which the restore must not undo.
        """
        if self._pending is None:
            return False
        if not self._is_closed and self._only_releases(operation, self._pending.keeping):
            return False

        match operation:
            case commands.RenewTtl() | keyspace.KeepLease() if not self._is_closed:
                return False
            case commands.Delete(key) if key.startswith(TOKENS):
                self._revoked |= {key}
                return False
            case commands.Transaction(_, puts, deletes):
                changed = (*dict(puts), *deletes)
                return not all(key.startswith(NO_DATA) for key in changed)
            case _:
                return not getattr(operation, "key", b"").startswith(NO_DATA)

    def _only_releases(self, step: object, keeping: Keeping) -> bool:
        """Whether a command or transaction step only releases what the pending restore would keep.
        It may revoke such leases and delete such keys one by one, but may change nothing else.
        """
        keeps_leases = keeping.leases is not LeaseRule.BACKUP
        match step:
            case keyspace.RevokeLease():
                return keeps_leases
            case commands.Delete(key) | keyspace.DeleteRange(key, b"") if key in self._keys:
                is_left_alone = key.startswith(keeping.prefixes) and not key.startswith(RESERVED)
                return is_left_alone or (keeps_leases and self._keys[key].lease in self._leases)
            case commands.Transaction(_, (), deletes):
                return all(self._only_releases(commands.Delete(key), keeping) for key in deletes)
            case keyspace.Txn(_, success, failure):
                return all(self._only_releases(one, keeping) for one in (*success, *failure))
            case _:
                return isinstance(step, keyspace.GetRange | keyspace.Refuse)

    def raised(
        self, advance: keyspace.AdvanceEpoch, next_revision: int, epoch: int
    ) -> keyspace.AdvanceEpoch:
        """The `AdvanceEpoch` of a recovery, with its minimum revision raised if a pending restore
        requires that.
        """
        # A recovery may have lost the entry that finished this restore. The new epoch must begin
        # above the revisions that this entry would have created.
        begin = self._pending
        if begin is None:
            return advance
        least = _revision_minimum(begin, next_revision, clock=0)
        if least is None:
            return advance

        after_switch = max(least, next_revision + 2**20)
        stepped = after_switch + 2**20 * (advance.epoch - epoch)
        clock = advance.minimum - 2**20 * advance.epoch
        by_clock = clock + 2**20 * (begin.epoch + 1)
        return advance._replace(minimum=max(advance.minimum, stepped, by_clock))

    def note_machine_use(self) -> None:
        """Record that the cluster runs a user's state machine, so that it can restore one."""
        self._has_machine = True

    def execute(self, index: int, operation: RestoreOperation) -> None:
        """Apply a restore command to the model, and record its outcome. The caller filters out
        duplicates of earlier commands.
        """
        self.outcomes.append((index, operation, self._run(index, operation)))

    def _run(self, index: int, operation: RestoreOperation) -> Outcome:
        if isinstance(operation, BeginRestore):
            return self._begin(index, operation)

        begin = self._pending
        if begin is None or operation.restore_id not in (0, begin.restore_id):
            return Outcome.ABSENT

        if isinstance(operation, RestoreBlock):
            if operation.number in self._blocks:
                return Outcome.DIFFERENT
            self._blocks[operation.number] = operation
            return Outcome.DONE

        if isinstance(operation, SwitchRestore):
            numbers = sorted(self._blocks)
            if numbers != list(range(operation.blocks)):
                return Outcome.DIFFERENT

            contents = contents_of(one for number in numbers for one in self._blocks[number].slices)
            switched = Switched(
                index=index,
                begin=begin,
                command=operation,
                contents=contents,
                earlier=dict(self._keys),
                earlier_timed=frozenset(key for key in self._keys if key in self._timed),
                was_closed=self._is_closed,
                revoked=self._revoked,
                living=frozenset(self._leases),
            )
            self.switches.append(switched)
            self._switch(switched)

        self._revoked = frozenset()
        self._continue_with(None, index, is_closed=False)
        return Outcome.DONE

    def _begin(self, index: int, begin: BeginRestore) -> Outcome:
        if begin.machine and not self._has_machine:
            return Outcome.WRONG_MACHINE

        kept = RESERVED if begin.source is Source.ETCD else NO_DATA
        is_empty = all(key.startswith(kept) for key in self._keys)
        if begin.expects_empty and not is_empty:
            return Outcome.DIFFERENT

        is_closed = is_empty and (begin.expects_empty or self._is_closed)
        self._continue_with(begin, index, is_closed=is_closed)
        return Outcome.DONE

    def _continue_with(self, begin: BeginRestore | None, index: int, *, is_closed: bool) -> None:
        self._pending = begin
        self._blocks = {}
        if is_closed != self._is_closed:
            self._closings.append((index, is_closed))

    def was_ever_closed(self, up_to: int) -> bool:
        """Whether a restore made the store refuse reads at any log index up to `up_to`."""
        return any(is_closed and index <= up_to for index, is_closed in self._closings)

    def check_open(self, first: int, last: int, read: object) -> None:
        """Check that reads were allowed at some log index from `first` to `last`. Raises Violation
        if the store was closed at all of them.
        """
        start, end = (bisect_right(self._closings, at, key=itemgetter(0)) for at in (first, last))
        since, is_closed = self._closings[start - 1]
        if is_closed and start == end:
            raise Violation("closed store", f"{read} was answered during the restore from {since}")


def _revision_minimum(begin: BeginRestore, next_revision: int, clock: int) -> int | None:
    if begin.source is Source.SAME_CLUSTER and begin.revision < next_revision:
        return None

    margin = 2**32 if begin.source is Source.ETCD else 2**20
    ahead = begin.revision + margin
    return max(ahead, clock) + 2**20 * (begin.epoch + 1)
