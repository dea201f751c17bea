"""Reads and writes the fields of a Secret of Kubernetes."""

import base64
from typing import Final, NamedTuple

from raftudp.system.kubernetes.api import KubernetesApi, object_path

DATA_KEY: Final = "key"
"""The name of the Secret's field that holds the cluster key or the application key. It is also the
file's name where the Secret is mounted.
"""


class SecretName(NamedTuple):
    """Identifies a Secret."""

    namespace: str
    name: str

    def __str__(self) -> str:
        return f"{self.namespace}/{self.name}"

    @classmethod
    def parse(cls, text: str) -> SecretName | None:
        """Read `NAMESPACE/NAME`. Returns None for any other text."""
        parts = text.split("/")
        if len(parts) != 2 or not all(parts):
            return None
        return cls(*parts)


class Secret:
    """A Secret as it was when this object was created. It need not exist."""

    def __init__(self, api: KubernetesApi, name: SecretName) -> None:
        """Read the Secret, or raise KubernetesError."""
        self.name = name
        self._api = api
        self._path = object_path("api/v1", name.namespace, "secrets", name.name)
        self._found = api.read(self._path)
        self._data: dict[str, str] = (self._found or {}).get("data") or {}

    def get(self, field: str) -> bytes | None:
        """The value of a field; None if there is none."""
        return base64.b64decode(self._data[field]) if field in self._data else None

    def set(self, field: str, value: bytes) -> bool:
        """Write one field, and create the Secret if necessary.

        Returns False if the Secret has changed since it was read. Raises KubernetesError.
        """
        data = {**self._data, field: base64.b64encode(value).decode("ascii")}
        if self._found is not None:
            return self._api.replace(self._path, {**self._found, "data": data})
        new = {"apiVersion": "v1", "kind": "Secret", "metadata": self.name._asdict(), "data": data}
        return self._api.create(object_path("api/v1", self.name.namespace, "secrets"), new)
