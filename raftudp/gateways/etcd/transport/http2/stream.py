"""The state of one stream."""

from collections import deque
from dataclasses import dataclass, field

from raftudp.gateways.etcd.transport.http2.frames import DEFAULT_WINDOW_BYTES
from raftudp.gateways.etcd.transport.http2.heads import Head


@dataclass(slots=True, eq=False, repr=False)  # the head can have a token
class Stream:
    """One request and its answer. The application only reads these fields, except `received`."""

    id: int
    head: Head
    send_window: int
    """The stream's flow-control window: how many bytes it may still send. It can be negative
    after the client has lowered its initial window size.
    """
    opened_s: float
    is_closed: bool = False
    """Whether the stream is over: its answer is complete, either side has reset it, or the
    connection was closed. Nothing more is sent or received then.
    """

    received: bytearray = field(default_factory=bytearray)
    """The bytes of the request's body that have arrived and are still unread. The application
    deletes what it has read.
    """
    has_all: bool = False
    """Whether the request is complete."""
    body_bytes: int = 0
    receive_window: int = DEFAULT_WINDOW_BYTES
    unacknowledged: int = 0
    """Bytes of the connection's window that this stream has used and not given back."""

    unsent: deque[bytes | memoryview] | None = None
    unsent_bytes: int = 0
