"""Measures for how long a leader has been waiting for a commit, and for each follower."""

from typing import NamedTuple

from raftudp.core.consensus.lag import Lag
from raftudp.core.consensus.outputs import ServerStatus
from raftudp.core.consensus.vocabulary import Role
from raftudp.diagnosis.evidence import UNHEARD_US
from raftudp.diagnosis.measurements import BEHIND_US, WAIT_US_MINIMUM


class LongWaits(NamedTuple):
    """The waits of a leader that are long enough to be reported."""

    commit_wait_us: int | None = None
    """How long it has had uncommitted entries without committing any."""
    behind: tuple[int, ...] = ()
    """The positions in `ServerStatus.followers` of the followers that are behind."""


class LeaderWaits:
    """Measures how long a leader has waited for a commit and for each follower, from samples of its
    status. Call `update` several times a second.
    """

    def __init__(self) -> None:
        self._waiting_at: tuple[int, int] | None = None
        """The term and the commit index at which this leader has been waiting for a commit since
        `_waiting_since_us`. None if it has no uncommitted entries, or does not lead.
        """
        self._waiting_since_us = 0
        self._lags: dict[str, Lag] = {}

    def update(self, status: ServerStatus, now_us: int) -> LongWaits:
        """Record the status, and return the long waits."""
        commit_wait_us = self._measure_commit_wait_us(status, now_us)
        self._update_lags(status, now_us)
        return LongWaits(commit_wait_us, self._positions_behind(status, now_us))

    def _measure_commit_wait_us(self, status: ServerStatus, now_us: int) -> int | None:
        if status.role is not Role.LEADER or status.last_log_index <= status.commit_index:
            self._waiting_at = None
            return None

        if (position := (status.term, status.commit_index)) != self._waiting_at:
            self._waiting_at = position
            self._waiting_since_us = now_us

        wait_us = now_us - self._waiting_since_us
        return wait_us if wait_us >= WAIT_US_MINIMUM else None

    def _update_lags(self, status: ServerStatus, now_us: int) -> None:
        earlier = self._lags
        self._lags = {}
        for follower in status.followers:
            # The time in which a follower was stopped says nothing about its speed.
            if follower.last_heard_us is not None and follower.last_heard_us <= UNHEARD_US:
                lag = self._lags[follower.name] = earlier.get(follower.name) or Lag()
                lag.update(follower.match_index, status.commit_index, now_us)

    def _positions_behind(self, status: ServerStatus, now_us: int) -> tuple[int, ...]:
        behind = {name for name, lag in self._lags.items() if now_us - lag.since_us >= BEHIND_US}
        return tuple(at for at, follower in enumerate(status.followers) if follower.name in behind)
