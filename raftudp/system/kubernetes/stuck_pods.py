"""On Kubernetes: lets `init` replace pods that prevent a rollout."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence

from raftudp.errors import KubernetesError
from raftudp.system.kubernetes.api import KubernetesApi
from raftudp.system.kubernetes.config_map_names import namespace_of
from raftudp.system.kubernetes.replica_pods import remove_stuck


def replace_stuck_pods(place: str | None) -> Callable[[Collection[str]], Sequence[str]]:
    """Return a function that deletes the pods that prevent a rollout (`replica_pods.remove_stuck`),
    if the marker file is a ConfigMap. The deletion is best effort: errors of the API server are
    ignored.
    """
    namespace = namespace_of(place)
    api = KubernetesApi.of_this_pod()

    def replace(names: Collection[str]) -> Sequence[str]:
        if namespace is None or api is None:
            return ()
        try:
            return remove_stuck(api, namespace, names)
        except KubernetesError:
            return ()

    return replace
