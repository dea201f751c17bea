"""Defines which commands are valid in a log below feature level 6.

Any other command changes nothing in such a log. This matches the earlier releases, which could not
decode it.
"""

from typing import Final

from raftudp.common.old_data.levels import (
    KEYSPACE,
    MACHINES,
    ONE_REVISION,
    TIMES_TO_LIVE,
    TRANSACTIONS,
)
from raftudp.common.old_data.limits import COMMAND_BYTES_OLD, KEY_BYTES_OLD, VALUE_BYTES_OLD
from raftudp.core.store.commands import (
    MACHINE_OPERATIONS,
    TTL_OPERATIONS,
    Operation,
    PutWithTtl,
    Transaction,
)
from raftudp.core.store.keys.commands import (
    KEYSPACE_OPERATIONS,
    AdvanceEpoch,
    FinishRestore,
    RestoreKey,
    RevokeLease,
    Txn,
)
from raftudp.limits import TOKEN_BYTES_MAXIMUM

_LEVELS: Final[dict[type[Operation], int]] = {
    Transaction: TRANSACTIONS,
    **dict.fromkeys(TTL_OPERATIONS, TIMES_TO_LIVE),
    **dict.fromkeys(MACHINE_OPERATIONS, MACHINES),
    **dict.fromkeys(KEYSPACE_OPERATIONS, KEYSPACE),
    FinishRestore: ONE_REVISION,
}


def first_level_of(operation: Operation) -> int:
    """The feature level, up to 6, that this operation needs, ignoring its size.

    `exceeds_old_limits` checks the size, and `core.store.commands.level_of` covers the levels above
    6.
    """
    if type(operation) is Txn and operation.within is not None:
        return ONE_REVISION
    if type(operation) is RevokeLease and operation.within is not None:
        return ONE_REVISION
    if type(operation) is RestoreKey and (operation.ttl_ms or operation.mod_revision):
        return ONE_REVISION
    if type(operation) is AdvanceEpoch and operation.confirmed is not None:
        return ONE_REVISION
    return _LEVELS.get(type(operation), 0)


def is_valid_at(level: int, operation: Operation, size_bytes: int) -> bool:
    """Whether a log with this level may have a command of this size."""
    if level >= ONE_REVISION:
        return True
    return level >= first_level_of(operation) and not exceeds_old_limits(operation, size_bytes)


def exceeds_old_limits(operation: Operation, size_bytes: int) -> bool:
    """Whether the command's size, or one of its keys or values, exceeds the limits of version
    0.5.0. Such a command needs the feature level `ONE_REVISION`.
    """
    if size_bytes <= KEY_BYTES_OLD:
        return False
    return size_bytes > COMMAND_BYTES_OLD or _has_large_field(operation)


def _has_large_field(part: object) -> bool:
    """Whether a key or value in `part` exceeds the old limits. `part` is an operation, or a
    comparison or step of a transaction.
    """
    if type(part) is Txn:
        elements = (*part.compares, *part.success, *part.failure)
        return any(map(_has_large_field, elements))

    key_maximum = KEY_BYTES_OLD
    value_maximum = VALUE_BYTES_OLD
    if type(part) is Transaction:
        pairs = (*part.expected, *part.puts)
        keys = [*part.deletes, *[key for key, _ in pairs]]
        values = [value for _, value in pairs]
    else:
        keys = [getattr(part, name, b"") for name in ("key", "end", "prefix")]
        values = [getattr(part, name, b"") for name in ("value", "expected", "operand")]
        if hasattr(part, "end"):
            key_maximum += 1  # a range may begin or end just above the longest key

    if type(part) is PutWithTtl and part.token_minimum is not None:
        if len(part.value) + TOKEN_BYTES_MAXIMUM > value_maximum:
            return True

    longest_key_bytes = max(map(len, keys), default=0)
    if longest_key_bytes > key_maximum:
        return True
    return any(type(value) is bytes and len(value) > value_maximum for value in values)
