"""Handles the writes of clients, from their arrival to their result. A write is proposed once. If
it was sent several times, the latest request is answered.

1. `receive` checks each command.
2. `core_inputs` proposes the commands of an iteration. `handle_core_answer` learns whether the core
   has appended them.
3. When commands are committed and applied, `Applier` calls `applied`, which makes the answers.

A `key` in this file identifies a command (`CommandKey`). It is not a key of the store.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from typing import Final, NamedTuple
from unicodedata import ucd_3_2_0

from raftudp.common.histogram import Durations
from raftudp.common.tuples import make
from raftudp.core.consensus.inputs import CommandsProposed
from raftudp.core.consensus.outputs import Refusal
from raftudp.core.store.commands import (
    OF_LEADERS,
    CallStatus,
    Command,
    CommandKey,
    CompareAndSet,
    Delete,
    OpenSession,
    Operation,
    Outcome,
    Put,
    PutWithTtl,
    RenewTtl,
    RestoreMachine,
    Result,
    Transaction,
    decoding_work,
)
from raftudp.core.store.keys.commands import (
    AdvanceRevision,
    DeletePrefix,
    GrantLease,
    Increment,
    KeepLease,
    KeyspaceOperation,
    PlainPut,
    Txn,
    is_keyspace_operation,
)
from raftudp.core.store.keys.revisions import revision_by_clock
from raftudp.core.store.restores.commands import BeginRestore, RestoreBlock, SwitchRestore
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.core.store.work import (
    CHANGE_WORK,
    COMMAND_WORK,
    REFUSAL_WORK,
    STEP_WORK,
    Stepwise,
    work_of,
)
from raftudp.errors import DecodeError, EncodeError
from raftudp.feature_level import SERVING_LEVEL
from raftudp.formats.encoding.keyspace import encode_result
from raftudp.formats.encoding.records import with_operation
from raftudp.formats.wire.client_messages import (
    NO_PROCESS,
    Called,
    RefusalReason,
    SessionOpened,
    Write,
    WriteResult,
)
from raftudp.limits import (
    INTEGER_MAXIMUM,
    ITERATION_SHARE_WORK,
    LOCK_PREFIX,
    PENDING_WRITES_MAXIMUM,
    SMALL_WORK,
    TOKEN_MINIMUM_MAXIMUM,
    TOKEN_RECORD_PREFIX,
)
from raftudp.server.replica.expiry.switch_lookahead import EarlyResult
from raftudp.server.replica.expiry.ttl_expiry import TtlExpiry
from raftudp.server.replica.guards.application_rights import may_run
from raftudp.server.replica.guards.data_limit import DataLimit
from raftudp.server.replica.guards.token_audit import TokenAudit
from raftudp.server.replica.received import Origin, RequestReport
from raftudp.server.replica.requests.keyspace_requests import KeyspaceRequests
from raftudp.server.replica.requests.lock_queues import LockQueues
from raftudp.server.replica.response_batcher import ResponseBatcher, encoding_work
from raftudp.server.replica.scheduling.budget import WorkBudget
from raftudp.server.replica.scheduling.log_work import LogWork
from raftudp.server.replica.scheduling.turns import WorkQueues

SLOW_US: Final = 100_000
"""The duration above which a request is logged as slow."""
_ALWAYS_SLOW: Final = (RestoreBlock, SwitchRestore)
_NOT_REPORTED: Final = frozenset(
    {RefusalReason.NOT_LEADER, RefusalReason.STORE_FULL, RefusalReason.RESTORING}
)
"""The refusal reasons that are not logged for each write, because they are normal or their cause is
logged once.
"""
FAILURES: Final = frozenset(Outcome) - {
    Outcome.DONE,
    Outcome.ABSENT,
    Outcome.DIFFERENT,
    Outcome.ANSWERED,
    Outcome.RESTORING,
}

RENEWALS_RESERVE: Final = 4_096
"""The number of renewals of locks and leases that may be pending beyond the limit at which other
requests are refused as OVERLOADED. The reads of tokens and rights may use this reserve too.
"""
_RENEWALS: Final = frozenset({RenewTtl, KeepLease})
_WITH_TTL: Final = frozenset({PutWithTtl, Increment, GrantLease})
_PUTS: Final = frozenset({Put, PlainPut})
_WITH_PLAIN_RESULT: Final = frozenset({Put, PlainPut, Delete, CompareAndSet})
"""The operations that are always answered with a `WriteResult`."""
_PREPARED: Final = frozenset({Transaction, PutWithTtl, SwitchRestore, AdvanceRevision})
"""The operations that `_prepare` must see."""
_ALWAYS_AUDITED: Final = frozenset({DeletePrefix, SwitchRestore})
_MAY_BE_INVALID: Final = frozenset({*OF_LEADERS, RestoreMachine})
_BYTES_PER_WORK: Final = 384
"""The number of bytes of a command that count as one unit of work. They cost more than other bytes,
because they go to each follower and to the disk.
"""
_OF_MANY_KEYS: Final = frozenset({Transaction, Txn, BeginRestore, RestoreBlock})
"""The operations for which `receive` checks the data limit even while the limit is not near."""
PROPOSAL: Final = "writes"
"""The token of the `CommandsProposed` with the clients' writes of one iteration. The core returns
it with its answer.
"""


@dataclass(slots=True)
class ProposedWrite:
    """A Write whose new commands are proposed, and the client that gets their results."""

    origin: Origin
    attempt: int
    received_us: int
    proposal: int
    """The serial number of the proposal (the writes of one iteration) that contains these commands.
    """
    keys: list[CommandKey]


class Postponed(NamedTuple):
    """Commands that were neither accepted nor refused. The caller must pass them to
    `WriteRequests.receive` again later.
    """

    write: Write
    is_long: bool


class WriteRequests:
    """The writes that this process has not answered yet.

    All writes that arrive in one iteration are proposed together.
    """

    def __init__(
        self,
        process: bytes,
        state_machine: ReplicatedState,
        responses: ResponseBatcher,
        reports: list[RequestReport],
        data_limit: DataLimit,
        *,
        lock_queues: LockQueues,
        keyspace: KeyspaceRequests,
        ttl_expiry: TtlExpiry,
        log_work: LogWork,
        turns: WorkQueues,
        budget: WorkBudget,
        time_of_day_us: Callable[[], int],
    ) -> None:
        self._process = process
        self._state_machine = state_machine
        self._responses = responses

        self.pending: dict[CommandKey, ProposedWrite] = {}
        """The request to answer for each command that is proposed, or about to be, and has no
        result yet.
        """
        self.early_results: dict[CommandKey, EarlyResult] = {}
        """The results that were computed in advance for commands that wait behind a
        `SwitchRestore`, by command. `SwitchRenewals` empties it when they are applied.
        """
        self._gathered: list[bytes] = []
        """Commands to propose in this iteration."""
        self._proposed: list[ProposedWrite] = []
        """The requests to refuse if the core refuses the proposal."""
        self._proposal = 0
        """The serial number of the proposal for which writes are being collected. It grows when the
        core has accepted or refused that proposal.
        """

        self._refusal_of_new: RefusalReason | None = None
        """The reason for which this iteration refuses all new commands but `OpenSession`."""

        self._log_work = log_work
        self._turns = turns
        self._budget = budget
        self._reports = reports
        self._audit = TokenAudit(state_machine, reports)
        self.data_limit = data_limit
        self._lock_queues = lock_queues
        self._keyspace = keyspace
        self._ttl_expiry = ttl_expiry
        self._time_of_day_us = time_of_day_us

        self.served = 0
        """The number of results that this instance has sent for commands, including repeated ones.
        """
        self.durations = Durations()
        """The times from the acceptance of a command to its result."""

    def __len__(self) -> int:
        return len(self.pending)

    def begin_iteration(self, *, leads: bool) -> None:
        """Update what holds for all writes of an iteration, before its first `receive`."""
        self.data_limit.begin_iteration(leads=leads)
        self._refusal_of_new = self._keyspace.refusal_of_all()
        if not self.pending:
            self._state_machine.forget_decoded()

    def receive(
        self,
        origin: Origin,
        write: Write,
        now_us: int,
        *,
        refusal: RefusalReason | None = None,
        may_be_long: bool = True,
    ) -> tuple[list[Postponed], int]:
        """Handle a Write: answer commands whose result is known, and collect the others for a
        proposal. If `refusal` is given, refuse all commands. Returns the postponed commands, and
        the units of work used.

        Commands beyond the first `STEP_WORK` units of work are postponed. Commands that are
        expensive to apply are postponed too, if `LogWork.has_room` or `may_be_long` is false.
        Raises DecodeError, and changes nothing, unless the Write has valid commands of one client.
        """
        state_machine = self._state_machine
        pending = self.pending
        process, attempt, encoded = write
        keys: list[CommandKey] = []
        proposed = ProposedWrite(origin, attempt, now_us, self._proposal, keys)
        is_application = origin.is_application

        commands, work = self._read_commands(encoded)
        work += CHANGE_WORK * len(commands) if is_application else 0
        postponed = [_rest_of(write, len(commands))] if len(commands) < len(encoded) else []

        for data, (client_id, opened_at, sequence, _, operation) in commands:
            key = (client_id, opened_at, sequence)
            if is_application and not may_run(operation):
                self._refuse(origin, key, attempt, RefusalReason.FORBIDDEN, 0)
            elif refusal:
                self._refuse(origin, key, attempt, refusal, 0)
            # The order of these checks matters. A write that is pending or has a result must never
            # be refused as new: its client would report "not done" for a write that was executed.
            elif key in pending:
                pending[key] = replace(pending[key], origin=origin)
                # A command that arrives twice in one iteration is refused twice.
                if pending[key].proposal == self._proposal:
                    keys.append(key)
            elif (result := state_machine.result_of(client_id, opened_at, sequence)) is not None:
                # Below `SERVING_LEVEL`, the revision of the result is not known yet. The client
                # asks again.
                if state_machine.level >= SERVING_LEVEL or type(operation) is OpenSession:
                    work += self._answer(origin, key, result, now_us, operation)
            elif key in self.early_results:
                self._tell_early(origin, key, now_us)
            elif process != self._process:
                self._answer_for_other_process(origin, write, key, operation)
            elif self._refusal_of_new and type(operation) is not OpenSession:
                self._refuse(origin, key, attempt, self._refusal_of_new, 0)
            else:
                apply_work = state_machine.work_of(operation)
                if type(operation) in _WITH_TTL and self._adds_to_late_expiry(operation, now_us):
                    apply_work = ITERATION_SHARE_WORK  # so only a few enter the log at a time
                if apply_work > SMALL_WORK and not (may_be_long and self._log_work.has_room):
                    postponed.append(Postponed(write._replace(commands=(data,)), is_long=True))
                elif reason := self._refusal_of(key, operation):
                    self._refuse(origin, key, attempt, reason, 0)
                else:
                    pending[key] = proposed
                    keys.append(key)
                    work += self._gather(origin, key, data, operation, apply_work, now_us=now_us)

        if keys:
            self._proposed.append(proposed)
        return postponed, work

    def _adds_to_late_expiry(self, operation: Operation, now_us: int) -> bool:
        """Whether the expiry of keys or leases has a backlog, and this command would create another
        key or lease that must expire.
        """
        if not (self._ttl_expiry.is_late(now_us) or self._keyspace.expiry.is_late(now_us)):
            return False
        match operation:
            case PutWithTtl(key, ttl_ms=ttl_ms) | Increment(key, ttl_ms=ttl_ms):
                return ttl_ms > 0 and self._state_machine.ttls.get(key) is None
            case _:
                return True

    def _read_commands(self, encoded: Sequence[bytes]) -> tuple[list[tuple[bytes, Command]], int]:
        """Decode the commands of a Write, until the work reaches `STEP_WORK`. Returns these
        commands, each after its encoding, and the units of work used.
        """
        commands = []
        work = 0
        for data in encoded:
            command = self._state_machine.read_command(data)
            commands.append((data, command))

            work += CHANGE_WORK + len(data) // _BYTES_PER_WORK
            if type(command.operation) not in _PUTS:
                work += COMMAND_WORK + 2 * decoding_work(command.operation)  # it is checked too
            if work >= STEP_WORK:
                break

        if len(commands) != 1 and len({command.client_id for _, command in commands}) != 1:
            raise DecodeError("a Write must have commands of one client only")
        return commands, work

    def _gather(
        self,
        origin: Origin,
        key: CommandKey,
        data: bytes,
        operation: Operation,
        apply_work: int,
        *,
        now_us: int,
    ) -> int:
        """Add a command to the proposal, and return the units of work to charge for it now. A cheap
        command is charged its `apply_work`, so that the log does not grow faster than it is
        applied. An expensive command is charged 0, and counted in `LogWork` instead.
        """
        # Searching is cheaper than listing the keys of each command.
        if data.find(TOKEN_RECORD_PREFIX) >= 0 or type(operation) in _ALWAYS_AUDITED:
            self._audit.begin(origin, key, operation)
        if type(operation) in _PREPARED:
            data = self._prepare(origin, data, operation, now_us)
        self._gathered.append(data)

        if apply_work <= SMALL_WORK:
            return apply_work
        self._log_work.add(apply_work)
        return 0

    def _refusal_of(self, key: CommandKey, operation: Operation) -> RefusalReason | None:
        """Return the reason to refuse a new command, or None if it may be proposed."""
        kind = type(operation)
        excess = len(self.pending) - PENDING_WRITES_MAXIMUM
        if excess >= 0 and (kind not in _RENEWALS or excess >= RENEWALS_RESERVE):
            self._budget.dropped += 1
            return RefusalReason.OVERLOADED

        if kind in _MAY_BE_INVALID:
            if type(operation) is not RestoreMachine or not self._is_portable(operation.name):
                return RefusalReason.INVALID

        # The store would refuse the command too. But in the log it would delay the restore.
        if self._state_machine.restore is not None and self._keyspace.is_current_leader:
            if self._state_machine.refuses(operation):
                return RefusalReason.RESTORING

        if self.data_limit.is_near or kind in _OF_MANY_KEYS:
            if not self.data_limit.admits(key, operation):
                return RefusalReason.STORE_FULL
        return None

    def _prepare(self, origin: Origin, data: bytes, operation: Operation, now_us: int) -> bytes:
        """Return the encoded command to propose, with the leader's adjustments.

        Fencing tokens and revision advances get a minimum from the time of day. An attempt to take
        a lock that is reserved for queued clients is changed so that it fails. The lock queues
        learn which keys a transaction deletes.
        """
        if type(operation) is Transaction:
            self._lock_queues.expect_releases(operation.deletes, now_us)
        elif type(operation) is PutWithTtl:
            self._lock_queues.early.confirm(origin, operation.key, now_us)
            is_attempt = operation.expected == 0 and operation.key.startswith(LOCK_PREFIX)
            if is_attempt and self._lock_queues.is_reserved(operation.key, now_us):
                # No key has this revision. So the attempt fails, and its client joins the queue.
                failing = operation._replace(expected=INTEGER_MAXIMUM)
                return with_operation(data, failing)
            return self._with_time(data, operation)
        elif type(operation) is SwitchRestore:
            switch = operation._replace(clock_revision=revision_by_clock(self._time_of_day_us()))
            return with_operation(data, switch)
        elif type(operation) is AdvanceRevision:
            timed = AdvanceRevision(
                max(operation.minimum, revision_by_clock(self._time_of_day_us()))
            )
            return with_operation(data, timed)
        return data

    def _is_portable(self, name: str) -> bool:
        """Whether all replicas can decode this name of a state machine class, whatever their
        version of Python.

        The decoder requires a printable name, and older versions of Python consider fewer
        characters printable. Two kinds of name are safe: those within Unicode 3.2, and that of the
        class which the replicas have loaded. A restore for any other class would fail anyway.
        """
        own = self._state_machine.own_machine.latest
        is_own = own is not None and own.name == name
        return is_own or all(ucd_3_2_0.category(character) != "Cn" for character in name)

    def _with_time(self, data: bytes, operation: PutWithTtl) -> bytes:
        """Return the encoded command, with the minimum of its fencing token raised to the time of
        day if it asks for a token. Tokens thus keep rising even after a loss of data, or in a new
        cluster.
        """
        if operation.token_minimum is None:
            return data
        minimum = max(operation.token_minimum, self._time_of_day_us())
        minimum = min(minimum, TOKEN_MINIMUM_MAXIMUM)
        operation = operation._replace(token_minimum=minimum)
        return with_operation(data, operation)

    def core_inputs(self) -> list[CommandsProposed]:
        """The input for the core: a proposal with the commands of this iteration."""
        if not self._gathered:
            return []
        gathered = self._gathered
        self._gathered = []
        return [make(CommandsProposed, (PROPOSAL, gathered))]

    def handle_core_answer(self, refusal: Refusal | None) -> None:
        """Handle the core's answer to this iteration's proposal. If the core has refused the
        proposal, send a refusal for each of its commands.

        Some commands may already have their result, because an earlier copy can be committed in the
        same step.
        """
        proposed = self._proposed
        self._proposed = []
        self._proposal += 1
        if refusal is None:
            return
        for write in proposed:
            for key in write.keys:
                self.pending.pop(key, None)
                self._audit.cancel(key)
                self.data_limit.forget(key)
                self._refuse(write.origin, key, write.attempt, RefusalReason(refusal), 0)

    def applied(self, results: Sequence[tuple[Command, Result]], now_us: int) -> int:
        """Answer those of the applied commands whose requests this process has. Returns the units
        of work used."""
        work = 0
        for (client_id, opened_at, sequence, _, operation), result in results:
            key = (client_id, opened_at, sequence)
            pending = self.pending.pop(key, None)
            if pending is None:
                continue

            outcome = result.outcome
            if self.data_limit.pending:
                self.data_limit.forget(key)
            if self._audit.pending:
                self._audit.end(key, "done" if outcome is Outcome.DONE else "not done")
            if outcome is Outcome.DIFFERENT and type(operation) is PutWithTtl:
                self._lock_queues.note_failed_attempt(operation.key, now_us)

            work += self._answer(pending.origin, key, result, now_us, operation)

            duration_us = now_us - pending.received_us
            self.durations.note(duration_us)
            is_slow = duration_us > SLOW_US and type(operation) not in _ALWAYS_SLOW
            if is_slow or outcome in FAILURES:
                self._report(pending.origin, key, outcome.name, duration_us)
        return work

    def answer_early(self, results: dict[CommandKey, EarlyResult], now_us: int) -> None:
        """Answer committed commands whose results are known before they are applied."""
        self.early_results |= results
        for key in results:
            if (pending := self.pending.pop(key, None)) is not None:
                self._audit.cancel(key)
                self.data_limit.forget(key)
                self.durations.note(now_us - pending.received_us)
                self._tell_early(pending.origin, key, now_us)

    def _tell_early(self, origin: Origin, key: CommandKey, now_us: int) -> None:
        client_id, _, sequence = key
        revision, receipt = self.early_results[key]
        if not sequence:
            self._answer(origin, key, Result(Outcome.DONE, revision), now_us)
            return

        self.served += 1
        if receipt is None:
            written = WriteResult(sequence, Outcome.DONE, revision)
            self._responses.add_written(origin, client_id, written)
        else:
            called = Called(client_id, sequence, revision, CallStatus.DONE, b"")
            try:
                self._responses.add(origin, called._replace(data=encode_result(receipt, ())))
            except EncodeError as error:
                self._responses.add_failure(origin, called, error)

    def refuse_pending(self, now_us: int) -> None:
        """Leadership is lost, so the outcome of pending writes is unknown: refuse them."""
        lost = self.pending
        self.pending = {}
        self._responses.add_later(self._refuse_lost(lost, now_us))
        for key in list(self._audit.pending):
            self._audit.end(key, "unknown")
        self.data_limit.forget_all()

    def _refuse_lost(self, lost: dict[CommandKey, ProposedWrite], now_us: int) -> Stepwise[None]:
        for key, pending in lost.items():
            duration_us = now_us - pending.received_us
            self._refuse(pending.origin, key, 0, RefusalReason.PENDING_LOST, duration_us)
            yield REFUSAL_WORK

    def _answer(
        self,
        origin: Origin,
        key: CommandKey,
        result: Result,
        now_us: int,
        operation: Operation | None = None,
    ) -> int:
        """Answer a command. Returns the units of work used for the bytes of the answer."""
        self.served += 1
        client_id, _, sequence = key
        outcome, index = result
        if outcome is Outcome.ANSWERED:
            return self._answer_call(origin, key, index)

        machine = self._state_machine
        revision = machine.revision_at(index)
        if outcome is Outcome.DONE and type(operation) not in _WITH_PLAIN_RESULT:
            if not sequence:
                self._answer_opening(origin, client_id, index)
                return 0
            if is_keyspace_operation(operation):
                self._answer_with_receipt(origin, key, operation, index, now_us)
                return 0
            if (receipt := self._lock_receipt(operation, revision, now_us)) is not None:
                called = Called(client_id, sequence, revision, CallStatus.DONE, receipt)
                self._responses.add_called(origin, called)
                return 0

        written = make(WriteResult, (sequence, outcome, revision))
        self._responses.add_written(origin, client_id, written)
        return 0

    def _answer_opening(self, origin: Origin, client_id: bytes, opened_at: int) -> None:
        machine = self._state_machine
        used = machine.own_machine.in_use
        version = used.version if used and used == machine.own_machine.latest else None
        self._responses.add(origin, SessionOpened(client_id, opened_at, machine.level, version))

    def _answer_with_receipt(
        self, origin: Origin, key: CommandKey, operation: KeyspaceOperation, index: int, now_us: int
    ) -> None:
        client_id, _, sequence = key
        head = (client_id, sequence, self._state_machine.revision_at(index), CallStatus.DONE)
        try:
            data = self._keyspace.result_of(operation, index)
        except EncodeError as error:
            self._responses.add_failure(origin, Called(*head, b""), error)
            return

        if isinstance(data, bytes):
            self._responses.add_called(origin, make(Called, (*head, data)))
        else:  # if the queues have no room for the job, the client repeats the command
            steps = self._answer_later(origin, Called(*head, b""), data)
            self._turns.add((origin.process, Called), (origin, key), steps, now_us)

    def _lock_receipt(self, done: Operation | None, revision: int, now_us: int) -> bytes | None:
        """Return the extra data for the answer to a lock's write, which saves the client a request.

        The data is the lock's value if the write took the lock and still holds it, and b"" if the
        write released a lock that no client wants. In all other cases the result is None.
        """
        match done:
            case PutWithTtl(key, expected=0, token_minimum=int()):
                # If the write is a repetition, another client may have the lock by now.
                item = None if self._state_machine.is_half_applied else self._state_machine.get(key)
                if item is not None and item.revision == revision:
                    return item.value
            case Transaction(deletes=[key]) if key.startswith(LOCK_PREFIX):
                if not self._lock_queues.is_wanted(key, now_us):
                    return b""
        return None

    def _answer_later(
        self, origin: Origin, called: Called, steps: Stepwise[bytes]
    ) -> Stepwise[int]:
        try:
            called = called._replace(data=(yield from steps))
        except EncodeError as error:
            self._responses.add_failure(origin, called, error)
            return 0
        self._responses.add_called(origin, called)
        return encoding_work(called)

    def _answer_call(self, origin: Origin, key: CommandKey, revision: int) -> int:
        """Send what a user's own state machine answered. Returns the units of work used."""
        client_id, _, sequence = key
        answer = self._state_machine.call_answer(revision)
        assert answer is not None, "it is kept as long as the result"
        self._responses.add_called(origin, Called(client_id, sequence, revision, *answer))
        return work_of(0, len(answer.data))

    def _refuse(
        self, origin: Origin, key: CommandKey, attempt: int, reason: RefusalReason, duration_us: int
    ) -> None:
        client_id, _, sequence = key
        self._responses.add_write_refused(origin, client_id, attempt, reason, sequence)
        if reason not in _NOT_REPORTED:
            self._report(origin, key, reason.label, duration_us)

    def _answer_for_other_process(
        self, origin: Origin, write: Write, key: CommandKey, operation: Operation
    ) -> None:
        """Answer a new command of a Write that is not addressed to this process."""
        if write.process == NO_PROCESS:
            self._answer_probe(origin, key, write.attempt, operation)
        else:
            # The earlier process may have refused this write, so that its client reported "not
            # done". A late copy of the datagram must not execute it now.
            self._refuse(origin, key, write.attempt, RefusalReason.OTHER_PROCESS, 0)

    def _answer_probe(
        self, origin: Origin, key: CommandKey, attempt: int, operation: Operation
    ) -> None:
        """Answer a client that asks about a command which this replica does not have.

        The refusal PENDING_LOST makes the client resend the command. No answer is sent if the
        resent command would fail. The original or its refusal may only be delayed, and a client
        that has sent a command twice must report a failure as an unknown outcome.
        """
        client_id, opened_at, sequence = key
        if sequence and (
            not self._state_machine.has_session(client_id, opened_at)
            or self._keyspace.refusal_of_all()
            or self._refusal_of(key, operation)
        ):
            return
        self.data_limit.forget(key)
        reason = RefusalReason.PENDING_LOST
        self._responses.add_write_refused(origin, client_id, attempt, reason, sequence)

    def _report(self, origin: Origin, key: CommandKey, outcome: str, duration_us: int) -> None:
        client_id, _, sequence = key
        self._reports.append(
            RequestReport("write", origin, client_id, sequence, outcome.lower(), duration_us)
        )


def _rest_of(write: Write, count: int) -> Postponed:
    """The commands of `write` after the first `count`."""
    return Postponed(write._replace(commands=write.commands[count:]), is_long=False)
