"""The limits of earlier releases."""

from raftudp.limits import (
    APPEND_ENTRIES_OVERHEAD_BYTES,
    BACKUP_BLOCK_BYTES,
    BODY_BYTES_MINIMUM,
    CALL_BYTES_MAXIMUM,
    COMMAND_BYTES_MAXIMUM,
    COMMITTED_PER_STEP_MAXIMUM,
    ENTRY_OVERHEAD_BYTES,
    ENTRY_PIECES_MAXIMUM,
    KIB,
    LIST_BYTES_MAXIMUM,
    LIST_ITEMS_MAXIMUM,
    MIB,
    QUERY_RESULT_BYTES_MAXIMUM,
)

KEY_BYTES_OLD = 1 * KIB
VALUE_BYTES_OLD = 1 * MIB
COMMAND_BYTES_OLD = KEY_BYTES_OLD + 2 * VALUE_BYTES_OLD + 128
MESSAGE_BYTES_OLD = COMMAND_BYTES_OLD + 4 * KIB
"""The maximum size of a message for clients up to version 0.5.0. The limits of keys, values and
commands above apply to those clients too, and to a log below feature level 6.
"""
ENTRY_DATA_BYTES_MAXIMUM = 768
"""The maximum size of an entry's data below feature level 6. There, a larger command is several
entries.
"""

assert LIST_BYTES_MAXIMUM + 32 * LIST_ITEMS_MAXIMUM <= MESSAGE_BYTES_OLD, "old clients read pages"
assert max(CALL_BYTES_MAXIMUM, QUERY_RESULT_BYTES_MAXIMUM) + KIB <= COMMAND_BYTES_OLD
assert BACKUP_BLOCK_BYTES + 4 * KIB <= MESSAGE_BYTES_OLD
assert ENTRY_PIECES_MAXIMUM * ENTRY_DATA_BYTES_MAXIMUM >= COMMAND_BYTES_MAXIMUM
assert -(-COMMAND_BYTES_MAXIMUM // ENTRY_DATA_BYTES_MAXIMUM) < COMMITTED_PER_STEP_MAXIMUM
assert BODY_BYTES_MINIMUM >= (
    APPEND_ENTRIES_OVERHEAD_BYTES + ENTRY_OVERHEAD_BYTES + ENTRY_DATA_BYTES_MAXIMUM
), "the largest entry must fit into the smallest datagram"
