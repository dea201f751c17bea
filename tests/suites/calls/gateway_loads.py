"""The operations, as bytes to the two gateways. Each caller has a connection."""

from __future__ import annotations

import asyncio
import json
import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from raftudp.gateways.etcd.etcd_settings import EtcdSettings
from raftudp.gateways.etcd.loading import etcd_api
from raftudp.gateways.etcd.protocol.messages import pb
from raftudp.gateways.http.loading import gateway_api
from tests.suites.calls.programs import (
    KEYS,
    LIST_LENGTH,
    SOCKET_FILE,
    TOKEN_NAME,
    VALUE,
    WATCHED,
    Cluster,
)
from tests.suites.calls.scheduler import scheduler
from tests.suites.performance.api_loads import WatchStream, kubernetes_update
from tests.suites.performance.stress.grpc_client import Connection


class EtcdCaller:
    """Its methods have the names of the operations."""

    API = staticmethod(etcd_api(EtcdSettings(anonymous_token=TOKEN_NAME)))

    def __init__(self, key: str, revision: int, _token: str) -> None:
        self._key, self._revision = key.encode(), revision

    async def connect(self, *, watches: bool) -> None:
        connect = asyncio.get_running_loop().create_unix_connection
        self.transport, self._connection = await connect(Connection, SOCKET_FILE)
        if watches:
            self._stream = WatchStream(self._connection)
            await self._stream.create([WATCHED.encode()])

    async def put(self) -> None:
        await self._connection.ask("KV/Put", pb.PutRequest(key=self._key, value=VALUE))

    async def get(self) -> None:
        assert (await self._connection.ask("KV/Range", pb.RangeRequest(key=self._key))).count == 1

    async def list(self) -> None:
        request = pb.RangeRequest(key=self._key + b"/", range_end=self._key + b"0")
        assert len((await self._connection.ask("KV/Range", request)).kvs) == LIST_LENGTH

    async def transaction(self) -> None:
        request = kubernetes_update(self._key, self._revision, VALUE)
        response = await self._connection.ask("KV/Txn", request)
        assert response.succeeded
        self._revision = response.header.revision

    async def watch(self) -> None:
        await self._stream.receive_events(1)


class GatewayCaller:
    """Its methods have the names of the operations."""

    API = staticmethod(gateway_api())

    def __init__(self, key: str, revision: int, token: str) -> None:
        self._key, self._revision = key, revision
        self._headers = f"Host: localhost\r\nAuthorization: Bearer {token}"

    async def connect(self, *, watches: bool) -> None:
        self._reader, self.transport = await asyncio.open_unix_connection(SOCKET_FILE)
        if watches:
            await self._ask(f"GET /v1/watch?prefix={WATCHED}&after=now")

    async def _ask(self, line: str, body: bytes = b"") -> bytes:
        head = f"{line} HTTP/1.1\r\n{self._headers}\r\nContent-Length: {len(body)}\r\n\r\n"
        self.transport.write(head.encode() + body)
        answer = await self._reader.readuntil(b"\r\n\r\n")
        assert answer.startswith(b"HTTP/1.1 200"), answer
        length = re.search(rb"content-length: (\d+)", answer)
        return await self._reader.readexactly(int(length[1])) if length else b""

    async def put(self) -> None:
        await self._ask(f"PUT /v1/keys/{self._key}", VALUE)

    async def get(self) -> None:
        assert await self._ask(f"GET /v1/keys/{self._key}") == VALUE

    async def list(self) -> None:
        answer = await self._ask(f"GET /v1/keys?prefix={self._key}/")
        assert len(json.loads(answer)["items"]) == LIST_LENGTH

    async def transaction(self) -> None:
        body = {"expect": {self._key: self._revision}, "put": {self._key: VALUE.decode()}}
        answer = await self._ask("POST /v1/transaction", json.dumps(body).encode())
        self._revision = json.loads(answer)["revision"]

    async def watch(self) -> None:
        await self._reader.readuntil(VALUE)


@contextmanager
def gateway_load(
    kind: type[EtcdCaller | GatewayCaller], cluster: Cluster, operation: str, count: int
) -> Iterator[Callable[[], None]]:
    revisions, watches = cluster.revisions(), operation == "watch"
    callers = [kind(key, revisions[key], cluster.token) for key in KEYS[:count]]

    async def connect() -> None:
        await asyncio.gather(*(caller.connect(watches=watches) for caller in callers))

    async def run_round() -> None:
        if watches:
            await asyncio.sleep(0.001)  # until the gateway waits at its replica
            cluster.write_watched()
        await asyncio.gather(*(getattr(caller, operation)() for caller in callers))

    with cluster.gateway(kind.API), scheduler.program(""), asyncio.Runner() as runner:
        runner.run(connect())
        yield lambda: runner.run(run_round())
        for caller in callers:
            caller.transport.close()
