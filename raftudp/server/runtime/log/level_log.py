"""Logs when a replica begins to use a new feature level."""

import logging

from raftudp.server.runtime.log.telemetry import Telemetry


class LevelLog:
    """Logs each applied feature level that the replica's log did not have at the start."""

    def __init__(self, telemetry: Telemetry, level_at_start: int) -> None:
        self._telemetry = telemetry
        self._known_level = level_at_start

    def update(self, *, stored_level: int, applied_level: int, is_ready: bool) -> None:
        """Log `applied_level` if it is new. `stored_level` is the level at the end of the Raft log.
        A replica that is not ready logs nothing, because it passes through earlier levels.
        """
        # The log loses a level if its entry is truncated, or if the replica starts empty.
        self._known_level = min(self._known_level, stored_level)
        if not is_ready or applied_level <= self._known_level:
            return

        self._known_level = applied_level
        self._telemetry.log_event(
            logging.INFO,
            "feature_level",
            message=f"{self._telemetry.subject} now uses feature level {applied_level}.",
            feature_level=applied_level,
        )
