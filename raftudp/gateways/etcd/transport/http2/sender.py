"""The frames that wait to be sent, and the client's windows (RFC 9113, sections 5.2 and 6.9)."""

from collections import OrderedDict
from collections.abc import Iterable
from typing import Final

from raftudp.gateways.etcd.transport.http2.compression import EMPTY_TABLE, TABLE_BYTES
from raftudp.gateways.etcd.transport.http2.frames import (
    CONTINUATION,
    DATA,
    DEFAULT_WINDOW_BYTES,
    END_HEADERS,
    FRAME_BYTES_MAXIMUM,
    HEAD,
    HEAD_BYTES,
    HEADERS,
    NUMBER_MAXIMUM,
    ProtocolViolation,
    Reason,
    frame,
)
from raftudp.gateways.etcd.transport.http2.stream import Stream

OUTPUT_BYTES: Final = 63 * 1_024
"""Approximate limit on the DATA frames in one write to the socket. Further data waits in its
streams, without being copied.
"""


class Sender:
    """Turns answers into frames. Streams with much data take turns, frame by frame, so a small
    answer does not wait for a large answer to finish.
    """

    def __init__(self, changed: dict[Stream, None]) -> None:
        """Create a sender. It adds a stream to `changed` when all of that stream's queued data has
        been put into frames.
        """
        self._changed = changed

        self._frames: list[bytes | memoryview] = []
        self._data_bytes = 0
        """Total size of the DATA frames in `_frames`."""
        self._ready: OrderedDict[Stream, None] = OrderedDict()
        """A round-robin queue of the streams that have unsent data. A stream whose flow-control
        window turns out to be used up is removed until the client changes that window.
        """

        self._window = DEFAULT_WINDOW_BYTES
        self.initial_window = DEFAULT_WINDOW_BYTES
        self.sent_bytes = 0
        """Total payload bytes that were sent from the streams' queues, where data waits if it is
        large or there is no room for it. Data that became a frame at once does not count.
        """
        self.answer_frames = 0
        """Total number of header blocks and DATA frames that were sent."""

        self._table_bytes = TABLE_BYTES
        self._block_start = b""

    def add(self, kind: int, flags: int, stream_id: int, payload: bytes = b"") -> None:
        """Queue a frame that is not subject to flow control."""
        self._frames.append(frame(kind, flags, stream_id, payload))

    def add_headers(self, stream_id: int, block: bytes, flags: int) -> None:
        """Send a block of headers."""
        if self._block_start:
            block = self._block_start + block
            self._block_start = b""

        kind = HEADERS
        while len(block) > FRAME_BYTES_MAXIMUM:
            self.add(kind, flags, stream_id, block[:FRAME_BYTES_MAXIMUM])
            kind = CONTINUATION
            flags = 0
            block = block[FRAME_BYTES_MAXIMUM:]

        self._frames += HEAD.pack(len(block) << 8 | kind, flags | END_HEADERS, stream_id), block
        self.answer_frames += 1

    def add_data(self, stream: Stream, parts: list[bytes], size_bytes: int) -> None:
        """Send `parts`, of `size_bytes` in total. Waiting bytes count in `stream.unsent_bytes`."""
        room = min(stream.send_window, self._window, OUTPUT_BYTES - self._data_bytes)
        if size_bytes <= room and size_bytes <= FRAME_BYTES_MAXIMUM and not stream.unsent_bytes:
            self._begin_data(stream, size_bytes)
            self._frames += parts
        elif size_bytes:
            stream.queue(parts, size_bytes)
            self._ready[stream] = None

    def _begin_data(self, stream: Stream, size_bytes: int) -> None:
        self._frames.append(HEAD.pack(size_bytes << 8 | DATA, 0, stream.id))
        self._data_bytes += HEAD_BYTES + size_bytes
        self._window -= size_bytes
        stream.spend_send_window(size_bytes)
        self.answer_frames += 1

    def drop(self, stream: Stream) -> None:
        """Take a stream that ends with unsent data out of the queue."""
        self._ready.pop(stream, None)

    @property
    def has_data(self) -> bool:
        """Whether a stream has data ready, and the connection's flow-control window is open."""
        return bool(self._ready) and self._window > 0

    @property
    def has_output(self) -> bool:
        """Whether any frames or stream data are queued. Flow control may still hold
        back the data.
        """
        return bool(self._frames or self._ready)

    def take(self) -> bytes:
        """The next bytes for the socket. More may follow if `has_data`."""
        while self._ready:
            room = min(self._window, OUTPUT_BYTES - self._data_bytes)
            if room <= 0:
                break

            stream, _ = self._ready.popitem(last=False)
            if stream.send_window > 0:
                self._cut_frame(stream, min(room, stream.send_window, FRAME_BYTES_MAXIMUM))

        data = b"".join(self._frames)
        self._frames.clear()
        self._data_bytes = 0
        return data

    def _cut_frame(self, stream: Stream, room: int) -> None:
        size_bytes = min(room, stream.unsent_bytes)
        self._begin_data(stream, size_bytes)
        self._frames += stream.take_unsent(size_bytes)
        self.sent_bytes += size_bytes

        if stream.unsent_bytes:
            self._ready[stream] = None
        else:
            self._changed[stream] = None

    # -- what the client allows -------------------------------------------------------------------

    def widen(self, size_bytes: int) -> None:
        """Add to the window of the connection. Raises ProtocolViolation."""
        self._window += size_bytes
        if self._window > NUMBER_MAXIMUM:
            raise ProtocolViolation(
                Reason.FLOW_CONTROL_ERROR, "the connection's window is too large"
            )

    def widen_stream(self, stream: Stream, size_bytes: int) -> bool:
        """Add `size_bytes` to a stream's send window. Returns False if the window now exceeds
        HTTP/2's maximum.
        """
        stream.widen_send_window(size_bytes)
        if stream.unsent_bytes:
            self._ready[stream] = None
        return stream.send_window <= NUMBER_MAXIMUM

    def set_initial_window(self, size_bytes: int, streams: Iterable[Stream]) -> None:
        """Set the initial send window of streams, and adjust the windows of the open `streams` by
        the difference. Raises ProtocolViolation if a window becomes too large.
        """
        difference = size_bytes - self.initial_window
        self.initial_window = size_bytes
        if not difference:
            return

        for stream in streams:
            is_valid = self.widen_stream(stream, difference)
            if not is_valid:
                raise ProtocolViolation(
                    Reason.FLOW_CONTROL_ERROR, "the window of a stream is too large"
                )

    def limit_table(self, size_bytes: int) -> None:
        """Handle the client's setting for the maximum size of the HPACK dynamic table."""
        # The gateway uses no table of headers, but must confirm a smaller one (RFC 7541, 4.2).
        if size_bytes < self._table_bytes:
            self._table_bytes = 0
            self._block_start = EMPTY_TABLE
