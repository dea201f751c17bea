"""An etcd gateway with little memory for answers."""

from typing import Any

from google.protobuf.json_format import MessageToDict

from raftudp.core.store.commands import Put
from raftudp.gateways.etcd.etcd_settings import EtcdSettings
from raftudp.gateways.etcd.loading import etcd_api
from raftudp.gateways.etcd.protocol.messages import Proto, pb
from raftudp.gateways.shared.quota import Memory
from tests.gateways.etcd.grpc_caller import Http2, framed
from tests.gateways.http.world import ADMINISTRATOR_TOKEN, GatewayWorld

ALL = {"key": b"k", "range_end": b"l"}


class Gateway:
    """A gateway with little memory for answers. Its store has values of these sizes."""

    def __init__(self, world: GatewayWorld, maximum: int, sizes: list[int]) -> None:
        self._world = world
        self.keys = [b"k%03d" % number for number in range(len(sizes))]
        for key, size_bytes in zip(self.keys, sizes, strict=True):
            world.store.write(Put(key, bytes(size_bytes)))
        self.served = world.gateway(api=etcd_api(EtcdSettings(answer_bytes_maximum=maximum)))
        self.memory: Memory = self.served.connections.api.shared.answer_memory

    def begin(self, name: str, request: Proto) -> Any:
        """A call on a new connection. It reads nothing until its result is called."""
        caller = Http2(self._world, self.served)
        call = caller.begin(name, framed(request), headers={"token": ADMINISTRATOR_TOKEN})
        kind = getattr(pb, type(request).__name__.replace("Request", "Response"))

        def result() -> Any:
            status = caller.status(call)
            return status if status[0] else kind.FromString(caller.bodies[call][5:])

        return result

    def range(self, **fields: Any) -> Any:
        return self.begin("KV/Range", pb.RangeRequest(**(ALL | fields)))

    def in_json(self, **fields: Any) -> Any:
        body = MessageToDict(pb.RangeRequest(**(ALL | fields)))
        headers = {"Authorization": ADMINISTRATOR_TOKEN}
        return self.served("POST /v3/kv/range", body, headers)
