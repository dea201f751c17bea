"""The *log's clock* is the sum of the time that all leaders have measured.

A leader advances the clock with a `Tick` every few seconds. A long time to live stores the clock's
reading at its start. For example, a key's time to live begins at 100 s, and a new leader finds the
clock at 400 s. Then at least 280 s have passed: the difference of 300 s, less the safety margin
`UNCERTAIN_US` of 20 s. See raftudp/server/replica/expiry/README.md.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

LONG_TTL_MS: Final = 300_000
"""The threshold above which a time to live is *long*. Only long ones use the clock."""
TICK_US_MAXIMUM: Final = 10_000_000
"""The most that one tick advances the clock."""
UNCERTAIN_US: Final = 2 * TICK_US_MAXIMUM
"""The margin that is subtracted from the time that has passed. The first two ticks after an entry
may include time from before its commit.
"""


@dataclass(slots=True)
class LogClock:
    """The state of the log's clock. One object serves keys and leases, and outlasts a restore."""

    reading_us: int = 0
    recovered_us: int = 0
    """The reading at the latest quorum recovery. That may have lost renewals, so no earlier time
    counts.
    """

    def passed_us(self, began_us: int) -> int:
        """The time that has surely passed since an entry was applied at this reading."""
        return max(self.reading_us - max(began_us, self.recovered_us) - UNCERTAIN_US, 0)
