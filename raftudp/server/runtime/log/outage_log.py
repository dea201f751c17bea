"""Logs an error when the cluster has long been unable to take writes, so that alerts fire.

Lost data, wrong versions, a full store, an interrupted restore and a state machine without memory
have errors of their own.
"""

import logging
from typing import Final

from raftudp.common.durations import duration_text
from raftudp.core.consensus.outputs import ServerStatus
from raftudp.core.consensus.vocabulary import Role
from raftudp.formats.wire.replica_states import CATCHING_UP, NOT_INITIALISED, ReplicaState
from raftudp.server.runtime.log.telemetry import ERROR_STATES, Telemetry

OUTAGE_US: Final = 48_000_000
"""How long a problem must last to be logged. That is longer than a new pod or `init` waits for a
cache of DNS. It is less than a minute, because a leader can need 12 s to notice that it is alone.
"""
REPEAT_US: Final = 600_000_000
"""The time between two errors about the same outage."""


class OutageLog:
    """Detects an outage from a replica's status. Call `update` several times a second."""

    def __init__(self, telemetry: Telemetry) -> None:
        self._telemetry = telemetry
        self._commit_index = 0
        self._since_us: int | None = None
        """When the present problem was first seen. None if there is none."""
        self._logged_us: int | None = None
        """When the present problem was last logged. None if it was not."""

    def update(
        self, state: ReplicaState, status: ServerStatus, what_to_do: str, now_us: int
    ) -> None:
        """Log an outage, or its end. `what_to_do` is the advice for the replica's `state`."""
        has_committed = status.commit_index > self._commit_index
        self._commit_index = status.commit_index

        problem = _problem(state, status)
        if problem is None or has_committed:
            self._since_us = None
            if self._logged_us is not None and status.leader is not None and status.is_open:
                self._logged_us = None
                message = "The cluster takes writes again."
                self._telemetry.log_event(logging.INFO, "outage_over", message=message)
            return

        if self._since_us is None:
            self._since_us = now_us
        duration_us = now_us - self._since_us

        is_due = self._logged_us is None or now_us - self._logged_us >= REPEAT_US
        # A follower leaves the report to its leader, because it may only be behind. Its time counts
        # all the same, in case leaders keep changing without a commit.
        is_following = status.leader is not None and status.role is not Role.LEADER
        if duration_us >= OUTAGE_US and is_due and not is_following:
            self._logged_us = now_us
            self._telemetry.log_event(
                logging.ERROR,
                "outage",
                message=f"As far as {self._telemetry.subject} knows, the cluster has been unable to"
                f" take writes for {duration_text(duration_us // 1_000_000)}: {problem}.",
                duration_ms=duration_us // 1_000,
                what_to_do="; ".join(
                    filter(None, (what_to_do, "`raftudp why` shows the next step"))
                ),
            )


def _problem(state: ReplicaState, status: ServerStatus) -> str | None:
    """What keeps writes from succeeding if it lasts, or None."""
    if state == NOT_INITIALISED or state in ERROR_STATES or status.is_dismissed:
        return None
    if status.leader is None:
        return "there is no leader"
    if state == CATCHING_UP and status.role is not Role.LEADER:
        return None
    if status.last_log_index > status.commit_index:
        return "no majority stores them"
    return None if status.is_open else "`init`, `restore` or `recover` has not finished"
