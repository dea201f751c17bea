"""The limits of logs and snapshots below feature level 6."""

from raftudp.limits import (
    APPEND_ENTRIES_OVERHEAD_BYTES,
    BODY_BYTES_MINIMUM,
    CALL_BYTES_MAXIMUM,
    COMMAND_BYTES_MAXIMUM,
    COMMITTED_PER_STEP_MAXIMUM,
    ENTRY_OVERHEAD_BYTES,
    ENTRY_PIECES_MAXIMUM,
    KIB,
    MIB,
    QUERY_RESULT_BYTES_MAXIMUM,
)

KEY_BYTES_OLD = 1 * KIB
VALUE_BYTES_OLD = 1 * MIB
COMMAND_BYTES_OLD = KEY_BYTES_OLD + 2 * VALUE_BYTES_OLD + 128
"""The maximum size of a command in a log below feature level 6. `KEY_BYTES_OLD` and
`VALUE_BYTES_OLD` apply to such a log too.
"""
ENTRY_DATA_BYTES_MAXIMUM = 768
"""The maximum size of an entry's data below feature level 6. There, a larger command is several
entries.
"""

assert max(CALL_BYTES_MAXIMUM, QUERY_RESULT_BYTES_MAXIMUM) + KIB <= COMMAND_BYTES_OLD
assert ENTRY_PIECES_MAXIMUM * ENTRY_DATA_BYTES_MAXIMUM >= COMMAND_BYTES_MAXIMUM
assert -(-COMMAND_BYTES_MAXIMUM // ENTRY_DATA_BYTES_MAXIMUM) < COMMITTED_PER_STEP_MAXIMUM
assert BODY_BYTES_MINIMUM >= (
    APPEND_ENTRIES_OVERHEAD_BYTES + ENTRY_OVERHEAD_BYTES + ENTRY_DATA_BYTES_MAXIMUM
), "the largest entry must fit into the smallest datagram"
