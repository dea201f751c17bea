"""Reports the writes that change gateway tokens, for the audit log. A gateway can't report these
writes, because they go directly to a replica.
"""

from __future__ import annotations

from raftudp.core.store.commands import CommandKey, Operation, changed_keys
from raftudp.core.store.keys.commands import DeletePrefix
from raftudp.core.store.keys.intervals import prefix_end
from raftudp.core.store.keys.visibility import deletable_intervals
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.limits import TOKEN_RECORD_PREFIX
from raftudp.server.replica.received import Origin, RequestReport


class TokenAudit:
    """Tracks the proposed commands that change gateway tokens, and reports their outcomes."""

    def __init__(self, state_machine: ReplicatedState, reports: list[RequestReport]) -> None:
        self._state_machine = state_machine
        self._reports = reports
        self.pending: dict[CommandKey, list[RequestReport]] = {}
        """The audit reports of token changes that wait for the outcome of their command, by
        command.
        """

    def begin(self, origin: Origin, command: CommandKey, operation: Operation) -> None:
        """Prepare an audit report for each gateway token that a proposed command may change."""
        client_id, _, sequence = command
        for key, is_deleted in self._changes(operation):
            if key.startswith(TOKEN_RECORD_PREFIX):
                exists = self._state_machine.store.records.get(key) is not None
                if is_deleted:
                    kind = "remove-token"
                elif exists:
                    kind = "change-token"
                else:
                    kind = "add-token"
                report = RequestReport(kind, origin, client_id, sequence, "", 0, key)
                self.pending.setdefault(command, []).append(report)

    def end(self, key: CommandKey, outcome: str) -> None:
        """Queue a command's audit reports with its `outcome`: `done`, `not done` or `unknown`."""
        self._reports += (one._replace(outcome=outcome) for one in self.pending.pop(key, ()))

    def cancel(self, key: CommandKey) -> None:
        """Discard the audit reports of a command that did not reach the log, for example because
        another replica leads.
        """
        self.pending.pop(key, None)

    def _changes(self, operation: Operation) -> list[tuple[bytes, bool]]:
        """The keys that an operation may change, and for each whether it is deleted."""
        if not isinstance(operation, DeletePrefix):
            return changed_keys(operation)
        records = self._state_machine.store.records
        first = TOKEN_RECORD_PREFIX
        return [
            (key, True)
            for start, end in deletable_intervals(operation.prefix)
            for key in records.keys_between(max(start, first), min(end, prefix_end(first)))
        ]
