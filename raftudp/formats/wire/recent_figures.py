"""The figures of a diagnosis about a replica's clock, and its recent pauses and elections.

Those of pauses and elections are absent if there were none. They are also the first ones that a
full answer leaves out.
"""

from __future__ import annotations

from typing import Final

RECENT_US: Final = 300_000_000
"""How long a pause or an election counts as recent."""
TIME_OF_DAY: Final = "time_of_day_us"
"""The figure with the time when the answer was made, in microseconds since 1970."""
LONGEST_PAUSE: Final = "stood_still_us"
PAUSES: Final = "stood_still"
"""The figure that says how often the replica stood still for at least its shortest election
timeout.
"""
PAUSE_AGO: Final = "stood_still_ago_us"
ELECTIONS: Final = "elections"
"""The figure that counts the terms with a leader, without planned handovers and the first term that
the instance saw.
"""
ELECTION_AGO: Final = "election_ago_us"
