"""What a replica measures about itself, from which the diagnosis finds the cause of a problem.

A replica sends its `Measurements` in a `DiagnosisAnswer`, and the module `figures` converts them in
both directions. Any value may be None: it may not apply, a replica that has just started has not
measured it yet, and a full answer has no room for it.
"""

from typing import Final, NamedTuple

from raftudp.diagnosis.lost_writes import LostWrites
from raftudp.diagnosis.restore_report import RestoreReport
from raftudp.diagnosis.stopped_machine import StoppedMachine
from raftudp.limits import MIB

WAIT_US_MINIMUM: Final = 1_000_000
"""The shortest wait for a disk write or for a commit that a replica reports."""
BEHIND_US: Final = 2_000_000
"""How long a follower that answers must have lacked a committed entry to count as behind."""
LAG_BYTES_MAXIMUM: Final = 8 * MIB
"""The bytes of log that a follower may lack before its leader reports them."""
RECENT_US: Final = 300_000_000
"""How long a pause or an election counts as recent."""


class ReportedMachine(NamedTuple):
    """The user's state machine with which an empty server was started."""

    name: str | None = None
    """The name of the state machine; None if the server runs none. A long name arrives shortened.
    """
    version: int = 0


class Paths(NamedTuple):
    """The network paths from a replica to the other replicas."""

    datagram_bytes: int | None = None
    """The size limit of datagrams on the narrowest path."""
    with_blocks: int | None = None
    """The number of paths that carry blocks, if there is one."""
    losing_batches: int | None = None
    """The number of paths that lose batches but carry single datagrams, if there is one. Paths to
    clients count too.
    """
    round_trip_us: int | None = None
    """The round trip to the other members, if it is too long for `election_timeout_us`."""
    election_timeout_us: int | None = None
    """The replica's shortest election timeout. It is only reported with `round_trip_us`."""
    lasting_loss_percent: int | None = None
    """The message loss on a leader's worst path, while the leader logs that path as lossy."""


class Followers(NamedTuple):
    """What a leader measures about its followers. A follower's position is its index in the
    leader's `StatusAnswer.followers`.
    """

    losses: tuple[float | None, ...] = ()
    """The share of lost messages, from 0 to 1, by position. It also rises while a follower is
    stopped. Only the first six arrive, rounded to thousandths.
    """
    lossy: tuple[int, ...] = ()
    """The positions of the followers whose paths the leader has logged as lossy."""
    behind: tuple[int, ...] = ()
    """The positions of the followers that have lacked a committed entry for `BEHIND_US`."""
    lag_bytes: int | None = None
    """The bytes of log that the slowest follower lacks, if they exceed `LAG_BYTES_MAXIMUM`."""
    with_blocks: tuple[int, ...] | None = None
    """The positions of the followers to which the leader sends blocks; None if not reported."""

    def loss_at(self, position: int) -> float | None:
        """Return the share of lost messages for one follower, or None if it is not reported."""
        return self.losses[position] if position < len(self.losses) else None


class RecentEvents(NamedTuple):
    """The pauses and elections within `RECENT_US`. The values are None if there were none."""

    pauses: int | None = None
    """How often the replica was stalled for at least its shortest election timeout."""
    longest_pause_us: int | None = None
    pause_ago_us: int | None = None
    """The time since the latest pause ended."""
    elections: int | None = None
    """The number of new terms with a leader. Planned leadership transfers and the first term that
    the instance saw are not counted.
    """
    election_ago_us: int | None = None
    """The time since the latest of these elections."""


class Measurements(NamedTuple):
    """What one replica reports about its process, its disk, its store and its network."""

    # The process
    pause_us: int | None = None
    """The longest event-loop iteration, or delay of one, in the last 10 to 20 s."""
    pause_cpu_us: int | None = None
    """The most CPU time that one iteration took in the last 10 to 20 s."""
    cpu_throttled_percent: int | None = None
    """The share of recent scheduling periods in which a CPU limit throttled the replica. A small
    share is not reported.
    """
    time_of_day_us: int | None = None
    """The replica's clock when it answered, since 1970."""
    stop_left_s: int | None = None
    """How much longer a replica that was told to stop or to leave will wait for the others."""
    refused_files: tuple[str, ...] = ()
    """The kinds of file that the replica can't use, spelled as in the labels of its metrics."""
    recent: RecentEvents = RecentEvents()

    # The disk and the log
    disk_write_us: int | None = None
    """The duration of the latest write to disk, or of a recent slow one; 0 without a disk."""
    disk_wait_us: int | None = None
    """The age of the oldest unfinished write to disk, if it has reached `WAIT_US_MINIMUM`."""
    commit_wait_us: int | None = None
    """How long a leader has had uncommitted entries without committing any, if that has reached
    `WAIT_US_MINIMUM`.
    """
    level: int | None = None
    """The feature level of the replica's log."""
    level_supported: int | None = None
    """The highest feature level that the replica's version supports."""
    lost_writes: LostWrites | None = None

    # The requests
    reads_served: int | None = None
    writes_served: int | None = None
    request_wait_us: int | None = None
    """The longest time that a request was queued in the last 10 to 20 s."""
    dropped_ago_us: int | None = None
    """The time since a request was dropped or refused for overload, for 10 s after that."""

    # The store. The amounts are those of the metrics with the same names.
    keys: int | None = None
    data_bytes: int | None = None
    data_memory_bytes: int | None = None
    data_bytes_maximum: int | None = None
    has_refused_write: bool | None = None
    """Whether a write was refused for lack of room, and the data has not shrunk since."""
    restore: RestoreReport | None = None

    # The user's own state machine
    has_machine: bool = False
    """Whether the server reports that it was started with `--machine`."""
    machine: ReportedMachine | None = None
    """The state machine that the server runs. Only an empty server reports it."""
    machine_differs_at: int | None = None
    """The log index at which the state machine had another result than the leader's."""
    stopped_machine: StoppedMachine | None = None

    # The network
    unknown_key_ago_us: int | None = None
    """The time since the latest datagram with a key that the server does not have."""
    paths: Paths = Paths()
    followers: Followers = Followers()

    @property
    def is_store_full(self) -> bool:
        """Whether the store is so close to its limit that it counts as full."""
        if self.data_memory_bytes is None or not self.data_bytes_maximum:
            return False

        # One very large write can be refused although most of the store is free.
        full_percent = 50 if self.has_refused_write else 99
        return self.data_memory_bytes * 100 >= self.data_bytes_maximum * full_percent

    def gets_blocks_at(self, position: int, follower_count: int) -> bool | None:
        """Return whether one of a leader's followers gets blocks, or None if that is not known."""
        if self.followers.with_blocks is not None:
            return position in self.followers.with_blocks

        # A full answer, or one of version 0.14.0, has only the number of paths.
        if self.paths.with_blocks == follower_count:
            return True
        return None

    def is_outdated(self, level: int) -> bool:
        """Whether the replica is known not to support the feature `level`."""
        return self.level_supported is not None and self.level_supported < level
