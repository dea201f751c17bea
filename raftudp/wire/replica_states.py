"""States in `StatusAnswer.state` whose released text differs from the word in the manual.

Scripts and dashboards compare these texts, so they stay.
"""

from typing import Final

NOT_INITIALISED: Final = "unformed"
"""The replica is empty, and knows of no cluster."""
CATCHING_UP: Final = "returning"
"""The replica gets the data that it lacks, and can't vote yet."""
