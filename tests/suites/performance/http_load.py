"""The load for the HTTP gateway and for etcd's JSON API."""

import asyncio
import base64
import json
from collections.abc import Callable
from functools import partial
from itertools import cycle

import httptools

from tests.suites.performance.api_loads import KEYS, VALUE, WARM_UP_S, Meter, Target, run
from tests.suites.performance.comparison.group import Values
from tests.suites.performance.measuring import AbsentError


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


def http_load(connections: int, target: Target, seconds: float) -> Values:
    """PUTs of many keys."""
    keys = [b"benchmark-%06d" % number for number in range(KEYS)]
    port, token = target.http or (target.grpc_port(), None)
    request = partial(gateway_request, token) if token else etcd_request
    requests = cycle([request(key) for key in keys])
    statuses: list[int] = []

    async def load() -> Values:
        connect = asyncio.get_running_loop().create_connection
        opened = [
            await connect(lambda: Load(requests.__next__, statuses), "127.0.0.1", port)
            for _ in range(connections)
        ]
        try:
            await asyncio.sleep(WARM_UP_S)
            meter = Meter(target)
            before = len(statuses)
            await asyncio.sleep(seconds)
            return meter.result(len(statuses) - before)
        finally:
            for transport, _ in opened:
                transport.close()

    result = run(load())
    if set(statuses) != {200}:
        raise AbsentError(f"a write was answered with the statuses {sorted(set(statuses))}")
    return result


def _request(line: str, header: str, body: bytes) -> bytes:
    head = f"{line} HTTP/1.1\r\nHost: localhost\r\n{header}\r\nContent-Length: {len(body)}\r\n\r\n"
    return head.encode() + body


def etcd_request(key: bytes) -> bytes:
    fields = {"key": key, "value": VALUE}
    body = json.dumps({name: base64.b64encode(data).decode() for name, data in fields.items()})
    return _request("POST /v3/kv/put", "Content-Type: application/json", body.encode())


def gateway_request(token: str, key: bytes) -> bytes:
    return _request(f"PUT /v1/keys/{key.decode()}", f"Authorization: Bearer {token}", VALUE)
