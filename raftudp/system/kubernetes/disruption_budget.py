"""Creates the disruption budget of a cluster on Kubernetes, so that evictions (for example when a
node is drained) stop one replica at a time.

Kubernetes 1.20 and older serve only `policy/v1beta1`, 1.25 and later only `policy/v1`. No manifest
works with both, so a Job runs this code, which uses the version that the cluster serves.
"""

from typing import Final

from raftudp.errors import ConfigurationError, KubernetesError
from raftudp.system.kubernetes.api import NOT_FOUND, KubernetesApi, Object, object_path

VERSIONS: Final = ("policy/v1", "policy/v1beta1")
NAME: Final = "raftudp"


def create_disruption_budget(place: str, api: KubernetesApi | None = None) -> bool:
    """Create the budget for the pods of the StatefulSet `NAMESPACE/NAME`; False if it exists.

    Kubernetes deletes it with the StatefulSet. Raises ConfigurationError if `place` is not valid or
    this is not a pod, KubernetesError if the API server refuses.
    """
    namespace, _, name = place.partition("/")
    if not namespace or not name or "/" in name:
        raise ConfigurationError(f"{place} is not valid; write the StatefulSet as NAMESPACE/NAME")

    api = api or KubernetesApi.of_this_pod()
    if api is None:
        raise ConfigurationError(
            f"no budget was created for {place}: this works only in a pod with a service account"
        )

    found = api.read(object_path("apis/apps/v1", namespace, "statefulsets", name))
    if found is None:
        raise KubernetesError(f"no budget was created: there is no such StatefulSet: {place}")

    for version in VERSIONS:
        path = object_path(f"apis/{version}", namespace, "poddisruptionbudgets")
        try:
            return api.create(path, _budget(version, namespace, found))
        except KubernetesError as error:
            if error.status != NOT_FOUND:
                raise
    raise KubernetesError(
        f"no budget was created for {place}: the API server serves none of {', '.join(VERSIONS)}"
    )


def _budget(version: str, namespace: str, stateful_set: Object) -> Object:
    """Build a PodDisruptionBudget that allows one of the StatefulSet's pods to be unavailable."""
    owner = {
        "apiVersion": "apps/v1",
        "kind": "StatefulSet",
        "name": stateful_set["metadata"]["name"],
        "uid": stateful_set["metadata"]["uid"],
    }
    return {
        "apiVersion": version,
        "kind": "PodDisruptionBudget",
        "metadata": {"name": NAME, "namespace": namespace, "ownerReferences": [owner]},
        "spec": {"maxUnavailable": 1, "selector": stateful_set["spec"]["selector"]},
    }
