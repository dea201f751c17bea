"""One connection: it turns the client's frames into streams, and checks each against RFC 9113.

connection.receive(data)
while connection.has_frames:
    connection.parse(now_s)
for stream in connection.take_changed():
    ...  # it is new, has more bytes, has sent all, or was reset
socket.send(connection.sender.take())
"""

from typing import Final

from raftudp.gateways.etcd.transport.http2 import floods, frames
from raftudp.gateways.etcd.transport.http2.compression import encode
from raftudp.gateways.etcd.transport.http2.frames import (
    ACK,
    DATA,
    DEFAULT_WINDOW_BYTES,
    END_HEADERS,
    END_STREAM,
    FRAME_BYTES_MAXIMUM,
    HEAD,
    HEAD_BYTES,
    HEADERS,
    NUMBER_MAXIMUM,
    PADDED,
    PREFACE,
    SETTING,
    ProtocolViolation,
    Reason,
    Setting,
)
from raftudp.gateways.etcd.transport.http2.heads import Head, Heads
from raftudp.gateways.etcd.transport.http2.sender import Sender
from raftudp.gateways.etcd.transport.http2.stream import Stream

WINDOW_BYTES: Final = 4 * 1_024 * 1_024
"""The receive window: how much a connection may send before the application acknowledges it."""
EARLY_STREAMS_FACTOR: Final = 4
"""Factor by which a client may exceed the stream limit until it has read the gateway's settings."""
BLOCK_FACTOR: Final = 4
"""Multiple of the header size limit beyond which an encoded header block closes the whole
connection. Smaller blocks that exceed the limit only get the status 431 on their stream.
"""
WORK_MAXIMUM: Final = 512
"""The units of work after which one call of `parse` stops. Each frame and each KiB is one unit.
Headers and operations on streams count extra.
"""
STREAM_WORK: Final = 4
GO_PING: Final = bytes((2, 4, 16, 16, 9, 14, 7, 7))
"""The payload of the PING with which Go's gRPC client estimates the bandwidth-delay product. The
client sends such a ping after each answer, unless its previous ping is still unacknowledged.
Delaying the acknowledgement therefore suppresses pings, and saves both sides a system call for each
gRPC call.
"""
_NO_FLAGS: Final = 0
_CONNECTION_ID: Final = 0
"""The stream ID of a frame that concerns the whole connection."""
_TOO_LARGE: Final = encode([(b":status", b"431")])


