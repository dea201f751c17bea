"""Constants for the values of `StatusAnswer.state` that the code refers to.

Some values differ from the manual's terms. They can't change, because scripts and dashboards
compare them.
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
