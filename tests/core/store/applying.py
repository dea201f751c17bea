"""Commands and snapshots for a store, without a log."""

from functools import partial

from raftudp.core.store.commands import Command, OpenSession, Operation, Outcome, Result
from raftudp.core.store.keys.changes import KeyChange, Place, change_of
from raftudp.core.store.keys.event_reads import read_events
from raftudp.core.store.keys.history import HistoryLimits
from raftudp.core.store.keys.intervals import Interval, prefix_end
from raftudp.core.store.keys.key_value_store import KeyValueStore
from raftudp.core.store.slices import Slice
from raftudp.core.store.state_machine import FrozenState, ReplicatedState
from raftudp.core.store.user_machine.runner import MachineRunner
from raftudp.core.store.work import Stepwise, finish
from raftudp.formats.encoding.records import decode_command, encode_command

CLIENT = bytes(16)
SHORT_HISTORY = HistoryLimits(size_bytes=2_500, block_changes=2)
"""It has about six small changes."""


def empty_machine() -> ReplicatedState:
    return ReplicatedState(decode_command)


def machine_with_session(limits: HistoryLimits | None = None) -> ReplicatedState:
    """`CLIENT` has opened a session at index 1."""
    machine = ReplicatedState(decode_command, limits or HistoryLimits())
    assert apply(machine, opening(CLIENT)) == Result(Outcome.DONE, 1)
    return machine


def opening(client: bytes) -> Command:
    return Command(client, 0, 0, 0, OpenSession())


def write(sequence: int, operation: Operation) -> Command:
    """A command of `CLIENT`, which has all earlier results."""
    return Command(CLIENT, 1, sequence, sequence, operation)


def apply(machine: ReplicatedState, command: Command) -> Result:
    """Apply a command at the next index."""
    return machine.apply_command(machine.last_applied + 1, 1, encode_command(command))[1]


def execute(machine: ReplicatedState, *operations: Operation) -> None:
    """Apply new commands of `CLIENT`."""
    for operation in operations:
        apply(machine, write(machine.last_applied, operation))


def read_changes(
    store: KeyValueStore, intervals: list[Interval], after: int, bytes_maximum: int
) -> Stepwise[tuple[list[KeyChange], int]]:
    """Read on to the end of a revision, and return the changes without the numbers of the keys."""
    read = partial(read_events, store, intervals, with_previous=False, bytes_maximum=bytes_maximum)
    events, place = yield from read(Place(after))
    while place != Place(place.after):
        rest, place = yield from read(place)
        events += rest
    return [KeyChange(*change_of(event)[:3]) for event in events], place.after


def changes_of(
    machine: ReplicatedState, prefix: bytes, after: int, bytes_maximum: int = 10_000
) -> tuple[list[KeyChange], int]:
    """The next changes of a prefix, and the revision up to which these are all."""
    intervals = [(prefix, prefix_end(prefix))]
    changes, revision = finish(read_changes(machine.store, intervals, after, bytes_maximum))
    is_current = revision >= machine.store.changed_at
    return changes, max(revision, machine.last_applied) if is_current else revision


def read_all(frozen: FrozenState) -> list[Slice]:
    return list(iter(frozen.read, None))


def loaded_from(
    slices: list[Slice], index: int, level: int = 0, runner: MachineRunner | None = None
) -> ReplicatedState:
    machine = ReplicatedState(decode_command, machine=runner)
    for each in slices:
        machine.load(each)
    machine.finish_loading(index, level)
    return machine
