"""Compares PUTs and GETs of the HTTP gateway with those of etcd's JSON gateway.

    python -m tests.benchmarks.gateway_rates

Both clusters have three members with disks, and run in turns. Each connection sends a request when
it has the answer to the last one. raftudp checks an application's token and logs each write. etcd
runs without authentication, and gets the requests at its leader. Reads are linearizable.
"""

from __future__ import annotations

import asyncio
import base64
import json
import time
from collections.abc import Callable
from itertools import cycle
from statistics import median
from typing import NamedTuple

import httptools
import uvloop

from raftudp.serving.access.management import add_token, rights_from
from raftudp_shell.signals import ending_by_signals
from tests.benchmarks.figures import ratio, table
from tests.benchmarks.measuring import processor_s
from tests.benchmarks.sides import KEYS, AbsentError, Etcd, Raftudp, comparison_parser
from tests.integration.gateway.callers import gateway_process

VALUE = b"v" * 64
WARM_UP_S = 0.5


class Server(NamedTuple):
    port: int
    request: Callable[[str, bytes], bytes]
    """The bytes of a request, from PUT or GET and a key."""
    processes: list[int]


class Load(asyncio.Protocol):
    """One connection."""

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


async def measure(
    server: Server, method: str, connections: int, seconds: float
) -> tuple[float, float]:
    """Requests per second, and the microseconds that all server processes use for one."""
    keys = [b"benchmark-%06d" % number for number in range(KEYS if method == "PUT" else 1)]
    requests = cycle([server.request(method, key) for key in keys])
    loop, statuses = asyncio.get_running_loop(), []
    opened = [
        await loop.create_connection(
            lambda: Load(requests.__next__, statuses), "127.0.0.1", server.port
        )
        for _ in range(connections)
    ]
    await asyncio.sleep(WARM_UP_S)
    statuses.clear()
    began_s, used_s = time.monotonic(), processor_s(server.processes)
    await asyncio.sleep(seconds)
    rate = len(statuses) / (time.monotonic() - began_s)
    used_s = processor_s(server.processes) - used_s
    for transport, _ in opened:
        transport.close()
    if set(statuses) != {200}:
        raise AbsentError(f"{method} was answered with the statuses {sorted(set(statuses))}")
    return rate, used_s / len(statuses) * 1e6


def _request(line: str, header: str, body: bytes) -> bytes:
    head = f"{line} HTTP/1.1\r\nHost: localhost\r\n{header}\r\nContent-Length: {len(body)}\r\n\r\n"
    return head.encode() + body


def etcd_request(method: str, key: bytes) -> bytes:
    fields = {"key": key, "value": VALUE} if method == "PUT" else {"key": key}
    body = json.dumps({name: base64.b64encode(data).decode() for name, data in fields.items()})
    path = "/v3/kv/put" if method == "PUT" else "/v3/kv/range"
    return _request(f"POST {path}", "Content-Type: application/json", body.encode())


def main() -> None:
    parser = comparison_parser(__doc__)
    parser.add_argument("--connections", type=int, default=32)
    options = parser.parse_args()
    rows = []
    with (
        ending_by_signals(),
        Etcd() as etcd,
        Raftudp(on_disk=True) as side,
        gateway_process(side.cluster) as ((port, _), gateway),
    ):
        with side.cluster.client() as client:
            token = add_token(client, "load", rights_from([""], [""], []))

        def request(method: str, key: bytes) -> bytes:
            line, body = f"{method} /v1/keys/{key.decode()}", VALUE if method == "PUT" else b""
            return _request(line, f"Authorization: Bearer {token}", body)

        servers = (
            Server(port, request, [gateway.pid, *side.processes()]),
            Server(int(etcd.where[1].rpartition(":")[2]), etcd_request, etcd.processes()),
        )
        for method in ("PUT", "GET"):
            load = (method, options.connections, options.seconds)
            runs = [
                [uvloop.run(measure(each, *load)) for each in servers]
                for _ in range(options.rounds)
            ]
            (our_rates, our_us), (their_rates, their_us) = (
                zip(*side, strict=True) for side in zip(*runs, strict=True)
            )
            rates = [f"{median(each):,.0f}" for each in (our_rates, their_rates)]
            times = [f"{median(each):,.0f}" for each in (our_us, their_us)]
            rows.append([method, *rates, ratio(our_rates, their_rates).text(2), *times])
    print(f"{options.connections} connections, compared with etcd's JSON gateway.\n")
    heads = ["request", "raftudp, per second", "etcd", "ratio", "raftudp, servers, us", "etcd"]
    print(table(heads, rows))


if __name__ == "__main__":
    try:
        main()
    except AbsentError as error:
        raise SystemExit(str(error)) from None
