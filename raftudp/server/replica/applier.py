"""Applies committed entries to the store, within the budget of each iteration.

A long command continues in later iterations. Readers still see it as one step, because nothing is
read while it has made only some of its changes.
"""

from collections.abc import Sequence
from enum import Enum, auto
from typing import Final, NamedTuple

from raftudp.common.tuples import make
from raftudp.core.consensus.vocabulary import Entry, EntryKind
from raftudp.core.store.commands import Command, Put, Result
from raftudp.core.store.keys.commands import PlainPut
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.core.store.user_machine.runner import MachineOutOfMemory
from raftudp.core.store.work import COMMAND_WORK, Stepwise
from raftudp.server.replica.requests.write_requests import WriteRequests
from raftudp.server.replica.snapshots.snapshot_work import SnapshotWork

AT_ONCE: Final = 2**62
"""An unlimited allowance of work, with which `apply` has no `Interruption`: it applies all entries,
or raises MachineOutOfMemory.
"""


class Interruption(Enum):
    """Why `Applier.apply` has returned, although it may have entries and allowance left."""

    PAUSE = auto()
    """A long command has ended, and waiting reads or a snapshot can now use the store. The next
    command may be long too, so it must not begin in this iteration.
    """
    OUT_OF_MEMORY = auto()
    """The user's state machine lacks memory for the next command."""


class Applied(NamedTuple):
    """The result of `Applier.apply`."""

    work: int
    """The units of work used."""
    interruption: Interruption | None = None


class Applier:
    """Applies a replica's committed log entries to its store."""

    def __init__(
        self,
        state_machine: ReplicatedState,
        writes: WriteRequests,
        snapshots: SnapshotWork,
    ) -> None:
        self._state_machine = state_machine
        self._writes = writes
        self._snapshots = snapshots
        self._command: Stepwise[tuple[Command | None, Result]] | None = None
        """The remaining steps of the command that is being applied; None between commands."""
        self._work = 0
        """The units of work that the running call of `apply` has used so far."""

    def abandon(self) -> None:
        """Drop the partly applied command, because a snapshot has replaced the store."""
        self._command = None

    def apply(self, entries: Sequence[Entry], allowance: int, now_us: int) -> Applied:
        """Apply the entries after `last_applied`, until the work reaches `allowance`. The caller
        must pass the remaining entries again.
        """
        state_machine = self._state_machine
        digests = self._snapshots.digests
        self._work = 0
        interruption = None

        first = state_machine.last_applied + 1
        end = first + len(entries)
        try:
            while state_machine.last_applied + 1 < end and self._work < allowance:
                if self._command is None:
                    index = state_machine.last_applied + 1
                    if digests.next_index == state_machine.last_applied:
                        self._snapshots.begin_digest()

                    # Replicas compare their digests, so each must begin at exactly its index.
                    stop = end if digests.next_index is None else digests.next_index + 1
                    self._apply_batch(entries[index - first : stop - first], allowance, now_us)
                    continue

                # A long command is partly applied. Reads or a snapshot may be waiting for its end.
                is_awaited = state_machine.is_half_applied or self._snapshots.awaits_pause
                has_finished = self._continue(allowance, now_us)
                if has_finished and is_awaited and allowance != AT_ONCE:
                    interruption = Interruption.PAUSE
                    break
        except MachineOutOfMemory:
            if allowance == AT_ONCE:
                raise
            interruption = Interruption.OUT_OF_MEMORY
        return make(Applied, (self._work, interruption))

    def _apply_batch(self, entries: Sequence[Entry], allowance: int, now_us: int) -> None:
        """Apply entries until the allowance is used up, maybe in the middle of a command."""
        state_machine = self._state_machine
        index = state_machine.last_applied + 1

        position = 0
        while position < len(entries) and self._work < allowance:
            # Results are collected only if a client waits here. On a follower, none does.
            applied: list[tuple[Command, Result]] | None = [] if self._writes.pending else None
            count, work = state_machine.apply_puts(
                entries, position, EntryKind.COMMAND, allowance - self._work, applied
            )
            if count:
                self._work += work
                position += count
                if applied:
                    self._writes.applied(applied, now_us)
                continue

            term, kind, data = entries[position]
            self._work += 1
            if kind is EntryKind.COMMAND:
                assert isinstance(data, bytes)
                self._work += COMMAND_WORK
                self._command = state_machine.command_steps(index + position, term, data)
                if not self._continue(allowance, now_us):
                    return
            elif kind is EntryKind.COMMAND_PART:
                assert isinstance(data, bytes)
                state_machine.apply_part(index + position, term, data)
            elif kind is EntryKind.LEVEL:
                assert isinstance(data, int)
                state_machine.apply_level(index + position, data)
            else:
                state_machine.apply_other(index + position, term)
            position += 1

    def _continue(self, allowance: int, now_us: int) -> bool:
        """Continue the partly applied command until the work reaches `allowance`. Returns whether
        the command has finished.
        """
        steps = self._command
        assert steps is not None
        self._command = None  # also after an exception

        before = self._work
        try:
            self._work += next(steps)
            while self._work < allowance:
                self._work += next(steps)
        except StopIteration as end:
            command, result = end.value
            # The size of the log says enough about the time to apply puts again.
            if command is None or type(command.operation) not in (Put, PlainPut):
                self._snapshots.note_work(COMMAND_WORK + self._work - before)
            if command is not None and self._writes.pending:
                self._work += self._writes.applied([(command, result)], now_us)
            return True

        self._snapshots.note_work(self._work - before)
        self._command = steps
        return False
