"""What the replicated state, and so its snapshots and digests, contains at each feature level."""

from typing import Final, NamedTuple

from raftudp.common.old_data.levels import KEYSPACE, ONE_REVISION, TIMES_TO_LIVE
from raftudp.common.old_data.limits import (
    COMMAND_BYTES_OLD,
    ENTRY_DATA_BYTES_MAXIMUM,
    KEY_BYTES_OLD,
    VALUE_BYTES_OLD,
)
from raftudp.feature_level import LASTING_TIMES, RESTORES
from raftudp.limits import COMMAND_BYTES_MAXIMUM, KEY_BYTES_MAXIMUM, VALUE_BYTES_MAXIMUM

COMMAND_PART_BYTES_MAXIMUM: Final = ENTRY_DATA_BYTES_MAXIMUM
"""The maximum size of the data of an entry `COMMAND_PART`, at any level."""


class StateFormat(NamedTuple):
    """What the stored state contains at one feature level. The defaults are today's."""

    has_times_to_live: bool = True
    has_versions: bool = True
    """Whether the state has leases, the `Revisions` record, and key records with a create revision,
    a version and a lease.
    """
    has_advances: bool = True
    """Whether the `Revisions` record includes `advances`, the list of the revision's jumps at
    recoveries and restores. If not, the record consists of only four integers.
    """
    has_restores: bool = True
    has_clock: bool = True
    """Whether the state has a `LogClock` and the additional fields of times to live, with which
    long times to live survive a change of leader.
    """
    key_bytes_maximum: int = KEY_BYTES_MAXIMUM
    value_bytes_maximum: int = VALUE_BYTES_MAXIMUM
    command_bytes_maximum: int = COMMAND_BYTES_MAXIMUM


def format_at(level: int) -> StateFormat:
    """Return what the stored state contains at the feature level `level`."""
    if level >= ONE_REVISION:
        return StateFormat(has_restores=level >= RESTORES, has_clock=level >= LASTING_TIMES)

    return StateFormat(
        has_times_to_live=level >= TIMES_TO_LIVE,
        has_versions=level >= KEYSPACE,
        has_advances=False,
        has_restores=False,
        has_clock=False,
        key_bytes_maximum=KEY_BYTES_OLD,
        value_bytes_maximum=VALUE_BYTES_OLD,
        command_bytes_maximum=COMMAND_BYTES_OLD,
    )
