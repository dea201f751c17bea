"""The names of the measurements in `DiagnosisAnswer.figures` about a replica's clock, and its
recent pauses and elections.

The measurements of pauses and elections are absent if there were none. They are also the first to
be left out if an answer has no room for all.
"""

from typing import Final

RECENT_US: Final = 300_000_000
"""How long a pause or an election counts as recent."""
TIME_OF_DAY: Final = "time_of_day_us"
"""The name of the measurement with the replica's time when it answered, in microseconds since 1970.
"""
LONGEST_PAUSE: Final = "stood_still_us"
PAUSES: Final = "stood_still"
"""The name of the measurement that counts how often, within `RECENT_US`, the replica was stalled
for at least its shortest election timeout.
"""
PAUSE_AGO: Final = "stood_still_ago_us"
ELECTIONS: Final = "elections"
"""The name of the measurement that counts the new terms with a leader within `RECENT_US`. Planned
leadership transfers and the first term that the instance saw are not counted.
"""
ELECTION_AGO: Final = "election_ago_us"
