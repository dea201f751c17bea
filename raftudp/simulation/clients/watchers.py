"""Simulated clients that watch keys. They record everything that a watch yields."""

from dataclasses import dataclass, field
from typing import Final

from raftudp.client.keys.watches import Position, WatchProgress
from raftudp.client.requests import ListKeys
from raftudp.client.results import Change, Changes, Listing, Value
from raftudp.core.consensus.vocabulary import Cluster
from raftudp.errors import ChangesLost, ClientError
from raftudp.simulation.checks.violations import Violation
from raftudp.simulation.clients.clients import TIMEOUT_US, CallerEnvironment, SimulatedCaller

PREFIXES: Final = (b"", b"k", b"k1")
LEADER_PREFIX: Final = b"k1"
"""The only prefix whose watchers prefer the leader. The other watchers also test followers, which
can be behind.
"""
PAUSE_US: Final = 100_000
"""The pause from a failed request to the next one."""
RESUMED_SHARE: Final = 0.05
"""The probability that, after an answer, a new client process takes over the watch at its current
position.
"""


@dataclass
class Watched:
    """Everything that a watch yielded from its start until `ChangesLost` or the end of the run."""

    watcher: str
    prefix: bytes
    cluster: Cluster
    committed_before: int
    """The number of committed entries when the watch requested its initial contents. 0 if the
    answer did not come from the recovery epoch that was newest at the time of the request.
    """
    begun_at: int
    """The revision of the contents with which the watch began."""
    contents: tuple[Change, ...]
    changes: list[Change] = field(default_factory=list)
    up_to: int = 0
    """The revision up to which the watch claims to have all changes."""
    positions: list[tuple[int, int]] = field(default_factory=list)
    """Each value that `up_to` has had, with the number of committed entries at that time."""


class Watcher(SimulatedCaller):
    """A simulated client that watches a key prefix. It starts a new watch after `ChangesLost`."""

    def __init__(self, name: str, environment: CallerEnvironment) -> None:
        super().__init__(name, environment)
        self._prefix = self._random.choice(PREFIXES)
        self._progress = WatchProgress(self._prefix, None)
        self._cluster: Cluster | None = None
        self._committed_before = 0
        self._handle = 0
        self.watched: list[Watched] = []
        self._is_recording = False
        self._schedule.after(0, self._ask)

    @property
    def position(self) -> Position | None:
        """The position up to which the watch has yielded all changes, if it has one yet."""
        return self._progress.position

    def has_all(self, cluster: Cluster, revision: int) -> bool:
        """Whether the watcher has all changes up to this revision."""
        position = self._progress.position
        if not self._is_recording or position is None:
            return False
        return position.cluster == cluster and position.revision >= revision

    def _ask(self) -> None:
        moment = self._checks.moment()
        if moment.cluster is not None and self._cluster is not None:
            if moment.cluster.cluster_id != self._cluster.cluster_id:
                self._continue_elsewhere()  # a session stays with its cluster

        now_us = self._schedule.now_us
        request = self._progress.next_request(TIMEOUT_US / 1_000_000)
        if isinstance(request, ListKeys):
            self._committed_before = moment.committed
        self._cluster = moment.cluster

        servers = self._session._watched
        if self._prefix != LEADER_PREFIX and servers:
            servers.failed_leader = self._session._search.leader

        self._handle = self._session.submit(request, now_us, now_us + TIMEOUT_US)
        self._settle()

    def _continue_elsewhere(self) -> None:
        """Simulate a new client process that resumes the watch at its current position."""
        self._start_process()
        self._handle = 0
        self._progress = WatchProgress(self._prefix, self._progress.position)
        self._is_recording = self._is_recording and self._progress.position is not None

    def _complete(self, handle: int, value: Value | ClientError, _: Cluster | None) -> None:
        if handle != self._handle:
            return

        pause_us = 0
        if isinstance(value, ChangesLost):
            self._progress = WatchProgress(self._prefix, None)
            self._is_recording = False
        elif isinstance(value, Listing | Changes):
            self._progress.receive(value)
            self._record()
            if self._random.random() < RESUMED_SHARE:
                self._continue_elsewhere()
        else:
            assert isinstance(value, ClientError), "a watch asks for nothing else"
            pause_us = PAUSE_US

        self._schedule.after(pause_us, self._ask)

    def _record(self) -> None:
        """Record what the watch yields now."""
        if self._progress.is_starting:
            return

        taken = tuple(iter(self._progress.next_change, None))
        assert self._progress.position is not None, "everything was taken"
        cluster, revision = self._progress.position
        epoch_record = self._checks.epoch_record(cluster)
        if epoch_record is None:
            raise Violation(
                "watch", f"{self.name} has changes up to {revision}, which is not committed"
            )

        if self._is_recording:
            self.watched[-1].changes.extend(taken)
        else:
            self._is_recording = True
            before = self._committed_before if cluster == self._cluster else 0
            started = Watched(
                watcher=self.name,
                prefix=self._prefix,
                cluster=cluster,
                committed_before=before,
                begun_at=revision,
                contents=taken,
            )
            self.watched.append(started)

        self.watched[-1].up_to = revision
        self.watched[-1].positions.append((revision, len(epoch_record.committed)))
