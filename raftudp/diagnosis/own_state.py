"""Collects what one replica knows, for its log and `/readyz`."""

from collections.abc import Callable, Iterable
from typing import Final, Protocol

from raftudp.core.consensus.outputs import ServerStatus
from raftudp.diagnosis.commands import Site
from raftudp.diagnosis.evidence import JUST_STARTED_S, OwnState
from raftudp.diagnosis.failed_request import LEADER_MISSED_US
from raftudp.diagnosis.finding import Finding
from raftudp.diagnosis.own_state_rules import explain_own_state
from raftudp.formats.wire.replica_states import NO_QUORUM, ReplicaState
from raftudp.system.kubernetes.config_map_names import namespace_of
from raftudp.system.marker.content import MarkerContent

NEW_POD_US: Final = JUST_STARTED_S * 1_000_000 + LEADER_MISSED_US
"""How long a new pod may lack a leader in a healthy cluster."""


class WatchedMarker(Protocol):
    """What a replica knows about its marker file: see `MarkerWatch`."""

    @property
    def content(self) -> MarkerContent | None: ...

    @property
    def is_known(self) -> bool: ...

    @property
    def problem(self) -> str | None: ...


class OwnStateJudge:
    """Judges a replica's own state. It tracks when the replica started, and last had a leader."""

    def __init__(
        self,
        site: Site,
        marker: WatchedMarker,
        clock: Callable[[], int],
        heard_us: Callable[[], Iterable[tuple[str, int]]],
        unused_marker: str | None = None,
        *,
        has_disk: bool = False,
        disk_write_us: Callable[[], int] = lambda: 0,
    ) -> None:
        """Start tracking a replica. `heard_us` returns the names of other servers, and when their
        latest message arrived.
        """
        self._site = site
        self._marker = marker
        self._clock = clock
        self._heard_us = heard_us
        self._unused_marker = unused_marker
        self._has_disk = has_disk
        self._disk_write_us = disk_write_us
        self._started_us = self._leader_seen_us = clock()
        self._is_pod = namespace_of(site.places.marker) is not None

    def __call__(self, state: ReplicaState, status: ServerStatus) -> Finding:
        """Diagnose the replica's current state. The finding has no text if nothing is wrong."""
        if state != NO_QUORUM:
            self._leader_seen_us = self._clock()

        since_us = self._clock() - LEADER_MISSED_US
        has_waited = self._leader_seen_us <= since_us
        # A change of the advice is logged as a warning, so it must not fall into a normal election.
        as_of_us = self._clock() if has_waited else self._leader_seen_us

        own = OwnState(
            state=state,
            status=status,
            site=self._site,
            marker=self._marker.content,
            is_marker_known=self._marker.is_known,
            marker_problem=self._marker.problem,
            heard={name for name, heard_us in self._heard_us() if heard_us > since_us},
            is_new=self._started_us > since_us,
            has_waited=has_waited,
            unused_marker=self._unused_marker,
            disk_write_us=self._disk_write_us(),
            is_new_pod=self._is_pod and as_of_us - self._started_us < NEW_POD_US,
            has_disk=self._has_disk,
        )
        return explain_own_state(own)
