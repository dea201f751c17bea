"""Decides which commands are executed while a restore is pending. Changing these rules changes the
result of replaying existing logs.
"""

from typing import Final

from raftudp.core.store import commands
from raftudp.core.store.keys import commands as keyspace
from raftudp.core.store.keys.key_value_store import KeyValueStore
from raftudp.core.store.keys.records import lease_of
from raftudp.core.store.restores.commands import RESTORE_OPERATIONS, Keeping
from raftudp.core.store.restores.kept_keys import OPEN_PREFIXES, has_kept_prefix
from raftudp.limits import TOKEN_RECORD_PREFIX

_ALWAYS_EXECUTED: Final = frozenset(
    {*RESTORE_OPERATIONS, *commands.OF_LEADERS, commands.OpenSession}
)


def revoked_token(operation: commands.Operation) -> bytes | None:
    """Return the key of the token record if the operation revokes an access token, and otherwise
    None. Deleting or emptying the record counts. So does a compare-and-set that shortens it, which
    removes one of its two tokens.
    """
    match operation:
        case commands.Delete(key) | commands.Put(key, b"") if key.startswith(TOKEN_RECORD_PREFIX):
            return key
        case commands.CompareAndSet(key, bytes(before), after) if len(after) < len(before):
            return key if key.startswith(TOKEN_RECORD_PREFIX) else None
        case _:
            return None


def is_release(operation: commands.Operation, keeping: Keeping, store: KeyValueStore) -> bool:
    """Whether a command only revokes a lease or deletes single keys, and the pending restore would
    keep that lease or those keys. Such a command may be an unlock.

    Few programs repeat an unlock that has failed, so its lock would stay held after the restore.
    """

    def stays(key: bytes) -> bool:
        record = store.records.get(key)
        if record is None:
            return False
        is_held = keeping.has_living_leases and lease_of(record) != 0
        return is_held or has_kept_prefix(key, keeping)

    match operation:
        case keyspace.RevokeLease():
            return keeping.has_living_leases
        case commands.Delete(key):
            return stays(key)
        case commands.Transaction(_, puts, deletes):
            return not puts and all(map(stays, deletes))
        case keyspace.Txn():
            for part in operation.parts():
                if isinstance(part, keyspace.PutKey):
                    return False
                if isinstance(part, keyspace.DeleteRange) and (part.end or not stays(part.key)):
                    return False
            return True
        case _:
            return False


def is_executed(operation: commands.Operation, *, is_closed: bool) -> bool:
    """Whether a command may be executed while a restore is pending. `revoked_token` and
    `is_release` allow some further commands.

    `is_closed` means that the restore blocks reads too. A command is then also refused if its
    result could report a key, lease or revision as absent only because it is not restored yet.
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
            named = [key for key, _ in puts]
            if is_closed:
                named += [key for key, _ in expected]
            return all(key.startswith(OPEN_PREFIXES) for key in (*named, *deletes))
        case keyspace.Txn():
            return not (is_closed or operation.may_write)
        case _:
            return type(operation) in _ALWAYS_EXECUTED
