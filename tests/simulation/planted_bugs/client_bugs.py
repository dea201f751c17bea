"""Planted bugs in the answers to clients and in the execution of their commands."""

from collections.abc import Sequence
from typing import Any, Final
from unittest import mock

from raftudp.client.requests import EpochBinding
from raftudp.client.session import writes as client_writes
from raftudp.client.session.administrative_requests import PendingAction, _FinalRefusal
from raftudp.client.session.client_session import Session
from raftudp.client.session.writes import PendingWrite
from raftudp.core.consensus import refusals
from raftudp.core.consensus.outputs import Outputs, Proposal, ReadGrant, Refusal
from raftudp.core.consensus.state import State
from raftudp.core.consensus.vocabulary import Cluster
from raftudp.core.store import short_commands
from raftudp.core.store.commands import (
    Command,
    CompareAndSet,
    Delete,
    Outcome,
    Put,
    Result,
    Transaction,
)
from raftudp.core.store.keys.executor import KeyspaceExecutor
from raftudp.core.store.old_data import entries as old_entries
from raftudp.core.store.sessions import Sessions, StoredSession
from raftudp.core.store.short_commands import ShortCommand
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.core.store.work import Stepwise
from raftudp.errors import ClientError, NotDone
from raftudp.server.replica.requests.write_requests import PROPOSAL
from raftudp.server.replica.service import ClientService
from raftudp.simulation.planted_bugs.planting import SHORT, Patch, also, bug, do_nothing, replaces
from raftudp.simulation.servers.process import WatchedStateMachine
from raftudp.simulation.settings import Fault
from tests.simulation.schedules import conflict_schedules, world_schedules
from tests.simulation.schedules.text_schedules import schedule

_refuse_pending = refusals.refuse_pending
_handle_core_answers = ClientService.handle_core_answers
_admit = Sessions.admit
_result_of = Sessions.result_of
_apply = ReplicatedState._apply
_apply_puts = ReplicatedState.apply_puts
_execute = short_commands.execute
_NOT_ONCE: Final = ("exactly once", "lost write", "result", "store")
"""The names of the checks that notice a command which is applied twice."""
_REPETITIONS: Final = SHORT._replace(
    faults=(Fault.DELAY, Fault.LOSS, Fault.PAUSES, Fault.TRANSFERS)
)


@bug("session-forgotten", _NOT_ONCE, settings=_REPETITIONS)
@also(Patch(Sessions, "result_of", do_nothing))
@replaces(Sessions, "admit")
def _admit_again(self: Sessions, command: Command, index: int) -> StoredSession | Result:
    """A command that was applied before is applied again."""
    answered = _admit(self, command, index)
    known = _result_of(self, command.client_id, command.opened_at, command.sequence)
    return self.by_client[command.client_id] if answered == known else answered


def _admit_put_again(self: Sessions, command: Command, index: int) -> StoredSession | Result:
    if _result_of(self, command.client_id, command.opened_at, command.sequence):
        return self.by_client[command.client_id]
    return _admit(self, command, index)


@bug("batch-repeats-a-put", _NOT_ONCE, settings=_REPETITIONS)
@also(Patch(Sessions, "result_of", do_nothing))
@replaces(ReplicatedState, "apply_puts")
def _apply_puts_again(*arguments: Any) -> tuple[int, int]:
    """A batch applies a put that was applied before. Other commands are applied only once."""
    with mock.patch.object(Sessions, "admit", _admit_put_again):
        return _apply_puts(*arguments)


@bug("batch-keeps-no-result", _NOT_ONCE, settings=_REPETITIONS)
@replaces(ReplicatedState, "apply_puts")
def _apply_puts_unrecorded(*arguments: Any) -> tuple[int, int]:
    """A batch does not store the results of its puts, so a repeated put is taken for a new one."""
    with mock.patch.object(Sessions, "record", do_nothing):
        return _apply_puts(*arguments)


@bug("transaction-in-part", ["store", "stale read", "result"])
@replaces(short_commands, "execute")
def _execute_in_part(
    executor: KeyspaceExecutor, operation: ShortCommand, index: int
) -> Stepwise[Outcome]:
    """A transaction whose expectations are not met changes a key."""
    outcome = yield from _execute(executor, operation, index)
    if isinstance(operation, Transaction) and outcome is Outcome.DIFFERENT:
        for key, value in operation.puts[:1]:
            executor.store.put(key, value, index)
    return outcome


