"""States in `StatusAnswer.state` that are used by name. Some differ from the manual's word.

Scripts and dashboards compare these texts, so they stay.
"""

from typing import Final

NOT_INITIALISED: Final = "unformed"
"""The replica is empty, and knows of no cluster."""
CATCHING_UP: Final = "returning"
"""The replica gets the data that it lacks, and can't vote yet."""
PEERS_TOO_OLD: Final = "peers-too-old"
"""The replica refuses to work with the other members, because their version is too old: the upgrade
has skipped a release.
"""
OUTDATED: Final = "outdated"
"""The replica gets no data, because its version lacks the feature level of the cluster."""
