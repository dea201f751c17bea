"""Creates the shared key of a cluster on Kubernetes, once, in a Secret.

The Kubernetes manifests deliberately omit the Secret. Otherwise, applying the manifests again would
remove a key that was set by `kubectl apply`, and deleting them would delete the key.
"""

import json
import shlex
from collections.abc import Iterable
from typing import Final

from raftudp.common.sentences import listed
from raftudp.diagnosis.commands import kubectl_command
from raftudp.errors import ConfigurationError, KubernetesError
from raftudp.server.runtime.key_files.key_creation import new_key_text
from raftudp.system.kubernetes.api import KubernetesApi
from raftudp.system.kubernetes.pod_status import CONTAINER
from raftudp.system.kubernetes.replica_pods import pods_with_key
from raftudp.system.kubernetes.secret_fields import DATA_KEY, Secret, SecretName

SECRET: Final = "secret:"  # noqa: S105  # a prefix, not a password


def fill_secret(place: str, api: KubernetesApi | None = None, replicas: Iterable[str] = ()) -> bool:
    """Create a key in `secret:NAMESPACE/NAME`, unless that Secret already has a key. Returns
    whether a key was created.

    `replicas` are the pods that use the key. If such a pod runs although the Secret has no key, the
    key was deleted, and a new key would lock out the clients. Raises ConfigurationError if the name
    is invalid or this is no pod, and KubernetesError if the API server refuses or the key was
    deleted.
    """
    name = SecretName.parse(place.removeprefix(SECRET))
    if name is None:
        raise ConfigurationError(f"{place}: a Secret is written {SECRET}NAMESPACE/NAME")

    api = api or KubernetesApi.of_this_pod()
    if api is None:
        raise ConfigurationError(
            f"{place}: a Secret can be changed only from a pod with a service account"
        )

    secret = Secret(api, name)
    if secret.get(DATA_KEY) is not None:
        return False

    running = pods_with_key(api, name.namespace, replicas)
    if running:
        raise KubernetesError(_was_deleted(place, name.namespace, name.name, running))
    return secret.set(DATA_KEY, new_key_text().encode("ascii"))


def _was_deleted(place: str, namespace: str, name: str, running: list[str]) -> str:
    """Build the error message for a key that was deleted from its Secret, while running replicas
    still have it in their mounted key file.
    """
    # An empty key would replace the replicas' last copies. If `exec` fails, `sed` gets no line and
    # prints no Secret. A shell variable would not work in fish, and would damage a UTF-16 key.
    encode = ("base64", "-w0", "/etc/raftudp/key/key")
    read = kubectl_command(namespace, "exec", running[0], "-c", CONTAINER, "--", *encode)
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}}
    manifest = json.dumps({**secret, "data": {DATA_KEY: "&"}})
    wrap = shlex.join(["sed", f"s/..*/{manifest}/"])
    apply = kubectl_command(namespace, "apply", "-f", "-")

    run = "runs" if len(running) == 1 else "run"
    return (
        f"{place} has no key any more, but {listed(running)} still {run} with it. No other key was"
        " created, because it would lock out all clients. To put the key back:\n"
        f"{read} | {wrap} | {apply}"
    )
