"""The state of one stream."""

from collections import deque

from raftudp.gateways.etcd.transport.http2.frames import DEFAULT_WINDOW_BYTES, Reason
from raftudp.gateways.etcd.transport.http2.heads import Head


class Stream:
    """One request and its answer, with their flow-control windows.

    Only the connection and its sender call the methods. The application reads the attributes, and
    deletes from `received` what it has read.
    """

    __slots__ = (
        "_body_bytes",
        "_receive_window",
        "_unacknowledged",
        "_unsent",
        "has_all",
        "head",
        "id",
        "is_closed",
        "opened_s",
        "received",
        "send_window",
        "unsent_bytes",
    )

    def __init__(
        self, stream_id: int, head: Head, send_window: int, now_s: float, *, has_all: bool
    ) -> None:
        self.id = stream_id
        self.head = head
        self.opened_s = now_s
        self.is_closed = False
        """Whether the stream is over: its answer is complete, either side has reset it, or the
        connection was closed. Nothing more is sent or received then.
        """

        self.received = bytearray()
        """The bytes of the request's body that have arrived and are still unread."""
        self.has_all = has_all
        """Whether the request is complete."""
        self._body_bytes = 0
        self._receive_window = DEFAULT_WINDOW_BYTES
        self._unacknowledged = 0
        """Bytes of the connection's window that this stream has used and not given back."""

        self.send_window = send_window
        """The stream's flow-control window: how many bytes it may still send. It can be negative
        after the client has lowered its initial window size.
        """
        self._unsent: deque[bytes | memoryview] | None = None
        self.unsent_bytes = 0
        """The size of the answer's data that waits for room in a window or in the socket."""

    def close(self) -> int:
        """End the stream, and discard its unsent data. Returns the bytes of the connection's window
        that it has not given back.
        """
        self.is_closed = True
        self._unsent = None
        self.unsent_bytes = 0

        unacknowledged = self._unacknowledged
        self._unacknowledged = 0
        return unacknowledged

    # -- the request ------------------------------------------------------------------------------

    def receive(self, data: bytes, frame_bytes: int, *, is_last: bool) -> Reason | None:
        """Add `data` to the request's body. `frame_bytes` is its size with any padding, which the
        windows count. Returns the reason to reset the stream if the client has broken a rule.
        """
        self._unacknowledged += frame_bytes
        self._receive_window -= frame_bytes
        if self.has_all:
            return Reason.STREAM_CLOSED
        if self._receive_window < 0:
            return Reason.FLOW_CONTROL_ERROR

        self.received += data
        self._body_bytes += len(data)
        self.has_all = is_last

        announced = self.head.body_bytes
        if announced is None:
            return None
        if self._body_bytes > announced or (is_last and self._body_bytes < announced):
            return Reason.PROTOCOL_ERROR
        return None

    def take_unacknowledged(self) -> int:
        """Give back the bytes of the connection's window that the stream has used, and return their
        number.
        """
        unacknowledged = self._unacknowledged
        self._unacknowledged = 0
        return unacknowledged

    def widen_receive_window(self, buffer_bytes: int) -> int:
        """Let the client fill `received` up to `buffer_bytes`. Returns the bytes by which the
        window has grown: 0 if the request is over, or if the window would not at least double.
        """
        more = buffer_bytes - len(self.received) - self._receive_window
        if more <= 0 or more < self._receive_window or self.has_all or self.is_closed:
            return 0
        self._receive_window += more
        return more

    # -- the answer -------------------------------------------------------------------------------

    def widen_send_window(self, size_bytes: int) -> None:
        """Add `size_bytes`, which may be negative, to the send window."""
        self.send_window += size_bytes

    def spend_send_window(self, size_bytes: int) -> None:
        """Count a DATA frame with `size_bytes` as sent."""
        self.send_window -= size_bytes

    def queue(self, parts: list[bytes], size_bytes: int) -> None:
        """Keep `parts`, of `size_bytes` in total, until they can be sent."""
        if self._unsent is None:
            self._unsent = deque()
        self._unsent += parts
        self.unsent_bytes += size_bytes

    def take_unsent(self, size_bytes: int) -> list[bytes | memoryview]:
        """Remove the first `size_bytes` of the queued data, and return them without a copy."""
        assert self._unsent, "only queued data is taken"

        parts = []
        left = size_bytes
        while left:
            part = self._unsent.popleft()
            if len(part) > left:
                view = memoryview(part)
                self._unsent.appendleft(view[left:])
                part = view[:left]
            parts.append(part)
            left -= len(part)

        self.unsent_bytes -= size_bytes
        if not self.unsent_bytes:
            self._unsent = None
        return parts
