"""Creates Kubernetes Events that explain why a pod has not stopped yet, or why it needs an
administrator. `kubectl describe pod` shows them.
"""

import datetime
import os
from collections.abc import Callable, Mapping
from typing import Final

from raftudp.diagnosis.commands import kubectl_command
from raftudp.errors import KubernetesError
from raftudp.formats.wire.replica_states import OUTDATED, QUORUM_LOST, TOTAL_LOSS, ReplicaState
from raftudp.system.kubernetes.api import KubernetesApi, Object, object_path
from raftudp.system.network.addresses import Starter, start_thread

UID_VARIABLE: Final = "POD_UID"
"""The environment variable with the pod's UID, which `kubectl describe` needs to find the Events.
The manifests set it.
"""
INTERVAL_US: Final = 600_000_000
"""The shortest time between two Events with the same reason. Kubernetes keeps each for an hour."""
TOO_LITTLE_MEMORY: Final = "TooLittleMemory"
"""The `reason` of the Event of a pod that fails `MemoryCheck`. deployCluster.sh looks for it."""
WAITS_FOR_OTHERS: Final = "WaitsForOthers"
MAY_HOLD_ONLY_COPY: Final = "MayHoldOnlyCopy"
STOPPING: Final = frozenset({WAITS_FOR_OTHERS, MAY_HOLD_ONLY_COPY})
"""The `reason` values of the Events of a pod that was told to stop and still waits. These Events
include the command that shows how to end the wait safely, and the one that ends the pod at once.
"""
REASONS_OF_STATES: Final[dict[ReplicaState, str]] = {
    QUORUM_LOST: "QuorumLost",
    TOTAL_LOSS: "TotalLoss",
    OUTDATED: "Outdated",
}
"""The `reason` of the Kubernetes Event for each replica state that only an administrator can
resolve, by state.
"""
MESSAGE_LENGTH_MAXIMUM: Final = 1_024
"""The length of the longest message of an Event, in characters. Kubernetes refuses longer messages.
"""


class PodEvents:
    """Creates Events for one pod. Called by the event loop's thread."""

    def __init__(
        self,
        api: KubernetesApi,
        pod: str,
        uid: str,
        *,
        clock: Callable[[], datetime.datetime] = lambda: datetime.datetime.now(datetime.UTC),
        start: Starter = start_thread,
    ) -> None:
        self._api = api
        self._pod = pod
        self._uid = uid
        self._clock = clock
        self._start = start
        self._reported_us: dict[str, int] = {}
        """When the latest Event was created, by its reason."""

    def report(self, reason: str, message: str, now_us: int) -> None:
        """Create an Event, unless there was one with this reason recently. Errors are ignored,
        because the log has the same information.
        """
        reported_us = self._reported_us.get(reason)
        if reported_us is not None and now_us - reported_us < INTERVAL_US:
            return
        self._reported_us[reason] = now_us
        now = self._clock()

        def create() -> None:
            try:
                namespace = self._api.namespace()
                content = self._event(namespace, reason, message, now)
                self._api.create(object_path("api/v1", namespace, "events"), content)
            except KubernetesError:
                return

        self._start(create)

    def _ways_to_end_wait(self, namespace: str, reason: str) -> str:
        """Return the last sentences of an Event about a pod that waits to stop."""
        why = kubectl_command(namespace, "exec", self._pod, "--", "raftudp", "why")
        # `kubectl delete --grace-period` does not help: the kubelet ignores it for a pod that is
        # already stopping.
        kill = kubectl_command(namespace, "exec", self._pod, "--", "sh", "-c", "kill -9 -1")
        commands = (
            f" `{why}` shows what to do. Only as a last resort, to end this pod now, which can lose"
            f" the quorum and data that only it has: {kill}"
        )
        if reason != WAITS_FOR_OTHERS:
            return commands
        return f" If a failed rollout was undone, delete the pod that it broke.{commands}"

    def _event(self, namespace: str, reason: str, message: str, now: datetime.datetime) -> Object:
        """An Event in the format of the kubelet's own ones."""
        end = self._ways_to_end_wait(namespace, reason) if reason in STOPPING else ""
        if len(message) + len(end) > MESSAGE_LENGTH_MAXIMUM:
            # A command that was cut in two must not be copied.
            logs = kubectl_command(namespace, "logs", self._pod, "--tail=20")
            message = f"The reason is too long for an event, and is in the log: {logs}."

        at = now.strftime("%Y-%m-%dT%H:%M:%SZ")
        pod = {"apiVersion": "v1", "kind": "Pod", "namespace": namespace, "name": self._pod}
        return {
            "apiVersion": "v1",
            "kind": "Event",
            "metadata": {
                "namespace": namespace,
                "name": f"{self._pod}.{int(now.timestamp() * 1_000_000):x}",
            },
            "involvedObject": {**pod, "uid": self._uid},
            "type": "Warning",
            "reason": reason,
            "message": message + end,
            "source": {"component": "raftudp"},
            "firstTimestamp": at,
            "lastTimestamp": at,
            "count": 1,
        }


def pod_events(
    pod: str, environment: Mapping[str, str] = os.environ
) -> Callable[[str, str, int], None]:
    """Return `PodEvents.report` for the pod in which this process runs. Outside Kubernetes, return
    a function that does nothing.
    """
    api = KubernetesApi.of_this_pod(environment)
    if api is None:
        return lambda *_: None
    return PodEvents(api, pod, environment.get(UID_VARIABLE, "")).report
