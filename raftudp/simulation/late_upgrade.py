"""A cluster that begins with version 0.5.0, and is upgraded during the run."""

from __future__ import annotations

from random import Random

from raftudp.compat.levels import KEYSPACE
from raftudp.consensus.vocabulary import Cluster
from raftudp.feature_level import LEVEL_SUPPORTED
from raftudp.simulation.administrators import Administrators
from raftudp.simulation.checks.between_servers import Checks
from raftudp.simulation.event_queue import EventQueue
from raftudp.simulation.pods import Pods


class LateUpgrade:
    """The fault `late-upgrade`. Without it, a run has the present version from the start."""

    def __init__(self, schedule: EventQueue, checks: Checks, pods: Pods, *, is_drawn: bool) -> None:
        self._schedule = schedule
        self._checks = checks
        self._pods = pods
        self.level = KEYSPACE if is_drawn else LEVEL_SUPPORTED
        """What the processes support at present, except those of the fault `updates`."""
        self.earlier_epochs: list[Cluster] = []
        """Those that version 0.5.0 began."""

    def plan(self, random: Random, duration_us: int, administrators: Administrators) -> None:
        """Upgrade all processes at one moment of this time, and perhaps raise the level later."""
        if self.level == LEVEL_SUPPORTED:
            return
        upgrade_us = random.randrange(duration_us)
        self._schedule.after(upgrade_us, self._upgrade, administrators)
        if (raise_us := upgrade_us + random.randrange(duration_us // 2)) < duration_us:
            self._schedule.after(raise_us, administrators.raise_level)

    def _upgrade(self, administrators: Administrators) -> None:
        administrators.end_all()  # their commands are of the old version too
        self.earlier_epochs = [epoch.cluster for epoch in self._checks.epoch_records]
        if (marker := administrators.marker.content) is not None:
            self.earlier_epochs.append(marker.cluster)
        self.level = LEVEL_SUPPORTED
        for process in self._pods.all_running():
            process.upgrade()
