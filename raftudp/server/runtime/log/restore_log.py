"""Logs when a restore begins, is interrupted, finishes or is cancelled."""

import logging
from typing import Final

from raftudp.core.store.restores.commands import PLACEHOLDER
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.diagnosis.cluster_rules.state_machines import pending_restore
from raftudp.diagnosis.commands import Site
from raftudp.diagnosis.restore_report import RestoreReport
from raftudp.server.runtime.log.telemetry import Telemetry

PLACEHOLDER_UPDATES: Final = 25
"""The grace period before the pending restore of a newly created cluster is logged, in calls of
`RestoreLog.update` (about 5 s).

The `restore` command first creates the cluster with a placeholder restore, and only then takes the
restore lock. In between, the restore would be logged as interrupted.
"""


def report_of(state: ReplicatedState) -> RestoreReport | None:
    """The pending restore of a store, if there is one."""
    if (restore := state.restore) is None:
        return None
    name = restore.begin.name
    percent = min(100, 100 * restore.keys // max(restore.begin.keys, 1))
    return RestoreReport(
        name, percent, state.is_restore_interrupted, restore.is_closed, restore.begin == PLACEHOLDER
    )


class RestoreLog:
    """Logs the changes in the state of a restore, by comparing the store between calls of
    `update`.
    """

    def __init__(self, telemetry: Telemetry, site: Site) -> None:
        self._log = telemetry.log_event
        self._subject = telemetry.subject
        self._site = site
        self._pending: tuple[int, bool] | None = None
        """The log index at which the pending restore began, and whether it was interrupted, as of
        the previous update. None if no restore was pending.
        """
        self._switched_at: int | None = None
        self._before_advance = 0
        self._placeholder_updates = 0

    def update(self, state: ReplicatedState, cluster_id: bytes | None = None) -> None:
        """Log whether a restore has begun, been interrupted, finished or been cancelled since the
        previous call. Call this only while the replica is ready, because until then it replays past
        restores.
        """
        restore = state.restore
        before_advance = state.store.revisions.before_advance
        if restore is not None and restore.begin == PLACEHOLDER:
            self._placeholder_updates += 1
            if self._placeholder_updates <= PLACEHOLDER_UPDATES:
                self._switched_at = state.switched_at
                return

        pending = None if restore is None else (restore.begun_at, state.is_restore_interrupted)
        has_ended = self._pending is not None and pending is None
        has_switched = self._switched_at is not None and state.switched_at > self._switched_at
        # A replica that gets the result in a snapshot applies no switch.
        if has_switched or (has_ended and before_advance != self._before_advance):
            message = f"The restore has finished. {self._subject} serves the data of the backup."
            self._log(logging.INFO, "restore_finished", message=message)
        elif has_ended:
            message = "The restore was cancelled. The data is as it was before."
            self._log(logging.WARNING, "restore_cancelled", message=message)

        if pending != self._pending:
            report = report_of(state)
            if report is not None:
                self._log_pending(report, cluster_id)

        self._pending = pending
        self._switched_at = state.switched_at
        self._before_advance = before_advance

    def _log_pending(self, report: RestoreReport, cluster_id: bytes | None) -> None:
        found = pending_restore(report._replace(file=repr(report.file)), self._site, cluster_id)
        if report.is_interrupted:
            level = logging.ERROR
            event = "restore_interrupted"
        else:
            level = logging.WARNING
            event = "restore_began"

        what_to_do = found._replace(problem="").line
        self._log(level, event, message=found.problem, what_to_do=what_to_do)
