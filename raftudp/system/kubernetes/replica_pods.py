"""The pods of a cluster on Kubernetes, as the API server reports them: whether they run, and why
not.

A StatefulSet replaces one pod at a time, and waits until it is Ready. A replica is Ready only if
other replicas run too. So if no pod can start, for example because of a wrong image, a corrected
StatefulSet is never rolled out. `remove_stuck` deletes the pods that prevent it.
"""

import time
from collections.abc import Iterable
from typing import Final, NamedTuple

from raftudp.system.kubernetes import pod_status
from raftudp.system.kubernetes.api import KubernetesApi, Object, object_path
from raftudp.system.kubernetes.pod_names import set_and_ordinal

REVISION_LABEL: Final = "controller-revision-hash"
"""The label that Kubernetes sets on each pod of a StatefulSet. It names the revision from which the
pod was made.
"""
_PLACEMENT_FIELDS: Final = (
    "affinity",
    "nodeSelector",
    "priorityClassName",
    "topologySpreadConstraints",
)
"""The fields of a pod's specification that choose its node, besides tolerations and resources."""


def read_stateful_set(api: KubernetesApi, namespace: str, name: str) -> Object | None:
    """The StatefulSet; None if it does not exist."""
    return api.read(object_path("apis/apps/v1", namespace, "statefulsets", name))


def pods_with_key(api: KubernetesApi, namespace: str, names: Iterable[str]) -> list[str]:
    """The names of the pods whose replica runs now, and so must have the cluster key."""
    found = ((name, api.read(object_path("api/v1", namespace, "pods", name))) for name in names)
    return [name for name, pod in found if pod is not None and pod_status.is_running(pod)]


class StuckPod(NamedTuple):
    """A pod that is missing, does not run, is not Ready, or has restarted recently."""

    why: str
    """A description of the pod's problem, quoted from its status if the pod exists."""
    path: str | None = None
    found: Object | None = None
    """The pod's path at the API server, and its object. Both are None if the pod is missing."""
    is_waiting: bool = False
    """Whether the pod exists and is not ending, but its container does not run."""
    is_outdated: bool = False
    """Whether `is_waiting` is true and the pod was created from an older revision of its
    StatefulSet. Kubernetes may never replace such a pod.
    """
    has_failed: bool = False
    started_ago_s: float | None = None
    is_ending: bool = False
    lacks_node: bool = False
    """Whether no node takes the pod, and none would take a new pod of its StatefulSet either, as
    during a drain.
    """


def stuck_pods(api: KubernetesApi, namespace: str, names: Iterable[str]) -> dict[str, StuckPod]:
    """Return the pods among `names` that are missing, not running, not Ready or recently restarted,
    by name.
    """
    stuck = {}
    now_s = time.time()
    for name in names:
        place = set_and_ordinal(name)
        if place is None:
            continue
        set_name, ordinal = place
        stateful_set = read_stateful_set(api, namespace, set_name)
        if stateful_set is None:
            continue

        path = object_path("api/v1", namespace, "pods", name)
        if (pod := api.read(path)) is None:
            if ordinal in _ordinals(stateful_set):
                stuck[name] = StuckPod("the StatefulSet has not created the pod")
        elif why := pod_status.quoted(pod, now_s):
            is_ending = "deletionTimestamp" in pod["metadata"]
            is_waiting = not is_ending and not pod_status.is_running(pod)
            revision = (pod["metadata"].get("labels") or {}).get(REVISION_LABEL, "")
            latest = (stateful_set.get("status") or {}).get("updateRevision")
            stuck[name] = StuckPod(
                why,
                path=path,
                found=pod,
                is_waiting=is_waiting,
                is_outdated=is_waiting and _is_current(stateful_set) and revision != latest,
                has_failed=pod_status.has_failed(pod),
                started_ago_s=None if is_ending else pod_status.started_ago_s(pod, now_s),
                is_ending=is_ending,
                lacks_node=pod_status.is_unschedulable(pod) and _needs_same_node(stateful_set, pod),
            )
    return stuck


def _needs_same_node(stateful_set: Object, pod: Object) -> bool:
    """Whether a new pod of the StatefulSet would make the same demands on a node as `pod`."""
    new = stateful_set.get("spec", {}).get("template", {}).get("spec", {})
    old = pod.get("spec", {})
    if any(new.get(field) != old.get(field) for field in _PLACEMENT_FIELDS):
        return False

    # Kubernetes adds tolerations to each pod, and a service mesh adds a container.
    if any(each not in old.get("tolerations", ()) for each in new.get("tolerations", ())):
        return False
    return all(each in _requests(old) for each in _requests(new))


def _requests(specification: Object) -> list[tuple[str, Object | None]]:
    """Return the name of each container of a pod, with the resources that it requests."""
    containers = specification.get("containers", ())
    return [(each["name"], each.get("resources", {}).get("requests")) for each in containers]


def _ordinals(stateful_set: Object) -> range:
    specification = stateful_set.get("spec") or {}
    start = (specification.get("ordinals") or {}).get("start", 0)
    return range(start, start + specification.get("replicas", 1))


def without_pods(api: KubernetesApi, namespace: str, names: Iterable[str]) -> list[str]:
    """Return the names among `names` that have no pod and will get none, because their StatefulSet
    has too few replicas.
    """
    found = []
    for name in names:
        place = set_and_ordinal(name)
        if place is None:
            continue
        set_name, ordinal = place
        stateful_set = read_stateful_set(api, namespace, set_name)
        if stateful_set is None:
            continue

        ordinals = _ordinals(stateful_set)
        is_beyond = not ordinals.start and ordinal not in ordinals
        # A pod that is still ending may have data.
        if is_beyond and api.read(object_path("api/v1", namespace, "pods", name)) is None:
            found.append(name)
    return found


def remove_stuck(api: KubernetesApi, namespace: str, names: Iterable[str]) -> list[str]:
    """Delete the pods among `names` that don't run and were created from an older revision of their
    StatefulSet, and return their names. No data is lost, because such a pod has none in memory and
    its volumes stay.
    """
    removed = []
    for name, pod in stuck_pods(api, namespace, names).items():
        if not pod.is_outdated:
            continue

        assert pod.path is not None and pod.found is not None, "an outdated pod exists"
        if api.delete(pod.path, pod.found):
            removed.append(name)
    return removed


def _is_current(stateful_set: Object) -> bool:
    """Whether Kubernetes has seen the latest change of the StatefulSet."""
    seen = (stateful_set.get("status") or {}).get("observedGeneration")
    return bool(seen == stateful_set["metadata"].get("generation"))
