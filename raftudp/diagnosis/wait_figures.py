"""The figures of a diagnosis that say what a replica is waiting for."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import Final

DISK_WAIT: Final = "disk_wait_us"
"""The name of the figure for the age of a replica's oldest unfinished disk write, in
microseconds.
"""
COMMIT_WAIT: Final = "commit_wait_us"
"""The name of the figure for how long a leader has had uncommitted entries without committing any,
in microseconds.
"""
WAIT_US_MINIMUM: Final = 1_000_000
"""The shortest disk wait or commit wait that a replica reports."""
FOLLOWERS_BEHIND: Final = "followers_behind"
"""The name of the figure for the followers that answer, but have lacked a committed entry for
`BEHIND_US`.
"""
BEHIND_US: Final = 2_000_000
FOLLOWERS_LOSSY: Final = "followers_lossy"
"""The figure for the followers whose network paths the leader has logged as lossy."""


def followers_figure(
    figure: str, followers: Iterable[str], chosen: Collection[str]
) -> dict[str, int]:
    """A set of followers as a figure, with one bit for each follower in the leader's status. An
    empty set gives no figure.
    """
    bits = sum(1 << place for place, name in enumerate(followers) if name in chosen)
    return {figure: bits} if bits else {}
