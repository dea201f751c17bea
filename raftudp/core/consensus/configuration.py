"""The settings of a server."""

from typing import NamedTuple

from raftudp.core.consensus.vocabulary import (
    ServerId,
)
from raftudp.feature_level import FLOOR, LEVEL_SUPPORTED
from raftudp.limits import APPEND_ENTRIES_OVERHEAD_BYTES

HEARTBEAT_MS = 50
ELECTION_TIMEOUT_MS_MINIMUM = 300
ELECTION_TIMEOUT_MS_MAXIMUM = 600
"""The default upper limit of the random election timeout. Real and simulated replicas share this
default, as well as `HEARTBEAT_MS` and `ELECTION_TIMEOUT_MS_MINIMUM`.
"""
DISCOVERY_INTERVAL_HEARTBEATS = 5


class ServerConfiguration(NamedTuple):
    """The settings of a server."""

    identity: ServerId
    peers: tuple[tuple[str, str], ...]
    """Name and `host:port` of every expected replica, including this one."""
    body_bytes: int
    """The size of the largest encoded message that fits into a datagram. It applies to each peer
    until a `PathMeasured` input gives that peer's own size.
    """
    heartbeat_ms: int = HEARTBEAT_MS
    election_timeout_ms_minimum: int = ELECTION_TIMEOUT_MS_MINIMUM
    election_timeout_ms_maximum: int = ELECTION_TIMEOUT_MS_MAXIMUM
    level: int = LEVEL_SUPPORTED
    """The highest feature level that this server supports. Only tests change it."""
    machine: int = 0
    """Identifies the user's own state machine that this server runs (`machine_number`); 0 if there
    is none.
    """
    commit_notice_us: int = 3_000
    """How long a leader waits for new entries that could carry a new commit index, before it sends
    that index in a message of its own. 0 leaves it to the next heartbeat, for scripted test
    scenarios that list every message.
    """
    membership_bytes: int = 0
    """The size limit of a message with a membership entry, which is never split into pieces. If
    `body_bytes` is larger, that limit applies.
    """
    floor: int = FLOOR
    """The minimum feature level: a leader raises its log to it without waiting for all members. If
    `level` is lower, that applies instead. Only tests change it.
    """
    has_early_heartbeats: bool = True
    """Whether a follower whose answer is late gets an extra heartbeat before the regular one. False
    for scripted scenarios that list every message.
    """

    @property
    def membership_bytes_maximum(self) -> int:
        """The size limit of a membership entry in bytes, as measured by `log.entry_bytes`."""
        return max(self.body_bytes, self.membership_bytes) - APPEND_ENTRIES_OVERHEAD_BYTES

    @property
    def heartbeat_us(self) -> int:
        """The heartbeat interval in microseconds."""
        return self.heartbeat_ms * 1_000

    @property
    def discovery_interval_us(self) -> int:
        """How often a server without a leader sends discovery messages, in microseconds."""
        return DISCOVERY_INTERVAL_HEARTBEATS * self.heartbeat_us

    @property
    def election_timeout_us_minimum(self) -> int:
        """The shortest election timeout in microseconds."""
        return self.election_timeout_ms_minimum * 1_000

    @property
    def election_timeout_us_maximum(self) -> int:
        """The longest election timeout in microseconds."""
        return self.election_timeout_ms_maximum * 1_000
