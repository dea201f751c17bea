"""One token has 100,000 watches at a real server."""

import asyncio
import os
from pathlib import Path

import pytest

from raftudp import LocalCluster
from raftudp.gateways.etcd.protocol.messages import pb
from tests.suites.integration.etcd.servers import OPEN, server_process, tcp_ports
from tests.suites.performance.grpc_client import Call, Connection, connect, encoded

pytestmark = pytest.mark.usefixtures("real_commands")

WATCHES = 100_000
STREAMS = 4_000
CONNECTIONS = 8


def resident_bytes(process_id: int) -> int:
    pages = int(Path(f"/proc/{process_id}/statm").read_text().split()[1])
    return pages * os.sysconf("SC_PAGE_SIZE")


@pytest.mark.release
@pytest.mark.skipif(not Path("/proc/self/statm").exists(), reason="it reads Linux's /proc")
def test_a_watch_takes_less_than_2_kb(local: LocalCluster) -> None:
    """With its part of thousands of streams. Each watch has a prefix of its own."""
    received: asyncio.Queue[bytes | str | None] = asyncio.Queue()

    async def create(connection: Connection, numbers: range) -> None:
        call = Call(received.put_nowait, received.put_nowait)
        connection.open("Watch/Watch", call)
        ranges = ({"key": b"many/%09d/" % n, "range_end": b"many/%09d0" % n} for n in numbers)
        requests = (pb.WatchRequest(create_request=each) for each in ranges)
        connection.send(call, b"".join(map(encoded, requests)))
        for _ in numbers:
            response = pb.WatchResponse.FromString(await received.get())
            assert response.created and not response.canceled

    async def main(port: int, process_id: int) -> None:
        connections = [await connect([port]) for _ in range(CONNECTIONS)]
        try:
            await connections[0].ask("KV/Put", pb.PutRequest(key=b"a"))
            before = resident_bytes(process_id)
            for first in range(0, STREAMS, CONNECTIONS):
                shares = (range(first + n, WATCHES, STREAMS) for n in range(CONNECTIONS))
                await asyncio.gather(*map(create, connections, shares, strict=True))
            assert resident_bytes(process_id) - before < 2_000 * WATCHES
            key = b"many/%09d/a" % (WATCHES - 1)
            await connections[0].ask("KV/Put", pb.PutRequest(key=key))
            assert pb.WatchResponse.FromString(await received.get()).events[0].kv.key == key
        finally:
            for connection in connections:
                connection.close()

    (port,) = tcp_ports(1)
    with server_process(local, port, *OPEN) as process:
        asyncio.run(main(port, process.pid))
