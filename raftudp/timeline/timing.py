"""How long replicas wait before they log that something is wrong."""

from typing import Final, NamedTuple

SILENT_US: Final = 2_000_000
"""The shortest time for which a member has not answered when its leader logs `member_silent`."""


class Timing(NamedTuple):
    """The times to subtract from that of a log line, to estimate when a fault began. The defaults
    are those of the default election timeouts.
    """

    election_us: int = 300_000
    """The time for which a follower has at least heard no leader when it logs `pre_campaign`."""
    quorum_us: int = 1_200_000
    """The time for which a leader has at least heard no majority when it logs `quorum_unheard`."""

    @property
    def silent_us(self) -> int:
        """The time for which a member has not answered when its leader logs `member_silent`."""
        return max(SILENT_US, self.quorum_us)
