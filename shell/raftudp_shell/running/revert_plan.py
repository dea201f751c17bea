"""Compares the keys below a prefix at two revisions, and finds the changes that lead back."""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from enum import StrEnum, auto
from typing import TYPE_CHECKING, Final, NamedTuple

from raftudp.client import many_keys
from raftudp.client.queues.queue_keys import is_queue_key, is_worker_key
from raftudp.client.requests import ConditionalChange
from raftudp.core.store.keys.items import Item
from raftudp.errors import Compacted
from raftudp.operations.administration.change_counts import ChangeCount
from raftudp_shell.printing.long_results import KeyPages
from raftudp_shell.printing.reserved_keys import is_protected
from raftudp_shell.running.import_plan import SomeKeys
from raftudp_shell.running.listed_expiry import batches, expiry_at, item_bytes
from raftudp_shell.running.past_changes import changes_after

if TYPE_CHECKING:
    from raftudp.client.blocking_client import Client
    from raftudp_shell.running.staged_reverts import StagedReverts

_PAGE_SHARE: Final = 1 / 8
"""The size of a page, as a share of the usual one. Two lists are read at the same time, and should
take no more memory than an import does.
"""


class Reversal(NamedTuple):
    """What the user has asked `revert --prefix` to do."""

    prefix: bytes
    revision: int
    until: int | None
    """The revision after which writes are left alone. None takes back all."""
    ttl_ms: int
    """The time to live for the keys that had an expiry at `revision`, or 0."""
    is_permanent: bool
    skips_expiring: bool
    is_dry_run: bool


class KeyState(StrEnum):
    """What a revert does with a key. The values are the words that `--dry-run` lists."""

    NEW = auto()
    CHANGED = auto()
    DELETED = auto()
    EXPIRING = auto()
    """The key had an expiry, and no option says what becomes of that."""
    SKIPPED = auto()
    """The key stays, because of --skip-expiring."""
    LATER = auto()
    """The key stays, because it was changed after the revision of --until."""
    LEASED = auto()
    """The key stays, because it has a live lease, or belonged to a queue's worker."""
    PROTECTED = auto()
    """The key stays, because it is a lock, a token or another of raftudp's own keys."""


class RevertPlan:
    """What a revert will change, and what it leaves."""

    def __init__(self, compared_at: int) -> None:
        self.compared_at: Final = compared_at
        """The cluster's revision when the comparison began."""
        self.changes: Final = {
            KeyState.NEW: ChangeCount("add"),
            KeyState.CHANGED: ChangeCount("change"),
            KeyState.DELETED: ChangeCount("delete"),
        }
        self.left: Final[dict[KeyState, SomeKeys]] = defaultdict(SomeKeys)
        """The keys with all other states."""
        self.jobs: Final = SomeKeys()
        """Those of the changed keys that have the names of a queue's keys."""

    @property
    def change_count(self) -> int:
        """The number of keys that the revert writes or deletes."""
        return sum(count.keys for count in self.changes.values())

    @property
    def left_count(self) -> int:
        """The number of keys that differ, and stay as they are."""
        return sum(keys.count for keys in self.left.values())

    def add(self, state: KeyState, keys: list[bytes]) -> None:
        """Count the next keys with this state."""
        if state not in self.changes:
            for key in keys:
                self.left[state].add(key)
            return

        self.changes[state].add_all(keys)
        for key in filter(is_queue_key, keys):
            self.jobs.add(key)


class _Difference(NamedTuple):
    """A key that was changed in the reverted revisions. An item is None if the key was absent."""

    key: bytes
    earlier: Item | None
    later: Item | None


class _Expiry(NamedTuple):
    """Whether a key had a lease or a time to live at each end of the reverted revisions."""

    earlier: bool
    later: bool


def plan_revert(client: Client, reversal: Reversal, staged: StagedReverts) -> RevertPlan:
    """Count the changes, and record them in `staged`, or in a dry run the state of each key. Raises
    Compacted or ChangesLost if the history does not reach back far enough.
    """
    prefix = reversal.prefix
    earlier = KeyPages(client, prefix, reversal.revision, has_hidden=True, page_share=_PAGE_SHARE)
    later = KeyPages(client, prefix, reversal.until, has_hidden=True, page_share=_PAGE_SHARE)

    compared_at = later.revision
    if reversal.until is not None:
        # Two lists would not show a key that was written, and then deleted again.
        present = client.read_page(prefix, limit=1)
        staged.add_later_writes(changes_after(client, prefix, present, reversal.until))
        compared_at = present.revision

    plan = RevertPlan(compared_at)
    for batch in batches(_differences(earlier, later), _bytes_of):
        expiries = _expiries(client, batch, earlier.revision)
        decided = _decide_all(batch, expiries, reversal, staged)
        for state, keys in decided.items():
            plan.add(state, keys)
    return plan


