"""Which commands go on while a restore is pending. A change here changes what a log means."""

from __future__ import annotations

from typing import Final

from raftudp.limits import TOKEN_RECORD_PREFIX
from raftudp.store import commands
from raftudp.store.keys import commands as keyspace
from raftudp.store.restores.commands import RESTORE_OPERATIONS
from raftudp.store.restores.kept_keys import OPEN_PREFIXES

_ALWAYS_EXECUTED: Final = frozenset(
    {*RESTORE_OPERATIONS, *commands.OF_LEADERS, commands.OpenSession}
)


def revoked_token(operation: commands.Operation) -> bytes | None:
    """The key of the token that a command revokes, if it does. A record becomes shorter when one of
    its two tokens is removed.
    """
    match operation:
        case commands.Delete(key) | commands.Put(key, b"") if key.startswith(TOKEN_RECORD_PREFIX):
            return key
        case commands.CompareAndSet(key, bytes(before), after) if len(after) < len(before):
            return key if key.startswith(TOKEN_RECORD_PREFIX) else None
        case _:
            return None


def is_executed(operation: commands.Operation, *, is_closed: bool) -> bool:
    """Whether any other command is executed during a restore. `is_closed`: data can't be read
    either, so no outcome may say that a key, a lease or a revision is absent.
    """
    match operation:
        case commands.RenewTtl(key):
            return not is_closed or key.startswith(OPEN_PREFIXES)
        case keyspace.KeepLease() | keyspace.Compact():
            return not is_closed
        case (
            commands.Put(key)
            | commands.Delete(key)
            | commands.CompareAndSet(key)
            | commands.PutWithTtl(key)
            | keyspace.PlainPut(key)
            | keyspace.DeletePrefix(key)
        ):
            return key.startswith(OPEN_PREFIXES)
        case commands.Transaction(expected, puts, deletes):
            named = [key for key, _ in (*puts, *(expected if is_closed else ()))]
            return all(key.startswith(OPEN_PREFIXES) for key in (*named, *deletes))
        case keyspace.Txn():
            return not (is_closed or operation.may_write)
        case _:
            return type(operation) in _ALWAYS_EXECUTED
