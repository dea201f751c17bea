"""What the event loop publishes about the replica, for health checks and metrics."""

from collections.abc import Mapping
from typing import Final, NamedTuple, get_args

from raftudp.common.histogram import Histogram
from raftudp.formats.wire.replica_states import READY, ReplicaRole, ReplicaState

LIVE_WITHIN_US: Final = 5_000_000
"""The time without an iteration after which the event loop counts as stuck."""
ROLES: Final[tuple[ReplicaRole, ...]] = get_args(ReplicaRole)
STATES: Final[tuple[ReplicaState, ...]] = get_args(ReplicaState)


class StatusSnapshot(NamedTuple):
    """The status of a replica at one moment."""

    iteration_us: int
    role: ReplicaRole
    state: ReplicaState
    what_to_do: str
    """What is wrong and what to do; empty if nothing is wrong."""
    gauges: Mapping[str, float]
    """The values of the gauges, by metric name without prefix."""
    counters: Mapping[str, int]
    durations: Mapping[str, Histogram]
    """The histograms of request durations, by kind: `write` or `read`."""
    received: Mapping[str, int]
    """The number of received messages, by the metric label of their type."""
    sent: Mapping[str, int]
    """The number of sent messages, by the metric label of their type."""
    refused: Mapping[str, int]
    """The number of refused datagrams and requests, by reason."""
    socket_errors: Mapping[str, int]
    peers: Mapping[str, Mapping[str, float]] = {}
    """Gauges by metric name without prefix, and then by the name of the peer."""
    disk_syncs: Histogram | None = None
    """How long writes to the log took to become durable. None without a disk."""
    refused_files: Mapping[str, bool] = {}
    name: str = ""
    readiness_obstacle: str | None = None
    """Why the readiness probe fails although the state is `ready`. Usually None."""


GAUGES: Final = {
    "term": "current term",
    "commit_index": "greatest log index known to be committed",
    "applied_index": "greatest log index applied to the store",
    "last_log_index": "last index of the log",
    "pending_writes": "writes proposed and not yet applied",
    "pending_reads": "linearizable reads not yet answered",
    "requests_waiting": "requests that wait in the queue",
    "request_wait_longest_seconds": "longest wait in the queue in the last 10 to 20 seconds",
    "event_loop_iteration_most_keys": "most work of an iteration in the last 10 to 20 s, in keys",
    "longest_turn_us": "longest event-loop iteration of the last 10 to 20 seconds",
    "longest_turn_processor_us": "most CPU time of an iteration in the last 10 to 20 seconds",
    "receive_buffer_bytes": "size of the receive buffer",
    "log_entries": "entries in the log since its last compaction",
    "log_bytes": "size of the entries in the log",
    "history_bytes": "size of the history of changes, estimated",
    "history_oldest_revision": "the history has all changes after this revision",
    "history_seconds": "how far back in time the history reaches, at least",
    "keys": "keys in the store",
    "data_bytes": "size of all keys and values in the store",
    "data_memory_bytes": "memory that the keys and values take, estimated",
    "data_bytes_maximum": "limit for the memory that the keys and values take",
    "restore_running": "1 while a restore of a backup is running",
    "restore_interrupted": "1 while an interrupted or blocked restore is not finished or cancelled",
    "epoch": "recovery epoch of the cluster; 0 while the replica is empty",
    "feature_level": "feature level of the log; 0 while the replica is empty",
    "feature_level_supported": "highest feature level that this version supports",
    "members": "members of the cluster",
    "members_vacant": "members that lost their data and do not vote again yet",
    "failures_tolerated": "how many more members can fail; only the leader reports it",
    "last_backup_timestamp_seconds": "when the last backup that counts was saved or uploaded",
    "clients_with_blocks": "clients to which the path carries network blocks",
    "lives": "1, plus the times that this process discarded its data and started empty",
}
PEER_GAUGES: Final = {
    "peer_blocks": "1 if the path to the peer carries network blocks; only the leader reports it",
    "peer_last_contact_seconds": "time since the peer answered; only the leader reports it",
    "peer_outdated": "1 if the peer gets no data, because its version is too old",
    "peer_lag_bytes": "the size of the committed entries in the log that the peer lacks",
    "peer_lag_entries": "log entries that the peer lacks; only the leader reports it",
    "peer_round_trip_seconds": "smoothed time until the peer answers; only the leader reports it",
    "peer_loss_ratio": "share of recent exchanges with the peer with a lost or late message",
}
COUNTERS: Final = {
    "wakeups": "event-loop iterations with work",
    "datagrams_received": "datagrams received; divided by wakeups, the size of a batch",
    "leader_changes": "times that this replica saw another leader, or became the leader",
    "mails_without_address": "messages not sent because the receiver's name does not resolve",
    "kernel_drops": "datagrams that the kernel dropped because the receive buffer was full",
    "requests_dropped": "requests that were dropped or refused because of overload",
    "writes_served": "commands answered with their result",
    "reads_served": "gets and lists answered",
    "writes_refused_store_full": "writes refused because the data has reached its limit",
}

IN_SECONDS: Final = {
    "event_loop_iteration_longest_seconds": "longest_turn_us",
    "event_loop_iteration_longest_cpu_seconds": "longest_turn_processor_us",
}
"""The name of the gauge in microseconds from which each metric in seconds is calculated, by that
metric's name. Both are served.
"""


_RELEASED_LABELS: Final = {
    "CreateCluster": "FoundCluster",
    "DiscoveryMessage": "Greeting",
    "DiscoveryResponse": "GreetingResponse",
    "FirstMembership": "Found",
    "WatchRequest": "Watch",
    "WriteAnswer": "Written",
}
"""The metric labels of renamed message classes, by current class name. Each label keeps the name
with which it was released.
"""


def message_label(kind: type) -> str:
    """The metric label of a message class."""
    return _RELEASED_LABELS.get(kind.__name__, kind.__name__)


class HealthState:
    """Holds the latest status snapshot of the event loop. Replacing a reference needs no lock."""

    def __init__(self) -> None:
        self.snapshot: StatusSnapshot | None = None
        """The status that was published last. None until the first iteration."""

    def publish(self, snapshot: StatusSnapshot) -> None:
        """Answer health checks and requests for metrics from `snapshot` from now on."""
        self.snapshot = snapshot

    def is_live(self, now_us: int) -> bool:
        """Whether the event loop had an iteration recently."""
        snapshot = self.snapshot
        return snapshot is not None and now_us - snapshot.iteration_us <= LIVE_WITHIN_US

    def why_not_live(self) -> str:
        """The reason why the replica is not live."""
        if self.snapshot is None:
            return "starting; if it has a data directory, that is read first"
        return "the event loop is stuck"

    def readiness(self, now_us: int) -> tuple[bool, str]:
        """Whether the replica is ready, and its state with what to do, in one line."""
        snapshot = self.snapshot
        if snapshot is None or not self.is_live(now_us):
            return False, self.why_not_live()
        if snapshot.readiness_obstacle is not None:
            return False, snapshot.readiness_obstacle

        text = f"{snapshot.state}: {snapshot.what_to_do}" if snapshot.what_to_do else snapshot.state
        return snapshot.state == READY, text
