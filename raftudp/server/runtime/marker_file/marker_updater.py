"""Keeps the list of members in the marker file current, so that it is still known after all
replicas have lost their data.

If the replicas share a marker file, only the leader updates it, and changes only the list of
members. A replica with its own file (`--own-marker`) also records which cluster it belongs to,
because `init` and `recover` update the file on only one machine.
"""

import logging
from collections.abc import Callable
from typing import Final

from raftudp.core.consensus.outputs import ServerStatus
from raftudp.core.consensus.vocabulary import FIRST_EPOCH, Membership, Role
from raftudp.errors import FoundingError
from raftudp.server.runtime.log.telemetry import Telemetry
from raftudp.system.marker.content import Marker, MarkerContent, MarkerState
from raftudp.system.network.addresses import Starter, is_short_form, start_thread

RETRY_US: Final = 10_000_000


class MarkerUpdater:
    """Updates the marker file on another thread, and only after something has changed."""

    def __init__(
        self,
        marker: Marker | None,
        clock: Callable[[], int],
        start: Starter = start_thread,
        *,
        is_own: bool = False,
    ) -> None:
        self._marker = marker
        self._clock = clock
        self._start = start
        self._is_own = is_own

        self._tried: object = None
        """The cluster, term, membership and marker content at the latest attempt to write."""
        self._retry_us: int | None = None
        """When to try again to update the marker file. None if the latest attempt succeeded, or
        there was none.
        """
        self._is_busy = False
        self._logged: str | None = None
        self.problem: str | None = None
        """The error of the latest attempt to update the marker file. None if there was no error,
        or if this replica is not responsible for the file.
        """

    def update(
        self, telemetry: Telemetry, status: ServerStatus, seen: MarkerContent | None
    ) -> None:
        """Bring the marker file up to date. `seen`: the content as the replica last read it. On
        Kubernetes it may be a minute old.
        """
        marker = self._marker
        is_settled = status.is_open and status.is_caught_up and status.membership_committed
        is_writer = status.role is Role.LEADER or (self._is_own and status.leader is not None)
        if not is_writer:
            self.problem = None
        if marker is None or self._is_busy or not is_settled or not is_writer:
            return

        # The term is compared too, because another leader may have written the file in between.
        known = (status.cluster, status.term, status.membership, seen)
        if known != self._tried or self._is_retry_due():
            self._tried = known
            self._is_busy = True
            self._start(lambda: self._write(marker, status))

        if self.problem is not None and self.problem != self._logged:
            telemetry.log_event(
                logging.WARNING,
                "marker_is_wrong",
                message="The marker file is out of date, and cannot be written.",
                what_to_do=self.problem,
            )
        self._logged = self.problem

    def _is_retry_due(self) -> bool:
        return self._retry_us is not None and self._clock() >= self._retry_us

    def _write(self, marker: Marker, status: ServerStatus) -> None:
        try:
            content = marker.read()
            wanted = _wanted(content, status, is_own=self._is_own)
            if wanted is None or wanted == content:
                is_done = wanted is not None
            elif content:
                is_done = marker.replace(content, wanted)
            else:
                is_done = marker.create(wanted)
            self.problem = None
        except FoundingError as error:
            is_done = False
            self.problem = str(error)

        self._retry_us = None if is_done else self._clock() + RETRY_US
        self._is_busy = False


def _wanted(
    content: MarkerContent | None, status: ServerStatus, *, is_own: bool
) -> MarkerContent | None:
    """Return the content that the marker file should have, or None if this replica must not change
    the file now.
    """
    cluster = status.cluster
    if cluster is None:
        return None

    if is_own and _is_obsolete(content, status):
        state = MarkerState.CREATED if cluster.epoch == FIRST_EPOCH else MarkerState.RECOVERED
        # The file has no form for a member without an instance. It is in `current_members` then.
        filled = [
            one._replace(vacated=None) for one in status.membership.members if one.instance_id
        ]
        content = MarkerContent(state, cluster, Membership(tuple(filled)))

    if content is None or content.cluster != cluster:
        return None
    if content.state not in {MarkerState.CREATED, MarkerState.RECOVERED}:
        return None  # `init` or `recover` is still at work

    members = tuple((member.name, member.address) for member in status.membership.members)
    if _lists_exactly(content, members):
        return content
    return content._replace(current_members=members)


def _lists_exactly(content: MarkerContent, members: tuple[tuple[str, str], ...]) -> bool:
    """Whether the marker file has these names and addresses, and no other member."""
    recorded = dict(content.servers)
    if len(recorded) != len(members):
        return False

    for name, address in members:
        if name not in recorded or not is_short_form(recorded[name], address):
            return False
    return True


def _is_obsolete(content: MarkerContent | None, status: ServerStatus) -> bool:
    """Whether this machine's marker file is missing or outdated, because the cluster was created or
    recovered from another machine.

    A file with a later recovery epoch than the replica's is not outdated: it records a recovery
    that has begun on this machine.
    """
    assert status.cluster is not None
    return (
        content is None
        or content.cluster.cluster_id != status.cluster.cluster_id
        # A recovery on a machine with an outdated file can use the same number again.
        or (content.cluster.epoch <= status.cluster.epoch and content.cluster != status.cluster)
    )
