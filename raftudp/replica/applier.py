"""Applies committed entries to the store, within the budget of each iteration.

A long command continues in later iterations. Readers still see it as one step, because nothing is
read while it has made only some of its changes.
"""

from __future__ import annotations

from collections.abc import Sequence
from operator import itemgetter
from typing import Final

from raftudp.consensus.vocabulary import Entry, EntryKind, Index
from raftudp.replica.budget import WorkBudget
from raftudp.replica.snapshot_work import SnapshotWork
from raftudp.replica.write_requests import WriteRequests
from raftudp.store.commands import Command, CommandKey, Result
from raftudp.store.state_machine import ReplicatedState
from raftudp.store.work import COMMAND_WORK, Steps, work_of

PUT_WORK: Final = 2
"""To apply a put that the native module knows, and to answer it, without its bytes."""
PUTS_PER_STEP: Final = 256
"""Such a put has up to 9 KiB, so these take less than a share."""
_DATA: Final = itemgetter(2)


class Applier:
    """For one instance."""

    def __init__(
        self,
        state_machine: ReplicatedState,
        writes: WriteRequests,
        snapshots: SnapshotWork,
        budget: WorkBudget,
    ) -> None:
        self._state_machine = state_machine
        self._writes = writes
        self._snapshots = snapshots
        self._budget = budget
        self._command: Steps[tuple[Command | None, Result]] | None = None
        """The rest of the next command, if it has begun."""

    def abandon(self) -> None:
        """The store was replaced by a snapshot."""
        self._command = None

    def apply(self, entries: Sequence[Entry], now_us: int, *, at_once: bool = False) -> None:
        """Apply the entries after `last_applied`, as far as the budget allows or `at_once`. Those
        that are left must be given again.
        """
        state_machine, budget, digests = self._state_machine, self._budget, self._snapshots.digests
        first = state_machine.last_applied + 1
        end = first + len(entries)
        while (index := state_machine.last_applied + 1) < end and (at_once or budget.commands > 0):
            if self._command is None:
                if digests.next_index == index - 1:
                    self._snapshots.begin_digest()
                count = min(1 + budget.commands // PUT_WORK, PUTS_PER_STEP)
                stop = end if at_once else min(end, index + count)
                if digests.next_index is not None:
                    stop = min(stop, digests.next_index + 1)
                self._apply_short(index, [*entries[index - first : stop - first]], now_us, at_once)
                continue
            is_awaited = state_machine.is_half_applied or self._snapshots.awaits_pause
            if self._continue(now_us, at_once) and is_awaited and not at_once:
                # Readers or a snapshot have waited. The next command may be long too.
                budget.end_commands()

    def _apply_short(self, index: Index, entries: list[Entry], now_us: int, at_once: bool) -> None:
        """Apply entries until the budget is used up, maybe in the middle of a command."""
        state_machine, budget, writes = self._state_machine, self._budget, self._writes
        # Results are collected only if a client waits here. On a follower, none does.
        puts: list[CommandKey] | None = [] if len(writes) else None
        position = 0
        while position < len(entries) and (at_once or budget.commands > 0):
            count = state_machine.apply_puts(entries, position, EntryKind.COMMAND, puts)
            if count:
                if puts:
                    writes.puts_applied(puts, index + position, now_us)
                    puts = []
                size_bytes = sum(map(len, map(_DATA, entries[position : position + count])))
                budget.commands -= work_of(PUT_WORK * count, size_bytes)
                position += count
                continue
            term, kind, data = entries[position]
            budget.commands -= 1
            if kind is EntryKind.COMMAND:
                assert isinstance(data, bytes)
                budget.commands -= COMMAND_WORK
                self._command = state_machine.command_steps(index + position, term, data)
                if not self._continue(now_us, at_once):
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

    def _continue(self, now_us: int, at_once: bool) -> bool:
        """Do steps of the command that has begun. Returns whether it has ended."""
        steps, budget = self._command, self._budget
        assert steps is not None
        self._command = None  # also after an exception
        try:
            budget.commands -= next(steps)
            while at_once or budget.commands > 0:
                budget.commands -= next(steps)
        except StopIteration as end:
            command, result = end.value
            if command is not None and len(self._writes):
                self._writes.applied(command, result, now_us)
            return True
        self._command = steps
        return False
