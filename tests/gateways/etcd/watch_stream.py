"""A stream of watches at the etcd gateway."""

from typing import Any

from raftudp.gateways.etcd.protocol.messages import Proto, pb
from tests.gateways.etcd.grpc_caller import Http2, framed
from tests.gateways.http.world import ADMINISTRATOR_TOKEN, GatewayWorld, Served


class Watches:
    """One stream, on a connection of its own."""

    def __init__(self, world: GatewayWorld, served: Served, **headers: str) -> None:
        self.caller = Http2(world, served)
        headers = {"token": ADMINISTRATOR_TOKEN, **headers}
        self.call = self.caller.begin("Watch/Watch", b"", ends=False, headers=headers)

    def ask(self, **fields: Any) -> Proto:
        self.caller.send(self.call, framed(pb.WatchRequest(**fields)), ends=False)
        return self.receive()

    def create(self, key: bytes, **fields: Any) -> Proto:
        response = self.ask(create_request={"key": key, **fields})
        assert response.created and not response.canceled
        return response

    def receive(self) -> Proto:
        bodies = self.caller.bodies
        call = self.call

        def end() -> int:
            return 5 + int.from_bytes(bodies[call][1:5])

        self.caller.until(lambda: len(bodies[call]) >= end() or self.has_ended)
        assert len(bodies[call]) >= end(), self.caller.status(call)
        message = bodies[call][5 : end()]
        bodies[call] = bodies[call][end() :]
        return pb.WatchResponse.FromString(message)

    @property
    def has_ended(self) -> bool:
        return b"grpc-status" in self.caller.headers[self.call]
