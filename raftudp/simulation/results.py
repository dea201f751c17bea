"""The result of a run: its digest, and the counts of what happened in it."""

from typing import NamedTuple


class Counts(NamedTuple):
    """Counters of the events in one run, or their sums over several runs."""

    leaders: int = 0
    commits: int = 0
    crashes: int = 0
    stops: int = 0
    returns: int = 0
    """The number of committed membership changes that gave an existing member a new instance."""
    additions: int = 0
    removals: int = 0
    snapshots: int = 0
    """The number of snapshots that servers received from a leader and installed."""
    recoveries: int = 0
    """The number of recoveries from a lost quorum. In each, a surviving replica started a new
    epoch.
    """
    commits_lost: int = 0
    """The number of committed commands and command parts that were lost in recoveries, because the
    surviving replica did not have them.
    """
    messages: int = 0
    messages_lost: int = 0
    operations: int = 0
    unknown: int = 0
    simulated_us: int = 0
    resumptions: int = 0
    """The number of process starts that found the data of an earlier process on the disk."""
    set_aside: int = 0
    """The number of times that a starting server found its disk damaged and set the data aside."""
    searched: int = 0
    """Histories that the full linearizability search checked."""
    undecided: int = 0
    """Histories for which the linearizability search reached its limit."""
    large_entries: int = 0
    """Committed commands that do not fit into the smallest datagram."""
    command_parts: int = 0
    """Committed entries of the kind `COMMAND_PART`."""
    piece_runs: int = 0
    """The number of times that a server received several consecutive pieces of a large log entry
    together, as one `Run`.
    """
    crashes_with_pieces: int = 0
    """The number of processes that ended while they had only some pieces of a large log entry."""
    terms_with_pieces: int = 0
    """The number of times that a server changed its term or vote while it had only some pieces of
    an entry.
    """
    snapshots_with_pieces: int = 0
    """The number of snapshots that a server installed while it had only some pieces of a large log
    entry.
    """
    pieces_of_other_terms: int = 0
    """The number of pieces that arrived for the index of a partly received log entry, but came from
    the leader of another term.
    """
    pieces_of_other_sizes: int = 0
    """The number of pieces that arrived for an incomplete entry after the same leader had cut that
    entry into pieces of another size.
    """
    too_large: int = 0
    """The number of datagrams that were dropped because they were too large for their network
    path.
    """
    blocks_between_servers: int = 0
    blocks_from_clients: int = 0
    blocks_to_clients: int = 0
    """The number of blocks that were joined, by the kind of their path."""
    fragments_lost: int = 0
    fragments_doubled: int = 0
    fragments_swapped: int = 0
    """The number of blocks in which single fragments were disturbed in this way."""
    blocks_ended: int = 0
    """The number of times that a reported loss ended the blocks on a path."""
    restores_of_same_cluster: int = 0
    restores_of_other_cluster: int = 0
    restores_of_etcd: int = 0
    """The number of finished restores whose file was a snapshot of etcd."""
    restores_into_empty: int = 0
    """The number of finished restores into an empty cluster, which refused reads until the restore
    ended.
    """
    restores_resumed: int = 0
    """The number of finished restores whose command found an unfinished restore in the cluster when
    it began.
    """
    restores_cancelled: int = 0
    disk_handovers: int = 0
    """The number of leadership transfers that a leader began because its own disk was too slow."""


class RunResult(NamedTuple):
    """The result of a run."""

    digest: str
    counts: Counts
