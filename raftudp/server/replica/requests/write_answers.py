"""Makes the answers to the commands of clients, from their results or refusals."""

from typing import Final

from raftudp.common.tuples import make
from raftudp.core.store.commands import (
    DECLARATIONS,
    CallStatus,
    CommandKey,
    Operation,
    Outcome,
    PutWithTtl,
    Result,
    Transaction,
)
from raftudp.core.store.keys.commands import (
    KeyspaceOperation,
    is_keyspace_operation,
)
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.core.store.work import (
    Stepwise,
    work_of,
)
from raftudp.errors import EncodeError
from raftudp.formats.encoding.keyspace import encode_result
from raftudp.formats.wire.client_messages import (
    Called,
    RefusalReason,
    SessionOpened,
    WriteResult,
)
from raftudp.limits import (
    LOCK_PREFIX,
)
from raftudp.server.replica.expiry.switch_lookahead import EarlyResult
from raftudp.server.replica.received import Origin, RequestReport
from raftudp.server.replica.requests.keyspace_requests import KeyspaceRequests
from raftudp.server.replica.requests.lock_queues import LockQueues
from raftudp.server.replica.response_batcher import ResponseBatcher, encoding_work
from raftudp.server.replica.scheduling.turns import WorkQueues

_NOT_REPORTED: Final = frozenset(
    {RefusalReason.NOT_LEADER, RefusalReason.STORE_FULL, RefusalReason.RESTORING}
)
"""The refusal reasons that are not logged for each write, because they are normal or their cause is
logged once.
"""


class WriteAnswers:
    """Queues the answers to commands, and the reports on them for the log."""

    def __init__(
        self,
        state_machine: ReplicatedState,
        responses: ResponseBatcher,
        reports: list[RequestReport],
        *,
        keyspace: KeyspaceRequests,
        lock_queues: LockQueues,
        turns: WorkQueues,
    ) -> None:
        self._state_machine = state_machine
        self.responses: Final = responses
        self._reports = reports
        self._keyspace = keyspace
        self._lock_queues = lock_queues
        self._turns = turns
        self.served = 0
        """The number of results that this instance has sent, including repeated ones."""

    def answer(
        self, origin: Origin, key: CommandKey, result: Result, now_us: int, operation: Operation
    ) -> int:
        """Answer a command. Returns the units of work used for the bytes of the answer."""
        self.served += 1
        client_id, _, sequence = key
        outcome, index = result
        if outcome is Outcome.ANSWERED:
            return self._answer_call(origin, key, index)

        if outcome is Outcome.DONE and not sequence:
            self._answer_opening(origin, client_id, index)
            return 0

        revision = self._state_machine.revision_at(index)
        if outcome is Outcome.DONE and not DECLARATIONS[type(operation)].has_plain_result:
            if is_keyspace_operation(operation):
                self._answer_with_receipt(origin, key, operation, index, now_us)
                return 0
            if (receipt := self._lock_receipt(operation, revision, now_us)) is not None:
                called = Called(client_id, sequence, revision, CallStatus.DONE, receipt)
                self.responses.add_called(origin, called)
                return 0

        written = make(WriteResult, (sequence, outcome, revision))
        self.responses.add_written(origin, client_id, written)
        return 0

    def _answer_opening(self, origin: Origin, client_id: bytes, opened_at: int) -> None:
        machine = self._state_machine
        used = machine.own_machine.in_use
        version = used.version if used and used == machine.own_machine.latest else None
        self.responses.add(origin, SessionOpened(client_id, opened_at, machine.level, version))

    def _answer_with_receipt(
        self, origin: Origin, key: CommandKey, operation: KeyspaceOperation, index: int, now_us: int
    ) -> None:
        client_id, _, sequence = key
        head = (client_id, sequence, self._state_machine.revision_at(index), CallStatus.DONE)
        try:
            data = self._keyspace.result_of(operation, index)
        except EncodeError as error:
            self.responses.add_failure(origin, Called(*head, b""), error)
            return

        if isinstance(data, bytes):
            self.responses.add_called(origin, make(Called, (*head, data)))
        else:  # if the queues have no room for the job, the client repeats the command
            steps = self._answer_later(origin, Called(*head, b""), data)
            self._turns.add((origin.process, Called), (origin, key), steps, now_us)

    def _lock_receipt(self, done: Operation, revision: int, now_us: int) -> bytes | None:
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
            data = yield from steps
            called = called._replace(data=data)
        except EncodeError as error:
            self.responses.add_failure(origin, called, error)
            return 0
        self.responses.add_called(origin, called)
        return encoding_work(called)

    def _answer_call(self, origin: Origin, key: CommandKey, revision: int) -> int:
        """Send what a user's own state machine answered. Returns the units of work used."""
        client_id, _, sequence = key
        answer = self._state_machine.call_answer(revision)
        assert answer is not None, "it is kept as long as the result"
        self.responses.add_called(origin, Called(client_id, sequence, revision, *answer))
        return work_of(0, len(answer.data))

    def answer_early(self, origin: Origin, key: CommandKey, result: EarlyResult) -> None:
        """Answer a committed command that is not applied yet."""
        client_id, _, sequence = key
        revision, receipt = result
        self.served += 1

        if not sequence:
            self._answer_opening(origin, client_id, revision)
        elif receipt is None:
            written = WriteResult(sequence, Outcome.DONE, revision)
            self.responses.add_written(origin, client_id, written)
        else:
            called = Called(client_id, sequence, revision, CallStatus.DONE, b"")
            try:
                self.responses.add(origin, called._replace(data=encode_result(receipt, ())))
            except EncodeError as error:
                self.responses.add_failure(origin, called, error)

    def refuse(
        self, origin: Origin, key: CommandKey, attempt: int, reason: RefusalReason, duration_us: int
    ) -> None:
        """Refuse a command, and report that unless the reason is a usual one."""
        client_id, _, sequence = key
        self.responses.add_write_refused(origin, client_id, attempt, reason, sequence)
        if reason not in _NOT_REPORTED:
            self.report(origin, key, reason.label, duration_us)

    def report(self, origin: Origin, key: CommandKey, outcome: str, duration_us: int) -> None:
        """Queue a line for the log about a command that was slow or has failed."""
        client_id, _, sequence = key
        report = RequestReport(
            kind="write",
            origin=origin,
            request=sequence,
            outcome=outcome,
            client_id=client_id,
            duration_us=duration_us,
        )
        self._reports.append(report)
