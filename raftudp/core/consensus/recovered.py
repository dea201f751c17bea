"""The state of an instance that was restored from disk after a restart."""

from collections.abc import Sequence
from typing import NamedTuple

from raftudp.core.consensus.vocabulary import Cluster, Entry, HardState, SnapshotHead


class RecoveredState(NamedTuple):
    """The persistent state (figure 2). The log begins after the snapshot that the store has loaded.

    The commit index is not stored. It starts at the snapshot, and a leader reports later values.
    """

    cluster: Cluster
    hard_state: HardState
    base: SnapshotHead
    entries: Sequence[Entry]
    was_member: bool
    """Whether any membership that was ever in the log, committed or not, contained this
    instance.
    """
