"""Keeps the Secrets that clients on Kubernetes use: the application key, which follows the cluster
key, and the administrator's token for the gateway, which is created once.
"""

import secrets
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Final

import structlog

from raftudp.common.user_text import decode
from raftudp.errors import ConfigurationError, KubernetesError, TextError
from raftudp.formats.wire.keys import application_key_text
from raftudp.system.kubernetes.api import KubernetesApi
from raftudp.system.kubernetes.secret_fields import DATA_KEY, Secret, SecretName

TOKEN_FIELD: Final = "token"  # noqa: S105  # a name, not a password
TOKEN_BYTES: Final = 32


class SecretSync:
    """Keeps the Secrets with the application key in step with the cluster key's Secret, and creates
    the administrator's token.
    """

    def __init__(
        self,
        api: KubernetesApi,
        cluster_key: SecretName,
        application_keys: Sequence[SecretName],
        token: SecretName | None,
    ) -> None:
        """Store the names of the Secrets.

        Raises ConfigurationError if `cluster_key` is among `application_keys`, because the cluster
        key would be overwritten.
        """
        if cluster_key in application_keys:
            raise ConfigurationError(
                f"{cluster_key} has the cluster key; name another Secret for the application key"
            )
        self._api = api
        self._cluster_key = cluster_key
        self._application_keys = application_keys
        self._token = token
        self._logger = structlog.get_logger()
        self._problems: dict[SecretName, str] = {}
        """The latest error of each Secret, so that it is logged once."""

    def update(self) -> None:
        """Write the Secrets that are missing or outdated. Errors are logged, not raised."""
        if self._token is not None:
            with self._logging_errors(self._token):
                secret = Secret(self._api, self._token)
                if not secret.get(TOKEN_FIELD):
                    self._write(secret, TOKEN_FIELD, secrets.token_hex(TOKEN_BYTES).encode())

        with self._logging_errors(self._cluster_key):
            key = self._application_key()
            for name in self._application_keys:
                with self._logging_errors(name):
                    self._write(Secret(self._api, name), DATA_KEY, key)

    def _application_key(self) -> bytes:
        cluster_key = Secret(self._api, self._cluster_key).get(DATA_KEY)
        if cluster_key is None:
            raise ConfigurationError(f"it does not exist yet, or has no field `{DATA_KEY}`")
        return application_key_text(decode(cluster_key)).encode()

    def _write(self, secret: Secret, field: str, value: bytes) -> None:
        if secret.get(field) != value and secret.set(field, value):
            self._logger.info("secret_written", message=f"Wrote the Secret {secret.name}.")

    @contextmanager
    def _logging_errors(self, name: SecretName) -> Iterator[None]:
        try:
            yield
        except (ConfigurationError, KubernetesError, TextError) as error:
            message = f"The Secret {name} can't be used: {error}"
            if self._problems.get(name) != message:
                self._logger.warning("secret_unusable", message=message)
            self._problems[name] = message
        else:
            self._problems.pop(name, None)
