"""The marker file in a ConfigMap, for a cluster on Kubernetes. The API server's `resourceVersion`
makes each change a compare-and-set.

The ConfigMap lives as long as the data. If the replicas have volumes, it stays when they are
deleted. If their data is only in memory, Kubernetes deletes it with their StatefulSet. It is not in
the manifests: applying them again would empty it if it was ever restored by `kubectl apply`.

A ConfigMap without the key `marker` counts as a missing marker file. The manifests of early
releases created one, and it may still be stored.
"""

import base64
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from raftudp.errors import FoundingError, KubernetesError
from raftudp.system.kubernetes.api import FORBIDDEN, KubernetesApi, Object, object_path
from raftudp.system.kubernetes.pod_names import set_and_ordinal
from raftudp.system.kubernetes.replica_pods import read_stateful_set
from raftudp.system.marker.content import MarkerContent, content_read, content_to_json

DATA_KEY: Final = "marker"
"""The key under which the ConfigMap stores the marker file. It is also the file's name where the
ConfigMap is mounted.
"""


class ConfigMapMarker:
    """A marker file in a ConfigMap. Needs the right to get and update the ConfigMap, and to create
    it if it does not exist.
    """

    def __init__(self, api: KubernetesApi, namespace: str, name: str) -> None:
        self._api = api
        self._namespace = namespace
        self._name = name

    def __str__(self) -> str:
        return f"configmap:{self._namespace}/{self._name}"

    def read(self) -> MarkerContent | None:
        """Read the marker's content. Returns None if the ConfigMap is missing or has no marker."""
        with self._explaining():
            found = self._api.read(self._path)
        return self._content(found)

    def create(self, content: MarkerContent) -> bool:
        """Write the marker, and create the ConfigMap if necessary. Returns False if a marker exists
        already, or the ConfigMap was changed concurrently.
        """
        with self._explaining():
            found = self._api.read(self._path)
            if found is None:
                metadata = {"name": self._name, "namespace": self._namespace}
                fresh: Object = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata}
                kind_path = object_path("api/v1", self._namespace, "configmaps")
                return self._api.create(kind_path, self._owned(_with(fresh, content), content))

            if self._content(found) is not None:
                return False
            is_written = self._api.replace(self._path, _with(found, content))

        if is_written:
            self.keep_with_data()
        return is_written

    def replace(self, expected: MarkerContent, content: MarkerContent) -> bool:
        """Change the marker if the content is `expected` and is not changed at the same time."""
        with self._explaining():
            found = self._api.read(self._path)
            if found is None or self._content(found) != expected:
                return False
            return self._api.replace(self._path, _with(found, content))

    def keep_with_data(self) -> None:
        """Make the replicas' StatefulSet the owner of the ConfigMap if it has no volumes, so that
        Kubernetes deletes the marker together with the in-memory data. `create` does this too, but
        a stored marker may have no owner. If another command changes the ConfigMap at the same
        time, or the account may not change its owners, nothing is done.
        """
        with self._explaining():
            found = self._api.read(self._path)
            content = self._content(found)
            if found is None or content is None:
                return

            owned = self._owned(found, content)
            try:
                if owned != found:
                    self._api.replace(self._path, owned)
            except KubernetesError as error:
                # With the admission plugin OwnerReferencesPermissionEnforcement, as on OpenShift,
                # only an account that may delete an existing object may change its owners.
                if error.status != FORBIDDEN:
                    raise

    def _owned(self, found: Object, content: MarkerContent) -> Object:
        """A copy of the ConfigMap, owned by the StatefulSet of the members if that StatefulSet has
        no volumes.
        """
        first_name, _ = content.servers[0]
        place = set_and_ordinal(first_name)
        try:
            owner = place and read_stateful_set(self._api, self._namespace, place[0])
        except KubernetesError:  # the user's own Role may lack the right to read it
            owner = None
        if not owner:
            return found

        reference = {key: owner["metadata"][key] for key in ("name", "uid")}
        reference = {"apiVersion": "apps/v1", "kind": "StatefulSet", **reference}
        has_volumes = bool(owner["spec"].get("volumeClaimTemplates"))
        others = [
            each
            for each in found["metadata"].get("ownerReferences") or ()
            if each["uid"] != reference["uid"]
        ]

        owners = others if has_volumes else [*others, reference]
        metadata = {**found["metadata"], "ownerReferences": owners}
        return {**found, "metadata": metadata}

    @property
    def _path(self) -> str:
        return object_path("api/v1", self._namespace, "configmaps", self._name)

    def _content(self, found: Object | None) -> MarkerContent | None:
        if found is None:
            return None
        # `kubectl create configmap --from-file` puts a file that is not UTF-8 in `binaryData`.
        encoded = (found.get("binaryData") or {}).get(DATA_KEY)
        if encoded is not None:
            return content_read(base64.b64decode(encoded), self)
        text = (found.get("data") or {}).get(DATA_KEY)
        return None if text is None else content_read(text, self)

    @contextmanager
    def _explaining(self) -> Iterator[None]:
        try:
            yield
        except KubernetesError as error:
            raise FoundingError(f"The marker file {self} can't be used: {error}") from error


def _with(found: Object, content: MarkerContent) -> Object:
    """Return a copy of the ConfigMap `found` with `content` as its marker."""
    changed = {**found, "data": {**(found.get("data") or {}), DATA_KEY: content_to_json(content)}}
    if binary := found.get("binaryData"):  # a key can't be in both `data` and `binaryData`
        changed["binaryData"] = {key: value for key, value in binary.items() if key != DATA_KEY}
    return changed
