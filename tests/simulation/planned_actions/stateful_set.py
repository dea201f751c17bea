"""A StatefulSet of simulated pods: what `kubectl` can do to it, and how Kubernetes responds."""

from typing import Final

from raftudp.server.runtime.stopping.graceful_shutdown import StopSettings
from raftudp.server.runtime.stopping.stop_intent import intent_by
from raftudp.simulation.environment.event_queue import EventQueue
from raftudp.simulation.servers.pods import Pods
from raftudp.simulation.servers.process import Process

NAME: Final = "ss"
SHORTENING: Final = 100
"""The factor by which the chart's timeouts are shorter in the simulation."""
STOP_TIMEOUT_US: Final = 285_000_000 // SHORTENING
LAST_COPY_TIMEOUT_US: Final = 604_785_000_000 // SHORTENING


def pod_names(replicas: int) -> list[str]:
    return [f"{NAME}-{ordinal}" for ordinal in range(replicas)]


def ordinal_of(pod_name: str) -> int:
    return int(pod_name.removeprefix(f"{NAME}-"))


class StatefulSet:
    """Starts and stops the processes of `Pods` as a StatefulSet with the policy `Parallel` does."""

    def __init__(self, schedule: EventQueue, pods: Pods, interval_us: int) -> None:
        """`interval_us` is the time between two steps of a rollout, and between two reads of the
        StatefulSet by a pod that is stopping.
        """
        self._schedule = schedule
        self._pods = pods
        self._interval_us = interval_us
        self._settings = StopSettings(STOP_TIMEOUT_US, LAST_COPY_TIMEOUT_US, tuple(pods.wanted))
        self._outdated: list[Process] = []
        """The processes that the latest rollout replaces."""
        self.other_pods_at_stop: dict[Process, set[str]] = {}
        """For each process that was told to stop, the other pods that were wanted at that time."""
        self._schedule.after(interval_us, self._reconcile)

    @property
    def replicas(self) -> int:
        return len(self._pods.wanted)

    @property
    def terminations(self) -> int:
        """The number of processes that were told to stop."""
        return len(self.other_pods_at_stop)

    @property
    def is_ready(self) -> bool:
        """Whether exactly the wanted pods run, all of them are Ready, and no rollout is open."""
        running = self._pods.running()
        if len(running) != self.replicas or any(one in self._outdated for one in running):
            return False
        return all(self._is_pod_ready(name) for name in self._pods.wanted)

    def scale(self, replicas: int) -> None:
        """Act as `kubectl scale` does."""
        wanted = pod_names(replicas)
        self._pods.wanted[:] = wanted

        for name in wanted:
            self._pods.start(name)

        for process in self._pods.running():
            if process.name not in wanted:
                self.delete_pod(process.name)

    def begin_rollout(self) -> None:
        """Act as `kubectl rollout restart` does."""
        self._outdated = self._pods.running()

    def delete_pod(self, name: str) -> None:
        """Tell the pod's process to stop, unless it has ended or is stopping already."""
        process = self._pods.latest.get(name)
        if process is not None and process.is_alive and process.shutdown is None:
            self.other_pods_at_stop[process] = set(self._pods.wanted) - {name}
            self._pass_on_intent(process)

    def _pass_on_intent(self, process: Process) -> None:
        """Let a stopping process read the StatefulSet, now and at intervals until it ends."""
        if not process.is_alive or process.is_ending:
            return

        intent = intent_by(NAME, ordinal_of(process.name), self.replicas)
        has_disk = process.disk is not None
        shutdown = self._settings.shutdown_for(intent, process.now_us(), has_disk=has_disk)
        process.begin_shutdown(shutdown)
        self._schedule.after(self._interval_us, self._pass_on_intent, process)

    def _reconcile(self) -> None:
        """Continue the rollout from the highest ordinal down.

        Kubernetes waits only for the pods that it has replaced already. So it deletes a pod
        although one with a lower ordinal is missing.
        """
        self._schedule.after(self._interval_us, self._reconcile)

        for name in reversed(self._pods.wanted):
            process = self._pods.latest.get(name)
            if process in self._outdated and process.is_alive:
                self.delete_pod(name)
                return
            if not self._is_pod_ready(name):
                return

    def _is_pod_ready(self, name: str) -> bool:
        process = self._pods.latest.get(name)
        if process is None or not process.is_alive or process.shutdown is not None:
            return False
        return process.replica.state(process.now_us()) == "ready"
