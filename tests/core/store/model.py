"""A simple model of the store, without optimisations, to compare the real one with."""

from dataclasses import dataclass, field

from raftudp.core.store.commands import (
    Command,
    CompareAndSet,
    Delete,
    ExpireKey,
    OpenSession,
    Operation,
    Outcome,
    Put,
    PutWithTtl,
    RenewTtl,
    Result,
    Transaction,
)
from raftudp.core.store.keys.items import Item


@dataclass
class ModelSession:
    """A session that keeps all results and only records which ones should have been dropped."""

    opened_at: int
    last_used: int
    first_incomplete: int = 1
    results: dict[int, Result] = field(default_factory=dict)


@dataclass
class Model:
    """A dict of items, and all open sessions."""

    sessions_maximum: int
    outstanding_maximum: int
    items: dict[bytes, Item] = field(default_factory=dict)
    sessions: dict[bytes, ModelSession] = field(default_factory=dict)
    level: int = 0
    renewals: dict[bytes, tuple[int, int]] = field(default_factory=dict)
    """The latest renewal and the time to live, of keys that have one."""
    latest_token: int = 0

    def apply(self, command: Command, index: int) -> Result:
        """Apply the command that is complete at `index`."""
        if isinstance(command.operation, OpenSession):
            return self._open(command.client_id, index)
        levels = {Transaction: 1, PutWithTtl: 2, RenewTtl: 2, ExpireKey: 2}
        if self.level < levels.get(type(command.operation), 0):
            return Result(Outcome.INVALID, index)
        if isinstance(command.operation, ExpireKey):
            return Result(self._expire(command.operation), index)
        session = self.sessions.get(command.client_id)
        if session is None or session.opened_at != command.opened_at:
            return Result(Outcome.SESSION_EXPIRED, index)
        session.last_used = index
        session.first_incomplete = max(session.first_incomplete, command.first_incomplete)
        if command.sequence < session.first_incomplete:
            return Result(Outcome.SEQUENCE_FORGOTTEN, index)
        if command.sequence - session.first_incomplete >= self.outstanding_maximum:
            return Result(Outcome.TOO_MANY_OUTSTANDING, index)
        if command.sequence not in session.results:
            before = self.items
            renewals = self.renewals
            self.items = dict(before)
            self.renewals = dict(renewals)
            outcome = self._execute(command.operation, index)
            for key in renewals:
                if self.items.get(key) != before[key] and self.renewals[key] == renewals[key]:
                    del self.renewals[key]  # an ordinary change ends the time to live
            session.results[command.sequence] = Result(outcome, index)
        return session.results[command.sequence]

    def _expire(self, operation: ExpireKey) -> Outcome:
        if self.renewals.get(operation.key, (None,))[0] != operation.renewed_at:
            return Outcome.DIFFERENT
        del self.items[operation.key], self.renewals[operation.key]
        return Outcome.DONE

    def _open(self, client_id: bytes, index: int) -> Result:
        session = self.sessions.setdefault(client_id, ModelSession(index, index))
        session.last_used = index
        if len(self.sessions) > self.sessions_maximum:
            oldest = min(self.sessions, key=lambda client: self.sessions[client].last_used)
            del self.sessions[oldest]
        return Result(Outcome.DONE, session.opened_at)

    def _execute(self, operation: Operation, index: int) -> Outcome:
        assert not isinstance(operation, OpenSession)
        if isinstance(operation, Transaction):
            return self._transact(operation, index)
        item = self.items.get(operation.key)
        if isinstance(operation, PutWithTtl | RenewTtl):
            return self._lease(operation, item, index)
        if isinstance(operation, Delete):
            self.items.pop(operation.key, None)
            return Outcome.DONE if item else Outcome.ABSENT
        if isinstance(operation, CompareAndSet):
            if (item.value if item else None) != operation.expected:
                return Outcome.DIFFERENT
        else:
            assert isinstance(operation, Put)
        self.items[operation.key] = Item(operation.key, operation.value, index)
        return Outcome.DONE

    def _lease(self, operation: PutWithTtl | RenewTtl, item: Item | None, index: int) -> Outcome:
        if isinstance(operation, RenewTtl):
            if operation.key not in self.renewals:
                return Outcome.DIFFERENT
            if item is None or operation.expected not in (item.value, item.revision):
                return Outcome.DIFFERENT
        else:
            value, revision = (item.value, item.revision) if item else (None, 0)
            if operation.expected is not None and operation.expected not in (value, revision):
                return Outcome.DIFFERENT
            value = operation.value
            if operation.token_minimum is not None:
                self.latest_token = max(self.latest_token + 1, operation.token_minimum)
                value = f"{self.latest_token} ".encode() + value
            self.items[operation.key] = Item(operation.key, value, index)
        self.renewals[operation.key] = (index, operation.ttl_ms)
        return Outcome.DONE

    def _transact(self, transaction: Transaction, index: int) -> Outcome:
        for key, expected in transaction.expected:
            item = self.items.get(key)
            value, revision = (item.value, item.revision) if item else (None, 0)
            if expected not in (value, revision):
                return Outcome.DIFFERENT
        changed = {key: Item(key, value, index) for key, value in transaction.puts}
        kept = {k: item for k, item in self.items.items() if k not in transaction.deletes}
        self.items = kept | changed
        return Outcome.DONE
