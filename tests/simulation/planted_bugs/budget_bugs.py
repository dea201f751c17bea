"""Planted bugs in the budget of work, and in work that takes several iterations."""

from collections.abc import Callable, Hashable, Sequence
from typing import Any, Final

from raftudp.core.consensus.vocabulary import Entry
from raftudp.core.store.keys import event_reads
from raftudp.core.store.keys import range_reads as keyspace_reads
from raftudp.core.store.keys.change_log import ChangesMissing
from raftudp.core.store.keys.changes import Place
from raftudp.core.store.keys.history import _DELETED, ChangeHistory
from raftudp.core.store.keys.intervals import Interval
from raftudp.core.store.keys.key_value_store import KeyValueStore
from raftudp.core.store.keys.ordered_records import OrderedRecords
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.core.store.work import Stepwise
from raftudp.limits import REVISION_BYTES
from raftudp.server.replica.applier import AT_ONCE, Applied, Applier
from raftudp.server.replica.scheduling.budget import WorkBudget
from raftudp.server.replica.scheduling.log_work import LogWork
from raftudp.server.replica.scheduling.turns import WorkQueues
from raftudp.server.replica.service import ClientService
from raftudp.server.replica.snapshots.snapshot_work import SnapshotWork
from raftudp.simulation.checks import iteration_work
from raftudp.simulation.planted_bugs.planting import (
    ASSERTION,
    SHORT,
    Patch,
    Patches,
    also,
    bug,
    do_nothing,
    replaces,
)
from raftudp.simulation.settings import Fault
from tests.simulation.schedules.crowd_schedules import (
    crowds_read_from_the_leader,
    snapshots_under_crowds,
    watches_resume_late,
)

_CROWDS: Final = SHORT._replace(seconds=2, rate=20, faults=(Fault.CROWDS,))
_UNLIMITED: Final = 10**9
_new_budget = WorkBudget.__init__
_run = WorkQueues.run
_add = WorkQueues.add
_apply = Applier.apply
_note_changes = ClientService.note_changes
_begin = SnapshotWork._begin


@bug("reads-without-budget", ["budget"], settings=_CROWDS)
@replaces(WorkQueues, "run")
def _run_all(self: WorkQueues, allowance: int, now_us: int) -> int:
    """A replica answers all pending reads and watches in a single event-loop iteration, regardless
    of its work budget.
    """
    return _run(self, _UNLIMITED, now_us)


@bug("no-budget", ["steady leader"], script=crowds_read_from_the_leader)
@also(Patch(iteration_work, "check_iteration", do_nothing))
@replaces(WorkBudget, "__init__")
def _grant_all(self: WorkBudget, now_us: int, share: int = 0) -> None:
    """A replica does all waiting work in one iteration. The check of the work budget is disabled,
    so the bug shows as a needless election.
    """
    _new_budget(self, now_us, _UNLIMITED)


@bug("commands-without-budget", ["budget"], settings=_CROWDS)
@replaces(Applier, "apply")
def _apply_all(self: Applier, entries: Sequence[Entry], allowance: int, now_us: int) -> Applied:
    """A replica applies all committed commands in one iteration."""
    return _apply(self, entries, AT_ONCE, now_us)


@bug("no-turns", ["bystander"], settings=_CROWDS)
@replaces(WorkQueues, "add")
def _add_to_one_queue(self: WorkQueues, caller: Hashable, *job: Any, **options: Any) -> bool:
    """The requests of all clients wait in one queue, so a busy client delays the others."""
    return _add(self, None, *job, **options)


@bug("long-commands-fill-the-log", ["bystander"], settings=_CROWDS)
@replaces(LogWork, "add")
def _count_nothing(*_: object) -> None:
    """A leader appends expensive commands without a limit, so a small write waits for all of
    them.
    """


@bug("watches-without-alarm", ["alarm"], settings=_CROWDS)
@replaces(ClientService, "note_changes")
def _tell_no_watch(self: ClientService, now_us: int) -> None:
    """A change of a key does not wake the pending watches. They get the change only when another
    watch wakes them.
    """
    pending = self.watches.pending
    self.watches.pending = {}
    _note_changes(self, now_us)
    self.watches.pending = pending


def _replaces_half_applied(getter: Callable[[ReplicatedState], bool]) -> Patches:
    return (Patch(ReplicatedState, "is_half_applied", property(getter)),)


@bug("read-in-half-a-command", ["keyspace", "watch"], settings=_CROWDS)
@_replaces_half_applied
def _never_half(self: ReplicatedState) -> bool:
    """A replica answers reads while a command has made only some of its changes."""
    return False


@bug("interrupted-read-sees-writes", ["keyspace"], settings=_CROWDS)
@replaces(keyspace_reads, "_count_at")
def _count_now(store: KeyValueStore, start: bytes, end: bytes, place: Place) -> Stepwise[int]:
    """A range read that takes several iterations counts the current keys, instead of the keys at
    its revision.
    """
    yield 1
    return store.records.count(start, end)


@bug("snapshot-in-half-a-command", [ASSERTION], script=snapshots_under_crowds)
@replaces(SnapshotWork, "_begin")
def _begin_at_once(self: SnapshotWork, now_us: int) -> None:
    """A leader freezes its store for a follower in the middle of a command."""
    _begin(self, now_us)
    if self._is_wanted:
        self._is_wanted = False
        self._outgoing.begin(self._server.snapshot_head(self._state_machine.last_applied))


def _free_all(self: OrderedRecords) -> int:
    """Free all records at once, and leave a valid empty map. A read that still uses the replaced
    store then returns a wrong answer instead of crashing.
    """
    count = len(self)
    OrderedRecords.__init__(self)
    return count


@bug("read-continues-on-replaced-store", ["keyspace"], script=snapshots_under_crowds)
@also(Patch(OrderedRecords, "free_some", _free_all))
@replaces(ClientService, "drop_reading")
def _keep_reading(*_: object) -> None:
    """Reads that have begun continue after a snapshot was installed, while their store is freed."""


@bug("watch-skips-forgotten-changes", ["watch"], script=watches_resume_late)
@replaces(event_reads, "_skip_forgotten")
def _skip_all(store: KeyValueStore, intervals: Sequence[Interval], place: Place) -> Stepwise[Place]:
    """A watch that resumes before the retained history silently skips to the start of that
    history.
    """
    yield 1
    return Place(store.history.begins_after)


@bug("watch-skips-forgotten-deletions", ["watch"], script=watches_resume_late)
@replaces(ChangeHistory, "add_deletion")
def _keep_no_name(
    self: ChangeHistory, key: bytes, revision: int, previous: bytes, had_ttl: bool
) -> None:
    """Deleted keys are overlooked, so a key range counts as unchanged if none of its remaining keys
    has changed.
    """
    self.changes.add(key, (revision | _DELETED).to_bytes(REVISION_BYTES), previous, had_ttl)


@bug("quiet-watch-lost", ["quiet watch"], script=watches_resume_late)
@also(Patch(event_reads, "_is_one_old_key", lambda *_: False))
@replaces(event_reads, "_skip_forgotten")
def _skip_nothing(
    store: KeyValueStore, intervals: Sequence[Interval], place: Place
) -> Stepwise[Place]:
    """A watch that resumes before the retained history fails, even if its keys have not changed."""
    yield 1
    raise ChangesMissing(store.history.begins_after)
