"""The named values (figures) in a `DiagnosisAnswer` that say what a replica is waiting for."""

from collections.abc import Collection, Iterable
from typing import Final

from raftudp.diagnosis import measurements

WAIT_US_MINIMUM: Final = measurements.WAIT_US_MINIMUM
BEHIND_US: Final = measurements.BEHIND_US
DISK_WAIT: Final = "disk_wait_us"
"""The name of the `DiagnosisAnswer` value for the age of a replica's oldest unfinished disk write,
in microseconds.
"""
COMMIT_WAIT: Final = "commit_wait_us"
"""The name of the `DiagnosisAnswer` value for how long a leader has had uncommitted entries without
committing any, in microseconds.
"""
STOP_LEFT: Final = "stop_left_s"
"""The name of the `DiagnosisAnswer` value for how much longer a replica that was told to stop or to
leave will wait for the others, in seconds.
"""
FOLLOWERS_BEHIND: Final = "followers_behind"
"""The name of the `DiagnosisAnswer` value that holds a bit mask of the lagging followers. A
follower lags if it answers the leader but has lacked a committed entry for `BEHIND_US`.
"""
FOLLOWERS_LOSSY: Final = "followers_lossy"
"""The name of the `DiagnosisAnswer` value with a bit for each follower whose network path the
leader has logged as lossy.
"""


def followers_figure(
    figure: str, followers: Iterable[str], chosen: Collection[str]
) -> dict[str, int]:
    """Return `{figure: mask}`, where bit N of the mask is set if the Nth of `followers` is in
    `chosen`. The dict is empty if no bit is set.
    """
    bits = sum(1 << place for place, name in enumerate(followers) if name in chosen)
    return {figure: bits} if bits else {}
