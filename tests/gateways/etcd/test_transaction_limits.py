"""`--max-txn-ops`, and the limit of the replicas behind it."""

from base64 import b64encode

import pytest

from raftudp.gateways.etcd.etcd_settings import EtcdSettings
from raftudp.gateways.etcd.loading import etcd_api
from tests.gateways.http.world import ADMINISTRATOR_TOKEN, GatewayWorld


@pytest.mark.parametrize(
    ("option", "most", "error"),
    [(1_024, 1_024, "too many operations"), (10**6, 4_095, "too large")],
)
def test_the_option_raises_the_limit(
    world: GatewayWorld, option: int, most: int, error: str
) -> None:
    served = world.gateway(api=etcd_api(EtcdSettings(operations_maximum=option)), timeout_s=600)
    headers = {"Authorization": ADMINISTRATOR_TOKEN}
    puts = [{"request_put": {"key": b64encode(b"%d" % n).decode()}} for n in range(most + 1)]
    assert len(served("POST /v3/kv/txn", {"success": puts[:most]}, headers)["responses"]) == most
    assert error in served("POST /v3/kv/txn", {"success": puts}, headers)["error"]