def _advance_alone(self: ReplicatedState, index: int, term: int) -> None:
    self._advance(index)


@bug(
    "parts-joined-across-terms",
    ["lost write", "result", "store"],
    script=schedule("incomplete_large_command"),
)
@also(Patch(ReplicatedState, "apply_other", _advance_alone))
@replaces(old_entries.CommandParts, "add")
def _add_any_part(self: old_entries.CommandParts, term: int, data: bytes, level: int) -> None:
    """After a change of leader, the parts of an incomplete command are joined with the parts of the
    next command.
    """
    self.term = term
    self._size_bytes += len(data)
    self._parts.append(data)


@bug("answered-before-commit", ["real time", "lost write", "result"])
@replaces(ClientService, "handle_core_answers")
def _answer_on_proposal(
    self: ClientService, proposals: Sequence[Proposal], grants: Sequence[ReadGrant], now_us: int
) -> None:
    """A leader reports a write as done as soon as it is in its own log."""
    for proposal in proposals:
        if proposal.refusal is None and proposal.token == PROPOSAL:
            result = Result(Outcome.DONE, proposal.index)
            for write in self.writes._proposed:
                for key in write.keys:
                    if self.writes.pending.pop(key, None) is not None:
                        self.writes.answers.answer(write.origin, key, result, now_us, Put(b"", b""))
    _handle_core_answers(self, proposals, grants, now_us)


@bug(
    "client-lies-not-done",
    ["outcome"],
    settings=SHORT._replace(
        faults=(Fault.CLOGS, Fault.DELAY, Fault.LOSS, Fault.PARTITIONS, Fault.PAUSES)
    ),
)
@replaces(client_writes.Writes, "_failed")
def _failed_for_sure(write: PendingWrite, what: str, why: str) -> ClientError:
    """A write of unknown outcome is reported as not done."""
    return NotDone(what)


@bug(
    "appended-change-called-refused",
    ["member calls"],
    script=world_schedules.change_that_outlives_its_leader,
)
@replaces(refusals, "refuse_pending")
def _refuse_everything(state: State, outputs: Outputs) -> None:
    """A leader that has lost its majority reports a pending membership change as refused, although
    the change may still be committed.
    """
    if (leadership := state.leadership) is not None:
        for token in leadership.membership_tokens:
            outputs.proposals.append(Proposal(token, Refusal.NOT_LEADER))
        leadership.membership_tokens.clear()
    _refuse_pending(state, outputs)


@bug(
    "earlier-attempt-forgotten",
    ["member calls"],
    script=world_schedules.change_that_outlives_its_leader,
)
@replaces(PendingAction, "_conclude")
def _forget_earlier_attempts(self: PendingAction, refusal: _FinalRefusal) -> None:
    """A client reports a request as not done, though an earlier leader may have executed it."""
    self.finish(NotDone(refusal.text))


@bug("compare-and-set-without-compare", ["result", "store"])
@replaces(short_commands, "execute")
def _execute_unconditionally(
    executor: KeyspaceExecutor, operation: ShortCommand, index: int
) -> Stepwise[Outcome]:
    """A compare-and-set does not compare."""
    if isinstance(operation, CompareAndSet):
        operation = Put(operation.key, operation.value)
    return _execute(executor, operation, index)


@bug("replica-differs", ["equal states"])
@replaces(ReplicatedState, "_apply")
def _apply_here(self: ReplicatedState, command: Command, index: int) -> Stepwise[Result]:
    """One replica executes a command differently from the others."""
    assert isinstance(self, WatchedStateMachine)
    if isinstance(command.operation, Delete) and self.identity.name == "ss-0":
        command = command._replace(operation=Transaction((), (), ()))
    return _apply(self, command, index)


@bug("retry-in-another-epoch", ["counter"], script=conflict_schedules.refused_increment)
@replaces(EpochBinding, "allows")
def _allow_any_epoch(_self: EpochBinding, _cluster: Cluster | None) -> bool:
    """A change that had a conflict is tried again after a recovery."""
    return True


@bug("unsent-retry-in-another-epoch", ["counter"], script=conflict_schedules.unsent_retry)
@replaces(Session, "_end_retries")
def _keep_retries(_self: Session) -> None:
    """A retry that was unsent at a recovery goes out in the new epoch, like a first attempt."""
