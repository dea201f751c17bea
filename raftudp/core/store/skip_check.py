"""Checks whether skipping a command of the user's state machine could change the result of a later
write of keys.

See raftudp/core/state_machines/README.md#sessions.
"""

from typing import Final

from raftudp.core.store.commands import (
    OF_LEADERS,
    Call,
    Command,
    OpenSession,
    Outcome,
    RestoreMachine,
    Result,
)
from raftudp.core.store.restores.commands import BeginRestore, SwitchRestore
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.core.store.work import COMMAND_WORK, Stepwise
from raftudp.feature_level import LEVEL_SUPPORTED
from raftudp.limits import CALL_RESULT_BYTES_MAXIMUM

_LARGEST_RESULT: Final = bytes(1 + CALL_RESULT_BYTES_MAXIMUM)
"""The largest result that a session can store for a `Call`, including the status byte."""


class SkipCheck(ReplicatedState):
    """Checks whether a `Call` can be skipped safely, by replaying the rest of the log on two copies
    of the store's sessions. No keys are changed.

    In one copy, calls store no result. In the other, each stores the largest possible result, which
    may evict sessions sooner.
    """

    def __init__(self, store: ReplicatedState) -> None:
        """Start a check of `store`, whose next entry is the call to skip."""
        super().__init__(store._decode)
        self.level = LEVEL_SUPPORTED  # each later command counts, also a large one
        self.load(store._parts.frozen())
        self.last_applied = store.last_applied
        self._smallest = store.copy_sessions()
        self._largest = store.copy_sessions()
        self._copies_agree = True
        self._restores_machine = store.restore is not None and bool(store.restore.begin.machine)
        self.is_safe = True
        """Whether all writes of keys so far have the same result with and without the skip."""

    def _apply(self, command: Command, index: int) -> Stepwise[Result]:
        yield COMMAND_WORK
        if not isinstance(command.operation, OF_LEADERS):
            self._use_session(command, index)
        return Result(Outcome.INVALID, index)

    def _use_session(self, command: Command, index: int) -> None:
        client_id, _, sequence, _, operation = command
        smallest = self._smallest
        largest = self._largest

        if (client_id in smallest.by_client) != (client_id in largest.by_client):
            self._copies_agree = False
        if type(operation) is BeginRestore and operation.machine:
            self._copies_agree = False  # it fails with the skip, so later writes are not refused
        if type(operation) is SwitchRestore and self._restores_machine:
            self._copies_agree = False  # it fails too, so later writes are refused

        if isinstance(operation, OpenSession):
            smallest.open(client_id, index)
            largest.open(client_id, index)
        elif isinstance(operation, Call | RestoreMachine):
            smallest.admit(command, index)
            session = largest.admit(command, index)
            if not isinstance(session, Result):
                largest.keep_call_result(index, _LARGEST_RESULT)
                largest.record(session, sequence, Outcome.ANSWERED, index)
        else:
            self.is_safe = self._copies_agree
            for sessions in (smallest, largest):
                session = sessions.admit(command, index)
                if not isinstance(session, Result):
                    sessions.record(session, sequence, Outcome.DONE, index)
