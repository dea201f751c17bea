"""Begins calls that wait for a lock, and reads their state."""

from typing import Any

from raftudp.gateways.etcd.calls.methods import METHODS
from tests.gateways.etcd.raw_http2 import RawClient, grpc_fields, message
from tests.gateways.http.world import Served

BY_NAME = {method.name.partition("/")[2]: method for method in METHODS if method.json_paths}


def begin(client: RawClient, call: str, token: str | None = None, **fields: Any) -> int:
    method = BY_NAME[call]
    headers = {":path": method.path} | ({"token": token} if token else {})
    return client.begin(grpc_fields("", headers), message(method.request(**fields)))


def error(client: RawClient, stream: int) -> str | None:
    response = client.response(stream)
    return (response.trailers or response.headers).get("grpc-message")


def waiting(served: Served) -> int:
    return served.connections.api.shared.lock_queues.waiting_count