def _differences(earlier: Iterable[Item], later: Iterable[Item]) -> Iterator[_Difference]:
    """Yield the keys whose revisions differ between two sorted lists."""
    later_items = iter(later)
    new = next(later_items, None)
    for old in earlier:
        while new is not None and new.key < old.key:
            yield _Difference(new.key, None, new)
            new = next(later_items, None)

        if new is None or new.key != old.key:
            yield _Difference(old.key, old, None)
            continue

        if new.revision != old.revision:
            yield _Difference(old.key, old, new)
        new = next(later_items, None)

    while new is not None:
        yield _Difference(new.key, None, new)
        new = next(later_items, None)


def _bytes_of(difference: _Difference) -> int:
    _, earlier, later = difference
    earlier_bytes = 0 if earlier is None else item_bytes(earlier)
    later_bytes = 0 if later is None else item_bytes(later)
    return earlier_bytes + later_bytes


def _expiries(client: Client, batch: list[_Difference], revision: int) -> list[_Expiry]:
    """Find out which of these keys had an expiry at `revision`, and which have one now."""
    earlier_items = [one.earlier for one in batch if one.earlier is not None]
    had_expiry = expiry_at(client, earlier_items, revision)
    if None in had_expiry.values():
        raise Compacted("the leader can't tell which keys had a time to live")

    # The present times are those at --until too, for each key that the revert changes.
    later_keys = [one.key for one in batch if one.later is not None and not one.later.lease]
    with_ttl = many_keys.keys_with_ttl(client, later_keys)
    return [
        _Expiry(earlier=bool(had_expiry.get(key)), later=key in with_ttl) for key, _, _ in batch
    ]


def _decide_all(
    batch: list[_Difference], expiries: list[_Expiry], reversal: Reversal, staged: StagedReverts
) -> dict[KeyState, list[bytes]]:
    """Record in `staged` what becomes of these keys. Returns them by state."""
    keys_by_state = defaultdict(list)
    states = []
    changes = []
    for difference, expiry in zip(batch, expiries, strict=True):
        state = _state_of(difference, expiry, reversal, staged)
        if state is None:
            continue

        keys_by_state[state].append(difference.key)
        if reversal.is_dry_run:
            states.append((difference.key, state.value))
        elif state in (KeyState.NEW, KeyState.CHANGED, KeyState.DELETED):
            ttl_ms = reversal.ttl_ms if expiry.earlier else 0
            changes.append(_change_for(difference, ttl_ms))

    staged.add_states(states)
    staged.add_changes(changes)
    return keys_by_state


def _state_of(
    difference: _Difference, expiry: _Expiry, reversal: Reversal, staged: StagedReverts
) -> KeyState | None:
    """Decide what becomes of a key. Returns None if it is as it should be already."""
    key, earlier, later = difference
    wanted = None if earlier is None else earlier.value

    write = None if reversal.until is None else staged.later_write(key)
    if write is not None:
        is_reverted = write.value == wanted  # perhaps by an interrupted run of this command
        return None if is_reverted else KeyState.LATER

    if is_protected(key, b""):
        return KeyState.PROTECTED

    has_live_lease = later is not None and later.lease
    # Without its worker, a claim would block a job.
    was_workers = expiry.earlier and wanted is not None and is_worker_key(key, wanted)
    if has_live_lease or was_workers:
        return KeyState.LEASED

    if later is not None and later.value == wanted:
        will_expire = expiry.earlier and not reversal.is_permanent
        if expiry.later in (expiry.earlier, will_expire):
            return None

    if reversal.skips_expiring and any(expiry):
        return KeyState.SKIPPED
    if expiry.earlier and not (reversal.ttl_ms or reversal.is_permanent):
        return KeyState.EXPIRING

    if earlier is None:
        return KeyState.DELETED
    return KeyState.NEW if later is None else KeyState.CHANGED


def _change_for(difference: _Difference, ttl_ms: int) -> ConditionalChange:
    key, earlier, later = difference
    expected_revision = 0 if later is None else later.revision
    value = None if earlier is None else earlier.value
    return ConditionalChange(key, expected_revision, value, ttl_ms=ttl_ms)
