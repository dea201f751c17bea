"""On Kubernetes: lets `init` replace pods that prevent a rollout, and `recover` find the servers
that have no pods.
"""

from collections.abc import Callable, Collection, Sequence

from raftudp.errors import KubernetesError
from raftudp.system.kubernetes.api import KubernetesApi
from raftudp.system.kubernetes.config_map_names import namespace_of
from raftudp.system.kubernetes.replica_pods import remove_stuck, without_pods

type OnPods = Callable[[Collection[str]], Sequence[str]]
"""A function that gets names of pods, and returns some of them."""


def replace_stuck_pods(place: str | None) -> OnPods:
    """Return a function that deletes the pods that prevent a rollout (`replica_pods.remove_stuck`),
    if the marker file is a ConfigMap. The deletion is best effort: errors of the API server are
    ignored.
    """
    return _in_namespace(place, remove_stuck)


def find_missing_pods(place: str | None) -> OnPods:
    """Return a function that finds the servers without pods (`replica_pods.without_pods`), if the
    marker file is a ConfigMap. After an error of the API server, it finds none.
    """
    return _in_namespace(place, without_pods)


def _in_namespace(
    place: str | None, action: Callable[[KubernetesApi, str, Collection[str]], Sequence[str]]
) -> OnPods:
    namespace = namespace_of(place)
    api = KubernetesApi.of_this_pod()

    def run(names: Collection[str]) -> Sequence[str]:
        if namespace is None or api is None:
            return ()
        try:
            return action(api, namespace, names)
        except KubernetesError:
            return ()

    return run
