"""`raftudp sync-secrets`: keep the Secrets for clients on Kubernetes up to date."""

import time
from typing import Final

import click

from raftudp.common.program import examples
from raftudp.errors import ConfigurationError
from raftudp.server.runtime.log.loggers import configure_logging
from raftudp.server.runtime.setting import LogFormat
from raftudp.system.kubernetes.api import KubernetesApi
from raftudp.system.kubernetes.secret_fields import SecretName
from raftudp.system.kubernetes.secret_sync import SecretSync

INTERVAL_S: Final = 5.0
_METAVAR: Final = "NAMESPACE/NAME"


def _secret(text: str) -> SecretName:
    name = SecretName.parse(text)
    if name is None:
        raise click.UsageError(f"{text!r} is not valid; write a Secret as {_METAVAR}")
    return name


@click.command(
    "sync-secrets",
    epilog=examples("raftudp sync-secrets --cluster-key raft/key --application-key my-app/key"),
)
@click.option(
    "--cluster-key", required=True, metavar=_METAVAR, help="The Secret with the cluster key."
)
@click.option(
    "--application-key",
    required=True,
    multiple=True,
    metavar=_METAVAR,
    help="A Secret that gets the application key. Can be repeated.",
)
@click.option("--token", metavar=_METAVAR, help="A Secret that gets a new token if it has none.")
def sync_secrets(cluster_key: str, application_key: tuple[str, ...], token: str | None) -> None:
    """Write the application key to Secrets, and again whenever the cluster key changes.

    The chart and the manifests run this in a pod. It continues until it is stopped.
    """
    source = _secret(cluster_key)
    targets = [_secret(each) for each in application_key]
    token_secret = None if token is None else _secret(token)

    api = KubernetesApi.of_this_pod()
    if api is None:
        raise click.UsageError("Secrets can be changed only from a pod with a service account")

    configure_logging(LogFormat.JSON, "info")
    try:
        sync = SecretSync(api, source, targets, token_secret)
    except ConfigurationError as error:
        raise click.UsageError(str(error)) from None

    while True:
        sync.update()
        time.sleep(INTERVAL_S)