class Http2Connection:
    """The protocol state of one HTTP/2 connection. A client's protocol error ends its stream or the
    connection; public methods raise no exception for it.
    """

    def __init__(self, streams_maximum: int, head_bytes_maximum: int) -> None:
        self.streams: dict[int, Stream] = {}
        """The open streams, by their IDs."""
        self.is_closed = False
        """Whether the final GOAWAY frame has been queued. The socket must be closed once that frame
        is written.
        """
        self.closed_for = Reason.NO_ERROR, ""
        """The error code and the text of the GOAWAY frame that closed the connection."""
        self.is_ending = False
        """Whether either side has said that the connection ends after its running streams."""
        self.owes_ping = False
        """Whether a `GO_PING` has arrived whose acknowledgement is being delayed. `answer_ping`
        sends the acknowledgement.
        """

        self.streams_maximum = streams_maximum
        self._block_bytes_maximum = BLOCK_FACTOR * head_bytes_maximum
        self.changed: dict[Stream, None] = {}
        """An ordered set of the streams that, since the last `take_changed`, were opened, received
        more of their request, sent all their queued data, or were reset.
        """
        self.sender = Sender(self.changed)
        self._credit = floods.Credit(self.sender)
        self._heads = Heads(head_bytes_maximum)

        self._input = b""
        self._at = 0
        self._needed_bytes = len(PREFACE)
        """Number of unparsed bytes that `parse` needs to make progress: the size of the connection
        preface, of a frame header, or of the whole next frame.
        """

        self._has_preface = False
        self._has_settings = False
        self._knows_our_settings = False
        self._last_stream_id = 0
        self._block: tuple[int, int, bytes] | None = None
        """The stream ID, the flags and the bytes so far of a header block that awaits CONTINUATION
        frames. None if no block is incomplete.
        """

        self._receive_window = WINDOW_BYTES
        self._acknowledged = 0
        """Bytes of the connection's receive window that are free again, but were not yet returned
        to the client in a WINDOW_UPDATE frame.
        """
        self._now_s = 0.0
        self._work = 0

        settings = SETTING.pack(Setting.MAX_CONCURRENT_STREAMS, streams_maximum)
        settings += SETTING.pack(Setting.MAX_HEADER_LIST_SIZE, head_bytes_maximum)
        # This is the default, but the library jh2 assumes another one.
        settings += SETTING.pack(Setting.INITIAL_WINDOW_SIZE, DEFAULT_WINDOW_BYTES)
        self.sender.add(frames.SETTINGS, _NO_FLAGS, _CONNECTION_ID, settings)

        increment = (WINDOW_BYTES - DEFAULT_WINDOW_BYTES).to_bytes(4)
        self.sender.add(frames.WINDOW_UPDATE, _NO_FLAGS, _CONNECTION_ID, increment)

    # -- bytes ------------------------------------------------------------------------------------

    def receive(self, data: bytes) -> None:
        """Buffer bytes from the socket for `parse`."""
        if not self.is_closed:
            self._input = self._input[self._at :] + data
            self._at = 0

    @property
    def unparsed_bytes(self) -> int:
        """Number of received bytes that are not parsed yet."""
        return len(self._input) - self._at

    @property
    def has_frames(self) -> bool:
        """Whether `parse` has something to do."""
        return len(self._input) - self._at >= self._needed_bytes

    def parse(self, now_s: float) -> int:
        """Parse some of the frames that have arrived. Returns the units of work used."""
        self._now_s = now_s
        self._work = 0
        try:
            if not self._has_preface:
                self._read_preface()
            self._read_frames()
        except ProtocolViolation as violation:
            self.close(violation.reason, str(violation))

        if self._at == len(self._input):
            self._input = b""
            self._at = 0
        return self._work

    def take_changed(self) -> list[Stream]:
        """Return the streams that, since the last call, were opened, received more of their
        request, sent all their queued data, or were reset.
        """
        changed = list(self.changed)
        self.changed.clear()
        return changed

    # -- the application --------------------------------------------------------------------------

    def acknowledge(self, stream: Stream, buffer_bytes: int = DEFAULT_WINDOW_BYTES) -> None:
        """Reopen the flow-control windows, so that the client can fill `stream.received` up to
        `buffer_bytes`. If this is not called for a stream, only that stream stalls, until many such
        streams use up the connection's window.
        """
        self._give_back(stream.take_unacknowledged())
        if more := stream.widen_receive_window(buffer_bytes):
            self.sender.add(frames.WINDOW_UPDATE, _NO_FLAGS, stream.id, more.to_bytes(4))

    def send_headers(self, stream: Stream, block: bytes) -> None:
        """Begin a stream's response with the headers `block`, from `compression.encode`."""
        if not stream.is_closed:
            self.sender.add_headers(stream.id, block, _NO_FLAGS)

    def send_data(self, stream: Stream, parts: list[bytes], size_bytes: int) -> None:
        """Send `parts`, of `size_bytes` in total. Waiting bytes count in `stream.unsent_bytes`."""
        if not stream.is_closed:
            self.sender.add_data(stream, parts, size_bytes)

    def end(self, stream: Stream, block: bytes | None = None) -> None:
        """End a stream's response, and discard the data that is still queued for the stream. The
        optional `block` holds the encoded trailers, or all headers if none were sent yet.
        """
        if stream.is_closed:
            return
        if block is None:
            self.sender.add(DATA, END_STREAM, stream.id)
        else:
            self.sender.add_headers(stream.id, block, END_STREAM)
        if stream.has_all:
            self._forget(stream)
        else:
            self.reset(stream, Reason.NO_ERROR)  # the rest of the request is not needed

    def reset(self, stream: Stream, reason: Reason) -> None:
        """End a stream without a complete answer."""
        if not stream.is_closed:
            self.sender.add(frames.RST_STREAM, _NO_FLAGS, stream.id, reason.to_bytes(4))
            self._forget(stream)

    def allow_streams(self, maximum: int) -> None:
        """Raise the limit of open streams."""
        self.streams_maximum = maximum
        self._credit.allow_streams(maximum)
        setting = SETTING.pack(Setting.MAX_CONCURRENT_STREAMS, maximum)
        self.sender.add(frames.SETTINGS, _NO_FLAGS, _CONNECTION_ID, setting)

    def answer_ping(self) -> None:
        """Queue the delayed acknowledgement of a Go client's ping (`GO_PING`), if one
        is pending.
        """
        if self.owes_ping and not self.is_closed:
            self.sender.add(frames.PING, ACK, _CONNECTION_ID, GO_PING)
        self.owes_ping = False

    def announce_end(self) -> None:
        """Tell the client to open no more streams. New streams whose frames are already in flight
        are still accepted.
        """
        if not self.is_closed:
            self.is_ending = True
            payload = NUMBER_MAXIMUM.to_bytes(4) + Reason.NO_ERROR.to_bytes(4)
            self.sender.add(frames.GOAWAY, _NO_FLAGS, _CONNECTION_ID, payload)

    def close(self, reason: Reason = Reason.NO_ERROR, text: str = "") -> None:
        """End all streams, and queue the final GOAWAY frame. That frame tells the client which
        streams were not begun, so that it can retry them.
        """
        if self.is_closed:
            return

        for stream in list(self.streams.values()):
            self._forget(stream)
            self.changed[stream] = None

        payload = self._last_stream_id.to_bytes(4) + reason.to_bytes(4) + text.encode()
        self.sender.add(frames.GOAWAY, _NO_FLAGS, _CONNECTION_ID, payload)

        self.closed_for = reason, text
        self.is_closed = True
        self._input = b""
        self._at = 0

    def _forget(self, stream: Stream) -> None:
        del self.streams[stream.id]
        if stream.unsent_bytes:
            self.sender.drop(stream)
        unacknowledged = stream.close()
        self._give_back(unacknowledged)

    def _give_back(self, size_bytes: int) -> None:
        self._acknowledged += size_bytes
        if self._acknowledged >= self._receive_window and self._acknowledged:
            increment = self._acknowledged.to_bytes(4)
            self.sender.add(frames.WINDOW_UPDATE, _NO_FLAGS, _CONNECTION_ID, increment)
            self._receive_window += self._acknowledged
            self._acknowledged = 0

    # -- the client's frames ----------------------------------------------------------------------

    def _read_preface(self) -> None:
        if not self._input.startswith(PREFACE):
            raise ProtocolViolation(Reason.PROTOCOL_ERROR, "this is not the preface of HTTP/2")
        self._has_preface = True
        self._at = len(PREFACE)
        self._credit.begin(self._now_s)

    def _read_frames(self) -> None:
        data = self._input
        at = self._at
        self._needed_bytes = HEAD_BYTES
        while at + HEAD_BYTES <= len(data) and self._work < WORK_MAXIMUM:
            length_and_kind, flags, stream_id = HEAD.unpack_from(data, at)
            length = length_and_kind >> 8
            kind = length_and_kind & 0xFF
            if length > FRAME_BYTES_MAXIMUM:
                raise ProtocolViolation(
                    Reason.FRAME_SIZE_ERROR, "a frame is larger than 16,384 bytes"
                )

            end = at + HEAD_BYTES + length
            if end > len(data):
                self._needed_bytes = HEAD_BYTES + length
                break

            payload = data[at + HEAD_BYTES : end]
            at = end
            stream_id &= NUMBER_MAXIMUM
            self._work += 1 + (length >> 10)

            if self._block is not None:
                self._read_continuation(kind, flags, stream_id, payload)
            elif not self._has_settings and (kind != frames.SETTINGS or flags & ACK):
                raise ProtocolViolation(Reason.PROTOCOL_ERROR, "the first frame must be SETTINGS")
            elif kind == DATA:
                self._read_data(flags, stream_id, payload)
            elif kind == HEADERS:
                self._read_headers(flags, stream_id, payload)
            else:
                self._read_control(kind, flags, stream_id, payload)
        self._at = at

    def _stream(self, stream_id: int) -> Stream | None:
        """The open stream with this ID, or None if it is closed: frames that were in flight when it
        closed are ignored. Raises ProtocolViolation if the client can't have opened such a stream.
        """
        stream = self.streams.get(stream_id)
        if stream is None and (stream_id > self._last_stream_id or not stream_id & 1):
            raise ProtocolViolation(
                Reason.PROTOCOL_ERROR, "a frame names a stream that was not opened"
            )
        return stream

    def _refuse(self, stream: Stream, reason: Reason) -> None:
        self.reset(stream, reason)
        self.changed[stream] = None
        self._credit.spend(floods.RESET_COST, self._now_s)

    def _read_data(self, flags: int, stream_id: int, payload: bytes) -> None:
        stream = self._stream(stream_id)
        size_bytes = len(payload)
        self._receive_window -= size_bytes
        if self._receive_window < 0:
            raise ProtocolViolation(
                Reason.FLOW_CONTROL_ERROR, "the connection's window was exceeded"
            )

        if flags & PADDED:
            payload = frames.without_padding(payload)
        if not payload and not flags & END_STREAM:
            self._credit.spend(floods.FRAME_COST, self._now_s)
        elif not payload and stream is None:
            self._credit.spend(floods.RESET_COST, self._now_s)

        if stream is None:
            self._give_back(size_bytes)
            return

        if self._acknowledged >= self._receive_window:
            self._give_back(0)  # streams that wait are using up the rest of the window

        self.changed[stream] = None
        reason = stream.receive(payload, size_bytes, is_last=bool(flags & END_STREAM))
        if reason is not None:
            self._refuse(stream, reason)

    def _read_headers(self, flags: int, stream_id: int, payload: bytes) -> None:
        if not stream_id & 1:
            raise ProtocolViolation(Reason.PROTOCOL_ERROR, "a client's streams have odd numbers")

        if flags & PADDED:
            payload = frames.without_padding(payload)
        if flags & frames.HAS_PRIORITY:
            if len(payload) < frames.PRIORITY_BYTES:
                raise ProtocolViolation(
                    Reason.FRAME_SIZE_ERROR, "a frame is too short for its priority"
                )
            payload = payload[frames.PRIORITY_BYTES :]

        if flags & END_HEADERS:
            self._read_block(flags, stream_id, payload)
        else:
            self._block = stream_id, flags, payload

    def _read_continuation(self, kind: int, flags: int, stream_id: int, payload: bytes) -> None:
        assert self._block is not None, "the caller has checked it"
        first_id, first_flags, block = self._block
        if kind != frames.CONTINUATION or stream_id != first_id:
            raise ProtocolViolation(Reason.PROTOCOL_ERROR, "a block of headers was interrupted")

        self._credit.spend(floods.FRAME_COST, self._now_s)
        if len(block) + len(payload) > self._block_bytes_maximum:
            raise ProtocolViolation(Reason.ENHANCE_YOUR_CALM, "the headers are far too large")

        self._block = first_id, first_flags, block + payload
        if flags & END_HEADERS:
            self._block = None
            self._read_block(first_flags, stream_id, block + payload)

    def _read_block(self, flags: int, stream_id: int, block: bytes) -> None:
        """Decode a complete header block, and handle it as a new request or as a request's
        trailers.
        """
        # Also a block for a closed stream is decoded, because it can change the table.
        if (head := self._heads.known.get(block)) is None:
            head = self._heads.read(block)
            self._work += STREAM_WORK + len(block) // 2

        if stream_id > self._last_stream_id:
            self._open(flags, stream_id, head)
        elif (stream := self.streams.get(stream_id)) is None:
            if head.is_request:
                raise ProtocolViolation(
                    Reason.PROTOCOL_ERROR, "the numbers of new streams must rise"
                )
            self._credit.spend(floods.RESET_COST, self._now_s)
        elif stream.has_all:
            self._refuse(stream, Reason.STREAM_CLOSED)
        elif head.is_trailer and flags & END_STREAM:
            self.changed[stream] = None
            if (reason := stream.receive(b"", frame_bytes=0, is_last=True)) is not None:
                self._refuse(stream, reason)
        else:
            self._refuse(stream, Reason.PROTOCOL_ERROR)

    def _open(self, flags: int, stream_id: int, head: Head) -> None:
        self._last_stream_id = stream_id
        self._work += STREAM_WORK
        has_all = bool(flags & END_STREAM)
        stream = Stream(stream_id, head, self.sender.initial_window, self._now_s, has_all=has_all)
        self.streams[stream_id] = stream

        factor = 1 if self._knows_our_settings else EARLY_STREAMS_FACTOR
        if len(self.streams) > factor * self.streams_maximum:
            self._refuse(stream, Reason.REFUSED_STREAM)
        elif head.is_request:
            self.changed[stream] = None
            if has_all and head.body_bytes:  # the announced body is missing
                self._refuse(stream, Reason.PROTOCOL_ERROR)
        elif head.is_too_large:
            self.end(stream, _TOO_LARGE)
            self._credit.spend(floods.SETTINGS_COST, self._now_s)
        else:
            self._refuse(stream, Reason.PROTOCOL_ERROR)

    def _read_control(self, kind: int, flags: int, stream_id: int, payload: bytes) -> None:
        if kind in _LENGTHS and len(payload) != _LENGTHS[kind]:
            raise ProtocolViolation(
                Reason.FRAME_SIZE_ERROR, f"a frame of type {kind} has a wrong length"
            )

        misplaced_kinds = _OF_CONNECTION if stream_id else _OF_STREAM
        if kind in misplaced_kinds or kind in _UNEXPECTED:
            raise ProtocolViolation(
                Reason.PROTOCOL_ERROR, f"a frame of type {kind} is not allowed here"
            )

        if kind == frames.WINDOW_UPDATE:
            self._read_window_update(stream_id, int.from_bytes(payload) & NUMBER_MAXIMUM)
        elif kind == frames.RST_STREAM:
            self._read_reset(self._stream(stream_id))
        elif kind == frames.SETTINGS:
            self._read_settings(flags, payload)
        else:
            self._credit.spend(floods.FRAME_COST, self._now_s)

        if kind == frames.PING and not flags & ACK:
            if payload == GO_PING and not self.owes_ping:
                self.owes_ping = True
            else:
                self.sender.add(frames.PING, ACK, _CONNECTION_ID, payload)
        elif kind == frames.GOAWAY:
            if len(payload) < 8:
                raise ProtocolViolation(Reason.FRAME_SIZE_ERROR, "GOAWAY is too short")
            # GOAWAY concerns the server's streams. The client still waits for its own.
            self.is_ending = True

    def _read_window_update(self, stream_id: int, size_bytes: int) -> None:
        if not stream_id:
            if not size_bytes:
                raise ProtocolViolation(Reason.PROTOCOL_ERROR, "a window was widened by 0")
            self.sender.widen(size_bytes)
        elif (stream := self._stream(stream_id)) is not None:
            if not size_bytes:
                self._refuse(stream, Reason.PROTOCOL_ERROR)
            elif not self.sender.widen_stream(stream, size_bytes):
                self._refuse(stream, Reason.FLOW_CONTROL_ERROR)

    def _read_reset(self, stream: Stream | None) -> None:
        if stream is not None:
            self._forget(stream)
            self.changed[stream] = None
        if stream is None or self._now_s - stream.opened_s < floods.EARLY_RESET_S:
            self._credit.spend_on_cancel(self._now_s)

    def _read_settings(self, flags: int, payload: bytes) -> None:
        if len(payload) % SETTING.size or (flags & ACK and payload):
            raise ProtocolViolation(Reason.FRAME_SIZE_ERROR, "SETTINGS has a wrong length")

        self._credit.spend(floods.SETTINGS_COST + len(payload) // SETTING.size, self._now_s)
        if flags & ACK:
            self._knows_our_settings = True
            return

        window = self.sender.initial_window
        for name, value in SETTING.iter_unpack(payload):
            if name == Setting.INITIAL_WINDOW_SIZE:
                if value > NUMBER_MAXIMUM:
                    raise ProtocolViolation(
                        Reason.FLOW_CONTROL_ERROR, "the initial window is too large"
                    )
                window = value
            elif name == Setting.HEADER_TABLE_SIZE:
                self.sender.limit_table(value)
            elif value not in _VALID_SETTINGS.get(name, (value,)):
                raise ProtocolViolation(Reason.PROTOCOL_ERROR, f"the setting {name} is not valid")

        self._work += len(self.streams) // 8
        self.sender.set_initial_window(window, self.streams.values())
        self.sender.add(frames.SETTINGS, ACK, _CONNECTION_ID)
        self._has_settings = True


_LENGTHS: Final = {
    frames.PRIORITY: frames.PRIORITY_BYTES,
    frames.RST_STREAM: 4,
    frames.PING: 8,
    frames.WINDOW_UPDATE: 4,
}
_OF_CONNECTION: Final = (frames.SETTINGS, frames.PING, frames.GOAWAY)
_OF_STREAM: Final = (frames.PRIORITY, frames.RST_STREAM)
_UNEXPECTED: Final = (frames.PUSH_PROMISE, frames.CONTINUATION)
_VALID_SETTINGS: Final[dict[int, range]] = {
    Setting.ENABLE_PUSH: range(2),
    Setting.MAX_FRAME_SIZE: range(FRAME_BYTES_MAXIMUM, frames.FRAME_BYTES_LARGEST + 1),
}
