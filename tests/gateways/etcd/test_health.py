"""The etcd gateway's health service for gRPC, with a replica in memory."""

from functools import partial
from unittest import mock

from raftudp import AsyncClient
from raftudp.gateways.etcd.protocol.messages import pb
from tests.gateways.etcd.raw_http2 import RawClient, grpc_fields, message
from tests.gateways.http.world import Served


def test_health_follows_readiness_without_a_token(served: Served, client: RawClient) -> None:
    """A stream gets each change, and ends when the gateway stops."""

    def begin(name: str, service: str = "") -> int:
        fields = grpc_fields("", {":path": f"/grpc.health.v1.Health/{name}", "token": None})
        return client.begin(fields, message(pb.HealthCheckRequest(service=service)))

    def statuses(stream: int, count: int) -> list[int]:
        response = client.responses[stream]
        client.until(lambda: len(response.messages(pb.HealthCheckResponse)) >= count)
        return [one.status for one in response.messages(pb.HealthCheckResponse)]

    known = pb.ServingStatus
    watch = begin("Watch")
    assert statuses(begin("Check"), 1) == statuses(watch, 1) == [known.NOT_SERVING]
    assert client.response(begin("Check", "other")).status == 5
    assert statuses(begin("Watch", "other"), 1) == [known.SERVICE_UNKNOWN]
    served.client.status = partial(AsyncClient.status, served.client)
    client.world.skip(1)
    assert statuses(watch, 2) == [known.NOT_SERVING, known.SERVING]
    assert statuses(begin("Check"), 1) == [known.SERVING]
    (listed,) = client.response(begin("List")).messages(pb.HealthListResponse)
    assert [(one.key, one.value.status) for one in listed.statuses] == [("", known.SERVING)]
    with mock.patch.object(type(served.gateway.log), "is_stalled", return_value=True):
        client.world.skip(1)
        assert statuses(watch, 3)[2] == known.NOT_SERVING
    client.world.skip(1)
    assert statuses(watch, 4)[3] == known.SERVING
    served.gateway.stopping.set()
    assert client.response(watch).status == 14
