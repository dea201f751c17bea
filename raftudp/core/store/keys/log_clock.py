"""The *log's clock*: a replicated clock that adds up the time that successive leaders have
measured.

A leader advances the clock with a `Tick` every few seconds. A long time to live stores the clock's
reading at its start. For example, a key's time to live begins at 100 s, and a new leader finds the
clock at 400 s. Then at least 280 s have passed: the difference of 300 s, less the safety margin
`UNCERTAIN_US` of 20 s. See raftudp/server/replica/expiry/README.md.
"""

from dataclasses import dataclass
from typing import Final

LONG_TTL_MS: Final = 300_000
"""The threshold above which a time to live is *long*. Only long ones use the `LogClock`, so that
their elapsed time survives a change of leader.
"""
TICK_US_MAXIMUM: Final = 10_000_000
"""The most that one `Tick` command advances the `LogClock`."""
UNCERTAIN_US: Final = 2 * TICK_US_MAXIMUM
"""The safety margin that is subtracted from an elapsed time on the `LogClock`. The first two `Tick`
commands after an entry may include time from before its commit.
"""


@dataclass(slots=True)
class LogClock:
    """The replicated clock that measures long times to live across changes of leader. Keys and
    leases share one clock, and a restore does not replace it.
    """

    reading_us: int = 0
    recovered_us: int = 0
    """The value of `reading_us` at the latest recovery from a lost quorum. The recovery may have
    lost renewals, so earlier time does not count towards any time to live.
    """

    def advance_to(self, reading_us: int) -> None:
        """Apply a `Tick`. The clock never goes back."""
        self.reading_us = max(self.reading_us, reading_us)

    def note_recovery(self) -> None:
        """Record a recovery from a lost quorum: the time until now no longer counts."""
        self.recovered_us = self.reading_us

    def load(self, reading_us: int, recovered_us: int) -> None:
        """Continue with the clock of a snapshot."""
        self.reading_us = reading_us
        self.recovered_us = recovered_us

    def passed_us(self, began_us: int) -> int:
        """A lower limit of the microseconds that have passed since an entry was applied at the
        clock reading `began_us`.
        """
        counted_from_us = max(began_us, self.recovered_us)
        return max(self.reading_us - counted_from_us - UNCERTAIN_US, 0)
