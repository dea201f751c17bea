"""Starts an etcd gateway, and calls it through a library for HTTP/2."""

import struct
from collections import defaultdict
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from jh2 import events
from jh2.connection import H2Connection
from jh2.settings import SettingCodes

from raftudp.errors import NoAnswer
from raftudp.gateways.etcd.etcd_settings import EtcdSettings
from raftudp.gateways.etcd.loading import etcd_api
from raftudp.gateways.etcd.protocol.messages import pb
from raftudp.gateways.shared import connections
from raftudp.limits import MIB
from tests.gateways.http.world import GatewayWorld, Served
from tests.in_memory_async_client import failing

EMPTY = bytes(5)
"""A message without fields."""
MEMBERS = "Cluster/MemberList"


def serve(world: GatewayWorld, url: str = "http://one.test:2379", **settings: Any) -> Served:
    serving = etcd_api(EtcdSettings(advertise_urls=(url,)))

    def without_cluster(served: Any) -> connections.Connections:
        served.client.before = failing(NoAnswer("no answer", "silent"), lambda _: True)
        return serving(served)

    return world.gateway(api=without_cluster, **settings)


def framed(message: Any) -> bytes:
    return struct.pack(">BI", 0, message.ByteSize()) + message.SerializeToString()


class Http2:
    """A caller that reads only while a test waits for it. HTTP/2's windows are never full."""

    def __init__(self, world: GatewayWorld, served: Served) -> None:
        self._world = world
        self.socket = served.new_socket(is_narrow=True)
        self.socket.setblocking(False)
        self.http2: Any = H2Connection()
        self.http2.initiate_connection()
        self.http2.update_settings({SettingCodes.INITIAL_WINDOW_SIZE: 2**30})
        self.http2.increment_flow_control_window(2**30)
        self.headers: dict[int, dict[bytes, bytes]] = defaultdict(dict)
        self.bodies: dict[int, bytes] = defaultdict(bytes)
        self.is_closed = False

    def begin(
        self, name: str, body: bytes = EMPTY, *, ends: bool = True, headers: Any = None
    ) -> int:
        call: int = self.http2.get_next_available_stream_id()
        fields = {":method": "POST", ":scheme": "http", ":authority": "localhost"}
        fields |= {":path": f"/etcdserverpb.{name}", "content-type": "application/grpc"}
        self.http2.send_headers(call, list((fields | (headers or {})).items()))
        self.send(call, body, ends=ends)
        return call

    def send(self, call: int, body: bytes, *, ends: bool = True) -> None:
        self.http2.send_data(call, body, end_stream=ends)
        self.socket.sendall(self.http2.data_to_send())

    def until(self, condition: Callable[[], object]) -> None:
        def is_met() -> object:
            with suppress(BlockingIOError):
                data = self.socket.recv(MIB)
                self.is_closed = not data
                for event in self.http2.receive_data(data):
                    if isinstance(event, events.ResponseReceived | events.TrailersReceived):
                        self.headers[event.stream_id] |= dict(event.headers)
                    elif isinstance(event, events.DataReceived):
                        self.bodies[event.stream_id] += event.data
            assert condition() or not self.is_closed, "the gateway has closed the connection"
            return condition()

        self._world.until(is_met)

    def status(self, call: int) -> tuple[int, str]:
        headers = self.headers[call]
        self.until(lambda: b"grpc-status" in headers)
        return int(headers[b"grpc-status"]), headers.get(b"grpc-message", b"").decode()

    def urls(self, call: int) -> list[str]:
        assert self.status(call) == (0, "")
        return list(pb.MemberListResponse.FromString(self.bodies[call][5:]).members[0].clientURLs)
