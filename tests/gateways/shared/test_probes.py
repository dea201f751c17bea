"""What both gateways answer to a collector of metrics."""

import pytest

from tests.gateways.etcd.raw_http2 import serve
from tests.gateways.http.world import GatewayWorld


@pytest.mark.parametrize("accept", [None, "*/*", "text/plain; version=0.0.4"])
def test_metrics_have_the_version_that_every_collector_accepts(
    world: GatewayWorld, accept: str | None
) -> None:
    for gateway in (world.gateway(), serve(world)):
        answer = gateway("GET /metrics", headers={"Accept": accept})

        assert answer.headers["content-type"] == "text/plain; version=0.0.4; charset=utf-8"
        assert b"\nraftudp_http_ready " in answer.body
