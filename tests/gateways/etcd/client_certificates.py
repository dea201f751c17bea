"""An etcd gateway that knows its callers by their certificates."""

from pathlib import Path
from typing import Any

from raftudp.gateways.etcd.etcd_settings import EtcdSettings
from raftudp.gateways.etcd.loading import etcd_api
from raftudp.gateways.shared.access.tokens import ADMINISTRATOR
from tests.gateways.http.world import GatewayWorld, Served

RUNNING: list[None] = []
"""One element for each request to the cluster that has no answer yet."""


def settle(world: GatewayWorld) -> None:
    """Let the gateways do their work in the background."""
    for _ in range(3):
        world.skip(1)
        for _ in range(10):  # a task needs some iterations to begin its first request
            world.skip(0)
            world.until(lambda: not RUNNING)


def with_certificates(world: GatewayWorld, anonymous: str | None = None, **settings: Any) -> Served:
    """Without a users file, unknown names get all rights by default."""
    if "users_file" not in settings:
        anonymous = anonymous or ADMINISTRATOR
    api = etcd_api(EtcdSettings(anonymous, client_cert_auth=True))
    served = world.gateway(api=api, tls_client_ca_file=Path("ca"), **settings)
    settle(world)
    return served
