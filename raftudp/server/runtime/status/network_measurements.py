"""Derives the measurements of a replica's network paths and followers from its status."""

from collections.abc import Collection

from raftudp.core.consensus.outputs import ServerStatus
from raftudp.diagnosis.measurements import LAG_BYTES_MAXIMUM, Followers, Paths


def paths_of(status: ServerStatus, loss_percents: Collection[int] = ()) -> Paths:
    """Return the round trip and the loss on the paths to the other replicas. `loss_percents` has
    the loss of each path that the leader logs as lossy.
    """
    round_trip_us, election_timeout_us = status.long_round_trip or (None, None)
    return Paths(
        round_trip_us=round_trip_us,
        election_timeout_us=election_timeout_us,
        lasting_loss_percent=max(loss_percents, default=None),
    )


def followers_of(
    status: ServerStatus,
    *,
    lossy_names: Collection[str] = (),
    block_names: Collection[str] = (),
    behind: tuple[int, ...] = (),
) -> Followers:
    """Return what a leader measures about its followers. `lossy_names` are the followers whose
    paths it logs as lossy, `block_names` those to which it sends blocks, and `behind` is as in
    `Followers`.
    """
    followers = status.followers
    lag_bytes = max((follower.lag_bytes for follower in followers), default=0)
    with_blocks = tuple(at for at, one in enumerate(followers) if one.name in block_names)
    lossy = tuple(at for at, one in enumerate(followers) if one.name in lossy_names)
    return Followers(
        losses=tuple(follower.loss for follower in followers),
        lossy=lossy,
        behind=behind,
        lag_bytes=lag_bytes if lag_bytes > LAG_BYTES_MAXIMUM else None,
        with_blocks=with_blocks if followers else None,
    )
