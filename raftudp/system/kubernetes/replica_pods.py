"""The pods of a cluster on Kubernetes, as the API server reports them: whether they run, and why
not.

A StatefulSet replaces one pod at a time, and waits until it is Ready. A replica is Ready only with
others. So if no pod can start, for example because of a wrong image, a corrected StatefulSet is
never rolled out. `remove_stuck` deletes the pods that prevent it.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, Final, NamedTuple

from raftudp.system.kubernetes.api import KubernetesApi, Object, object_path
from raftudp.system.kubernetes.pod_names import set_and_ordinal

REVISION_LABEL: Final = "controller-revision-hash"
"""Kubernetes sets it on each pod of a StatefulSet: the revision from which the pod was made."""
CONTAINER: Final = "servidor"
NOT_STARTED: Final = "has not started yet"
"""The reason of a pod without a known problem. It may only need some seconds."""
_IMAGE_REASONS: Final = {"ErrImagePull", "ImagePullBackOff", "InvalidImageName"}


class PodState(NamedTuple):
    """A pod, for a person who asks why its replica does not answer."""

    is_running: bool
    """Whether its container runs now. If not, it has no data in memory."""
    revision: str
    why: str
    """Why its container does not run, after the name of the pod; empty if it runs."""


def read_stateful_set(api: KubernetesApi, namespace: str, name: str) -> Object | None:
    """The StatefulSet; None if it does not exist."""
    return api.read(object_path("apis/apps/v1", namespace, "statefulsets", name))


def pod_state(pod: Object) -> PodState:
    """What the API server reports about the replica's container in a pod."""
    metadata, status = pod.get("metadata") or {}, pod.get("status") or {}
    containers = status.get("containerStatuses") or ()
    # The sidecar of a service mesh runs also when the replica can't start.
    containers = [each for each in containers if each.get("name") == CONTAINER] or containers
    is_running = any("running" in (each.get("state") or {}) for each in containers)
    revision = (metadata.get("labels") or {}).get(REVISION_LABEL, "")
    return PodState(is_running, revision, "" if is_running else _why(status, containers))


def _why(status: Mapping[str, Any], containers: Iterable[Mapping[str, Any]]) -> str:
    for each in containers:
        waiting = (each.get("state") or {}).get("waiting") or {}
        reason = waiting.get("reason", "")
        if reason in _IMAGE_REASONS:
            return f"can't start: its image {each.get('image')} can't be pulled"
        ended = (each.get("lastState") or each.get("state") or {}).get("terminated")
        if ended:
            return f"ends again and again, with exit status {ended.get('exitCode')}"
        if reason == "CreateContainerConfigError":
            return f"can't start: {waiting.get('message') or reason}"
    for condition in status.get("conditions") or ():
        if condition.get("type") == "PodScheduled" and condition.get("status") == "False":
            return f"has no node yet: {condition.get('message') or condition.get('reason')}"
    return NOT_STARTED


def pods_with_key(api: KubernetesApi, namespace: str, names: Iterable[str]) -> list[str]:
    """The pods whose containers run now, which they can't without the key."""
    found = ((name, api.read(object_path("api/v1", namespace, "pods", name))) for name in names)
    return [name for name, pod in found if pod is not None and pod_state(pod).is_running]


class StuckPod(NamedTuple):
    """A pod that exists, and whose container does not run."""

    why: str
    """See `PodState.why`."""
    is_outdated: bool
    """Its StatefulSet was changed since. Kubernetes may wait for this pod, and never replace it."""
    path: str
    found: Object

    @property
    def is_starting(self) -> bool:
        """Whether it only needs more time."""
        return self.why == NOT_STARTED


def stuck_pods(api: KubernetesApi, namespace: str, names: Iterable[str]) -> dict[str, StuckPod]:
    """Those of the pods that do not run, by name. Pods that are ending do not count."""
    stuck = {}
    for name in names:
        place = set_and_ordinal(name)
        stateful_set = None if place is None else read_stateful_set(api, namespace, place[0])
        path = object_path("api/v1", namespace, "pods", name)
        pod = None if stateful_set is None else api.read(path)
        if stateful_set is None or pod is None or "deletionTimestamp" in pod["metadata"]:
            continue
        state = pod_state(pod)
        latest = (stateful_set.get("status") or {}).get("updateRevision")
        is_outdated = _is_current(stateful_set) and state.revision != latest
        if not state.is_running:
            stuck[name] = StuckPod(state.why, is_outdated, path, pod)
    return stuck


def without_pods(api: KubernetesApi, namespace: str, names: Iterable[str]) -> list[str]:
    """Those names for which Kubernetes creates no pod, because their StatefulSet is too small."""
    found = []
    for name in names:
        place = set_and_ordinal(name)
        stateful_set = None if place is None else read_stateful_set(api, namespace, place[0])
        if place is None or stateful_set is None:
            continue
        specification = stateful_set.get("spec") or {}
        start = (specification.get("ordinals") or {}).get("start", 0)
        is_beyond = not start and place[1] >= specification.get("replicas", 1)
        # A pod that is still ending may have data.
        if is_beyond and api.read(object_path("api/v1", namespace, "pods", name)) is None:
            found.append(name)
    return found


def remove_stuck(api: KubernetesApi, namespace: str, names: Iterable[str]) -> list[str]:
    """Delete those pods that are of an older revision of their StatefulSet and don't run. Nothing
    is lost: their memory is empty, and volumes stay. Returns their names.
    """
    stuck = stuck_pods(api, namespace, names)
    outdated = {name: pod for name, pod in stuck.items() if pod.is_outdated}
    return [name for name, pod in outdated.items() if api.delete(pod.path, pod.found)]


def _is_current(stateful_set: Object) -> bool:
    """Whether Kubernetes has seen the latest change of the StatefulSet."""
    seen = (stateful_set.get("status") or {}).get("observedGeneration")
    return bool(seen == stateful_set["metadata"].get("generation"))
