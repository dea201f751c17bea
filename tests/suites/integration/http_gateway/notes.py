"""A state machine for the gateway's tests."""

from raftudp.core.state_machines.protocol import Rejected


class Notes:
    version = 1
    note = b""

    def apply(self, command: bytes) -> bytes:
        if not command:
            raise Rejected("a note can't be empty")
        self.note = command
        return b"noted"

    def read(self, query: bytes) -> bytes:
        return self.note

    def save(self) -> bytes:
        return self.note

    def load(self, data: bytes) -> None:
        self.note = data
