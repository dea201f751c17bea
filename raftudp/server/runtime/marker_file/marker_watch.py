"""Reads the marker file, which records that a cluster was created, and checks that it is the file
of this replica's cluster.

If the marker can't be read, the replica does not know whether a cluster exists. A problem is logged
once, and shown by `/readyz` until it is solved. `MarkerUpdater` writes the file.
"""

import logging
from collections.abc import Callable
from typing import Final

from raftudp.core.consensus.vocabulary import Cluster
from raftudp.diagnosis.advice import OWN_MARKER_MISSING, OWN_OTHER_MARKER
from raftudp.errors import FoundingError
from raftudp.server.runtime.log.telemetry import Telemetry
from raftudp.system.marker.content import Marker, MarkerContent, MarkerState
from raftudp.system.marker.file_marker import FileMarker
from raftudp.system.network.addresses import Starter, start_thread

INTERVAL_US: Final = 10_000_000
"""The interval between reads of a marker that is not a local file. Each such read is a request to a
server.
"""
MISMATCH_US: Final = 180_000_000
"""How long the marker file may be missing, or name another cluster or an earlier recovery epoch,
before that is reported. During a recovery the file changes before the replicas do, and files that
the kubelet mounts are up to two minutes old.
"""


class MarkerWatch:
    """Reads a marker regularly. A marker that is not a file is read on another thread."""

    def __init__(
        self,
        marker: Marker | None,
        clock: Callable[[], int],
        start: Starter = start_thread,
        read_file: Starter = lambda read: read(),
    ) -> None:
        """`read_file` is given a function that reads a local marker file, and runs it, possibly in
        another thread. The first read is made directly.
        """
        self._read_file = read_file
        self._marker = marker
        self._clock = clock
        self._start = start

        self._read_us = clock() - INTERVAL_US
        self._logged: str | None = None
        self._matched_us: int | None = None
        """When the marker last matched this replica's cluster, or the replica had no cluster
        yet.
        """

        self.content: MarkerContent | None = None
        """The content of the marker; None if there is no marker or it can't be read. Like
        `_unreadable`, it may be written by another thread.
        """
        self._unreadable: str | None = None
        """The error of the latest read; None if it succeeded."""
        self.is_known = marker is None
        """Whether the first attempt to read the marker has ended, even with an error, or no marker
        is configured.
        """
        self.problem: str | None = None
        """What is wrong with the marker and what to do, in one line; None if nothing is wrong."""

    @property
    def tells_of_cluster(self) -> bool:
        """Whether the marker file says that a cluster was created. An unfinished creation does not
        count, because it may be started again.
        """
        content = self.content
        return content is not None and content.state is not MarkerState.CREATING

    def check(self, telemetry: Telemetry, cluster: Cluster | None) -> None:
        """Read the marker if a read is due, and log any new problem with it. `cluster` is the
        cluster that this replica belongs to.
        """
        marker = self._marker
        now_us = self._clock()
        if marker is None:
            return

        if isinstance(marker, FileMarker) and not self.is_known:
            self._read(marker)
        elif isinstance(marker, FileMarker):
            self._read_file(lambda: self._read(marker))
        elif now_us - self._read_us >= INTERVAL_US:
            self._read_us = now_us
            self._start(lambda: self._read(marker))

        self.problem = self._unreadable or self._mismatch(marker, cluster, now_us)
        if self.problem is not None and self.problem != self._logged:
            telemetry.log_event(
                logging.WARNING,
                "marker_is_wrong",
                message="The marker file cannot be used.",
                what_to_do=self.problem,
            )
        self._logged = self.problem

    def _read(self, marker: Marker) -> None:
        try:
            content = marker.read()
        except FoundingError as error:
            self._unreadable = str(error)
            self.content = None
        else:
            self._unreadable = None
            self.content = content
        self.is_known = True

    def _mismatch(self, marker: Marker, cluster: Cluster | None, now_us: int) -> str | None:
        content = self.content
        if self._matched_us is None or cluster is None or _is_of(content, cluster):
            self._matched_us = now_us
        if cluster is None or now_us - self._matched_us < MISMATCH_US:
            return None

        facts = {"file": marker, "epoch": cluster.epoch, "ours": cluster.cluster_id.hex()}
        if content is None:
            return OWN_MARKER_MISSING.format(**facts)
        cluster_id, epoch, _ = content.cluster
        return OWN_OTHER_MARKER.format(theirs=cluster_id.hex(), their_epoch=epoch, **facts)


def _is_of(content: MarkerContent | None, cluster: Cluster) -> bool:
    """Whether a marker belongs to this cluster. It may have a higher epoch, which this replica does
    not know yet.
    """
    return (
        content is not None
        and content.cluster.cluster_id == cluster.cluster_id
        and content.cluster.epoch >= cluster.epoch
    )
