"""The operations, as bytes to the etcd gateway. Each caller has a connection."""

import asyncio
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from raftudp.gateways.etcd.etcd_settings import EtcdSettings
from raftudp.gateways.etcd.loading import etcd_api
from raftudp.gateways.etcd.protocol.messages import pb
from tests.suites.calls.programs import KEYS, SOCKET_FILE, TOKEN_NAME, VALUE, Cluster
from tests.suites.calls.scheduler import scheduler
from tests.suites.performance.api_loads import kubernetes_update
from tests.suites.performance.grpc_client import Connection


class EtcdCaller:
    """Its methods have the names of the operations."""

    API = staticmethod(etcd_api(EtcdSettings(anonymous_token=TOKEN_NAME)))

    def __init__(self, key: str, revision: int) -> None:
        self._key = key.encode()
        self._revision = revision

    async def connect(self) -> None:
        connect = asyncio.get_running_loop().create_unix_connection
        self.transport, self._connection = await connect(Connection, SOCKET_FILE)

    async def put(self) -> None:
        await self._connection.ask("KV/Put", pb.PutRequest(key=self._key, value=VALUE))

    async def transaction(self) -> None:
        request = kubernetes_update(self._key, self._revision, VALUE)
        response = await self._connection.ask("KV/Txn", request)
        assert response.succeeded
        self._revision = response.header.revision


@contextmanager
def etcd_load(cluster: Cluster, operation: str, count: int) -> Iterator[Callable[[], None]]:
    revisions = cluster.revisions()
    callers = [EtcdCaller(key, revisions[key]) for key in KEYS[:count]]

    async def call(method: str) -> None:
        await asyncio.gather(*(getattr(caller, method)() for caller in callers))

    with cluster.gateway(EtcdCaller.API), scheduler.program(""), asyncio.Runner() as runner:
        runner.run(call("connect"))
        yield lambda: runner.run(call(operation))
        for caller in callers:
            caller.transport.close()
