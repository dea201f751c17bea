"""The load for the HTTP gateway and for etcd's JSON API."""

import asyncio
import base64
import json
import time
from collections.abc import Callable
from itertools import cycle

import httptools
import uvloop

from tests.suites.performance.measuring import AbsentError
from tests.suites.performance.sides import KEY, VALUE, Etcd, Gateways

KEYS = 10_000
WARM_UP_S = 0.2


class Load(asyncio.Protocol):
    """One connection. It sends a request when it has the answer to the last one."""

    def __init__(self, next_request: Callable[[], bytes], statuses: list[int]) -> None:
        self._next_request = next_request
        self._statuses = statuses
        self._parser = httptools.HttpResponseParser(self)

    def connection_made(self, transport: asyncio.Transport) -> None:
        self._transport = transport
        transport.write(self._next_request())

    def data_received(self, data: bytes) -> None:
        self._parser.feed_data(data)

    def on_message_complete(self) -> None:
        self._statuses.append(self._parser.get_status_code())
        self._transport.write(self._next_request())


def http_load(kind: str, connections: int, side: Etcd | Gateways, seconds: float) -> float:
    """The rate of writes to many keys, or of reads of one. `kind` is `read` or `write`."""
    keys = [KEY] if kind == "read" else [f"benchmark-{number:06}" for number in range(KEYS)]
    if isinstance(side, Gateways):
        port = side.http_port
        requests = cycle([gateway_request(kind, key, side.token) for key in keys])
    else:
        port = side.grpc_port
        requests = cycle([etcd_request(kind, key) for key in keys])
    statuses: list[int] = []

    async def load() -> float:
        connect = asyncio.get_running_loop().create_connection
        opened = [
            await connect(lambda: Load(requests.__next__, statuses), "127.0.0.1", port)
            for _ in range(connections)
        ]
        try:
            await asyncio.sleep(WARM_UP_S)
            began_s = time.monotonic()
            before = len(statuses)
            await asyncio.sleep(seconds)
            return (len(statuses) - before) / (time.monotonic() - began_s)
        finally:
            for transport, _ in opened:
                transport.close()

    rate_per_s = uvloop.run(load())
    if set(statuses) != {200}:
        raise AbsentError(f"the calls were answered with the statuses {sorted(set(statuses))}")
    return rate_per_s


def _request(line: str, header: str, body: bytes) -> bytes:
    head = f"{line} HTTP/1.1\r\nHost: localhost\r\n{header}\r\nContent-Length: {len(body)}\r\n\r\n"
    return head.encode() + body


def etcd_request(kind: str, key: str) -> bytes:
    fields = {"key": base64.b64encode(key.encode()).decode()}
    line = "POST /v3/kv/range"
    if kind == "write":
        fields["value"] = base64.b64encode(VALUE).decode()
        line = "POST /v3/kv/put"
    return _request(line, "Content-Type: application/json", json.dumps(fields).encode())


def gateway_request(kind: str, key: str, token: str) -> bytes:
    header = f"Authorization: Bearer {token}"
    if kind == "read":
        return _request(f"GET /v1/keys/{key}", header, b"")
    return _request(f"PUT /v1/keys/{key}", header, VALUE)
