"""Checks whether an administrator can safely skip a command that the user's state machine could not
execute. The check reads the rest of the log, which may be long, so it runs in steps. See
raftudp/core/state_machines/README.md#sessions.
"""

from contextlib import suppress

from raftudp.core.consensus.server import Server
from raftudp.core.consensus.vocabulary import EntryKind, Role
from raftudp.core.store.skip_check import SkipCheck
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.core.store.work import COMMAND_WORK
from raftudp.formats.wire.client_messages import RefusalReason


class SkipRequests:
    """Checks whether an administrator may skip the command that the store could not apply."""

    def __init__(self, server: Server, state_machine: ReplicatedState) -> None:
        self._server = server
        self._check: SkipCheck | None = None
        """The check whether the command can be skipped safely. None if the skip is not safe, or if
        the memory is not enough to find out.
        """
        with suppress(MemoryError):
            self._check = SkipCheck(state_machine)
        self.index = self._goal = state_machine.last_applied + 1

    @property
    def is_checking(self) -> bool:
        """Whether `advance` has work to do."""
        return self._check is not None and self._check.last_applied < self._goal

    def refusal(self, now_us: int) -> RefusalReason | None:
        """Why the command can't be skipped now, or None if it can. After NOT_READY, the client asks
        again.
        """
        status = self._server.status(now_us)
        if status.role is not Role.LEADER:
            return RefusalReason.NOT_LEADER
        self._goal = status.commit_index  # later entries may still be replaced
        if self._check is None:
            return RefusalReason.CHANGES_KEYS
        is_complete = self._check.last_applied == status.last_log_index
        return None if is_complete else RefusalReason.NOT_READY

    def advance(self, allowance: int) -> int:
        """Check the next entries. Returns the units of work used."""
        check = self._check
        self._check = None
        assert check is not None, "only called while `is_checking`"
        try:
            work = self._apply_next(check, allowance)
            self._check = check if check.is_safe else None
        except MemoryError:
            return max(allowance, 1)
        return work

    def _apply_next(self, check: SkipCheck, allowance: int) -> int:
        count = min(self._goal - check.last_applied, max(allowance, 1))
        work = 0
        first, entries = self._server.latest_entries(check.last_applied + count, count)

        for index, (term, kind, data) in enumerate(entries, first):
            if kind is EntryKind.COMMAND:
                assert isinstance(data, bytes)
                work += COMMAND_WORK + sum(check.command_steps(index, term, data))
            elif kind is EntryKind.COMMAND_PART:
                assert isinstance(data, bytes)
                check.apply_part(index, term, data)
            else:
                check.apply_other(index, term)

            work += 1
            if work >= allowance:
                break
        return work
