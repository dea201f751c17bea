"""The state of one stream."""

from collections import deque

from raftudp.gateways.etcd.transport.http2.frames import DEFAULT_WINDOW_BYTES
from raftudp.gateways.etcd.transport.http2.heads import Head


class Stream:
    """One request and its answer. The application only reads these fields, except `received`."""

    __slots__ = (
        "body_bytes",
        "has_all",
        "head",
        "id",
        "is_closed",
        "opened_s",
        "receive_window",
        "received",
        "send_window",
        "unacknowledged",
        "unsent",
        "unsent_bytes",
    )

    def __init__(self, stream_id: int, head: Head, send_window: int, now_s: float) -> None:
        self.id = stream_id
        self.head = head
        self.opened_s = now_s
        self.is_closed = False
        """Whether the stream is over: its answer is complete, either side has reset it, or the
        connection was closed. Nothing more is sent or received then.
        """

        self.received = bytearray()
        """The bytes of the request's body that have arrived and are still unread. The application
        deletes what it has read.
        """
        self.has_all = False
        """Whether the request is complete."""
        self.body_bytes = 0
        self.receive_window = DEFAULT_WINDOW_BYTES
        self.unacknowledged = 0
        """Bytes of the connection's window that this stream has used and not given back."""

        self.send_window = send_window
        """The stream's flow-control window: how many bytes it may still send. It can be negative
        after the client has lowered its initial window size.
        """
        self.unsent: deque[bytes | memoryview] | None = None
        self.unsent_bytes = 0
