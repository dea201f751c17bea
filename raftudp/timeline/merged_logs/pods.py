"""What Kubernetes says about the pod of a replica."""

from collections.abc import Mapping, Sequence
from datetime import datetime, timedelta
from typing import Any, Final, NamedTuple

from raftudp.timeline.merged_logs.kubectl import KubectlError

CONTAINER: Final = "servidor"
SELECTOR: Final = "statefulset.kubernetes.io/pod-name"
"""The label selector with which pods are listed; it matches the pods of every StatefulSet. The
chart and the plain manifests have no other label in common.
"""
_KILLED: Final = 128 + 9


class ContainerEnd(NamedTuple):
    at: datetime | None
    exit_code: int
    reason: str | None

    @property
    def text(self) -> str:
        ended = f"The container ended with exit code {self.exit_code}"
        # These two reasons say no more than the exit code.
        if self.reason and self.reason not in ("Error", "Completed"):
            return f"{ended} ({self.reason})."
        if self.exit_code == _KILLED:
            return f"{ended} (killed)."
        return f"{ended}."


class Pod(NamedTuple):
    name: str
    uid: str
    stateful_set: str
    release: str
    containers: Mapping[str, ContainerEnd | None]
    """Maps the IDs of the pod's previous and current replica container to how each ended, or to
    None if it still runs.
    """
    previous: str | None
    """The ID of the pod's previous replica container, whose log `kubectl logs --previous` prints.
    None if there is none.
    """
    waits_for: str | None
    """Kubernetes' reason why the replica's container is waiting to start, such as
    `CrashLoopBackOff`. None if it is not waiting.
    """
    is_pending: bool
    why_no_node: str | None
    """The scheduler's explanation of why it can't assign the pod to a node; otherwise None."""
    deleted_at: datetime | None
    ready_at: datetime | None


def pod_of(item: Mapping[str, Any]) -> Pod | None:
    """Read a pod from kubectl's JSON. Returns None if the pod is not that of a replica."""
    metadata = item["metadata"]
    status = item.get("status", {})
    if not any(map(_runs_replica, item["spec"]["containers"])):
        return None

    own = _replica_status(status)
    state = own.get("state", {})
    last = own.get("lastState", {}).get("terminated", {})

    containers: dict[str, ContainerEnd | None] = {}
    for end in (last, state.get("terminated", {})):
        if container_id := end.get("containerID"):
            ended_at = _time(end.get("finishedAt"))
            containers[container_id] = ContainerEnd(ended_at, end["exitCode"], end.get("reason"))
    if "running" in state and own.get("containerID"):
        containers[own["containerID"]] = None

    if deleted_at := _time(metadata.get("deletionTimestamp")):  # the end of the grace period
        deleted_at -= timedelta(seconds=metadata.get("deletionGracePeriodSeconds", 0))

    ready = [
        _time(one.get("lastTransitionTime"))
        for one in status.get("conditions", ())
        if (one["type"], one["status"]) == ("Ready", "True")
    ]
    unscheduled = (
        one.get("message") or one.get("reason")
        for one in status.get("conditions", ())
        if (one["type"], one["status"]) == ("PodScheduled", "False")
    )

    waiting = state.get("waiting", {})
    stateful_set, _, _ordinal = metadata["name"].rpartition("-")
    return Pod(
        name=metadata["name"],
        uid=metadata["uid"],
        stateful_set=stateful_set,
        release=metadata.get("labels", {}).get("app.kubernetes.io/instance", ""),
        containers=containers,
        previous=last.get("containerID"),
        waits_for=waiting.get("reason") or None,
        is_pending=status.get("phase") == "Pending",
        why_no_node=next(unscheduled, None),
        deleted_at=deleted_at,
        ready_at=ready[0] if ready and not deleted_at else None,
    )


def _runs_replica(container: Mapping[str, Any]) -> bool:
    return container["name"] == CONTAINER and "serve" in container.get("args", ())


def _replica_status(pod_status: Mapping[str, Any]) -> Mapping[str, Any]:
    """The status of the replica's container. Empty if Kubernetes reports none."""
    statuses: Sequence[Mapping[str, Any]] = pod_status.get("containerStatuses", ())
    for status in statuses:
        if status["name"] == CONTAINER:
            return status
    return {}


def chosen_stateful_set(pods: Sequence[Pod], release: str | None) -> str:
    """Return the name of the StatefulSet of `pods` that is named `release`, or else of the one
    whose Helm release is `release`. If `release` is None, every StatefulSet matches. Raises
    KubectlError unless exactly one is selected.
    """
    if not pods:
        raise KubectlError(
            "the namespace has no pods of replicas. Name another one with --namespace, or another"
            " Kubernetes cluster with --context. This lists the candidates:\n"
            "kubectl get statefulsets --all-namespaces"
        )

    names = {pod.stateful_set for pod in pods}
    chosen = {pod.stateful_set for pod in pods if release in (None, pod.release)}
    if release in names:
        chosen = {release}

    if len(chosen) != 1:
        problem = "there are several clusters" if chosen else f"there is no release {release!r}"
        candidates = sorted(chosen or names)
        choices = "".join(f"\n--release {name}" for name in candidates)
        raise KubectlError(f"{problem} in the namespace. Choose one:{choices}")
    return chosen.pop()


def _time(text: str | None) -> datetime | None:
    return datetime.fromisoformat(text) if text else None
