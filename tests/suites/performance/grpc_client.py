"""A small gRPC client for etcd's API, on asyncio.

The load generator shares the processors with the servers. grpcio needs more time for a message than
etcd does, so it could not overload a server. This client writes the frames of HTTP/2 (RFC 9113)
itself. Like Go's client, it sends each message in a frame of its own, and obeys flow control.
"""

import asyncio
import struct
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import cache
from typing import cast
from urllib.parse import unquote

from jh2._hazmat import Decoder  # the public one is pure Python, and much slower

from raftudp.gateways.etcd.protocol.messages import Proto, pb

PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
DATA = 0
HEADERS = 1
RESET = 3
SETTINGS = 4
PING = 6
WINDOW_UPDATE = 8
END_STREAM = 1
ACKNOWLEDGE = 1
END_HEADERS = 4
INITIAL_WINDOW_SETTING = 4
CANCEL = 8
FRAME_HEAD = struct.Struct(">IBI")
"""The length and the type, the flags, and the stream."""
FRAME_BYTES = 16_384
DEFAULT_WINDOW_BYTES = 65_535
OWN_WINDOW_BYTES = 2**30
"""The own window is never raised again: no benchmark receives so much on one connection."""
FIRST_DYNAMIC_INDEX = 62
CLOSED = "the connection was closed"
RETRY_S = 0.1


class CallError(Exception):
    """A call has failed. The text is the server's."""


def _frame(kind: int, flags: int, stream: int, payload: bytes = b"") -> bytes:
    return FRAME_HEAD.pack(len(payload) << 8 | kind, flags, stream) + payload


def encoded(message: Proto) -> bytes:
    """A message as it is sent."""
    body: bytes = message.SerializeToString()
    return struct.pack(">BI", 0, len(body)) + body


class Call:
    """One call. `on_end` gets the text of its error, or None."""

    __slots__ = ("id", "is_complete", "on_end", "on_message", "received", "unsent", "window")

    def __init__(
        self, on_message: Callable[[bytes], object], on_end: Callable[[str | None], object]
    ) -> None:
        self.on_message = on_message
        self.on_end = on_end
        self.id = self.window = 0
        self.is_complete = False
        """Whether no message follows those in `unsent`."""
        self.received = b""
        self.unsent: deque[bytes] = deque()


class Connection(asyncio.Protocol):
    """One connection. Callers must not open more calls at a time than the server allows."""

    def __init__(self) -> None:
        self.is_closed = False
        self.calls: dict[int, Call] = {}
        self._blocked: dict[int, Call] = {}
        self._next_id = 1
        self._window = self._initial_window = DEFAULT_WINDOW_BYTES
        self._input = b""
        self._output: list[bytes] = []
        self._decoder = Decoder()
        self._table: list[tuple[str, str]] = []
        """The headers that the server remembers (RFC 7541), the latest first."""
        self._header_blocks: dict[str, bytes] = {}

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.Transport", transport)
        window = struct.pack(">HI", INITIAL_WINDOW_SETTING, OWN_WINDOW_BYTES)
        self._write(PREFACE + _frame(SETTINGS, 0, 0, window))
        self._write(_frame(WINDOW_UPDATE, 0, 0, OWN_WINDOW_BYTES.to_bytes(4)))

    def connection_lost(self, _error: Exception | None) -> None:
        self.is_closed = True
        for call in list(self.calls.values()):
            self._end(call, CLOSED)

    def close(self) -> None:
        """Leave at once. The open calls are not told."""
        self.is_closed = True
        self.calls.clear()
        self._transport.abort()

    def open(self, method: str, call: Call) -> None:
        """Start a call such as `KV/Put`. Raises CallError."""
        if self.is_closed:
            raise CallError(CLOSED)
        call.id = self._next_id
        call.window = self._initial_window
        self._next_id += 2
        self.calls[call.id] = call
        self._write(_frame(HEADERS, END_HEADERS, call.id, self._headers(method)))

    def send(self, call: Call, message: bytes, *, is_last: bool = False) -> None:
        """Send an encoded message, as soon as flow control allows it."""
        for start in range(0, len(message), FRAME_BYTES):
            call.unsent.append(message[start : start + FRAME_BYTES])
        call.is_complete = is_last
        self._send_unsent(call)

    async def ask(self, method: str, request: Proto) -> Proto:
        """The response to one request. Raises CallError."""
        messages: list[bytes] = []
        ended: asyncio.Future[str | None] = asyncio.get_running_loop().create_future()
        call = Call(messages.append, lambda error: ended.done() or ended.set_result(error))
        self.open(method, call)
        self.send(call, encoded(request), is_last=True)
        try:
            if (error := await ended) is not None:
                raise CallError(error)
        finally:
            if self.calls.pop(call.id, None):  # the caller has given up
                call.unsent.clear()
                self._write(_frame(RESET, 0, call.id, CANCEL.to_bytes(4)))
        return _response_class(type(request)).FromString(messages[0])

    def _headers(self, method: str) -> bytes:
        """The first call with a header adds it to the server's table. Later ones name its index."""
        if block := self._header_blocks.get(method):
            return block
        block = b"\x83\x86"  # POST and http are in the static table
        known = len(self._table)
        for header in (
            (":path", f"/etcdserverpb.{method}"),
            (":authority", "127.0.0.1"),
            ("content-type", "application/grpc"),
            ("te", "trailers"),
        ):
            if header in self._table:
                block += bytes([0x80 | FIRST_DYNAMIC_INDEX + self._table.index(header)])
            else:
                block += b"\x40" + b"".join(bytes([len(text)]) + text.encode() for text in header)
                self._table.insert(0, header)
        self._header_blocks = {method: block} if len(self._table) == known else {}
        return block

    def _send_unsent(self, call: Call) -> None:
        while call.unsent:
            if (room := min(self._window, call.window)) <= 0:
                self._blocked[call.id] = call
                return
            piece = call.unsent.popleft()
            if len(piece) > room:
                call.unsent.appendleft(piece[room:])
                piece = piece[:room]
            self._window -= len(piece)
            call.window -= len(piece)
            flags = END_STREAM if call.is_complete and not call.unsent else 0
            self._write(_frame(DATA, flags, call.id, piece))
        self._blocked.pop(call.id, None)

    def _write(self, data: bytes) -> None:
        if not self._output:
            asyncio.get_running_loop().call_soon(self._flush)
        self._output.append(data)

    def _flush(self) -> None:
        if not self._transport.is_closing():
            self._transport.write(b"".join(self._output))
        self._output.clear()

    def data_received(self, data: bytes) -> None:
        data = self._input + data
        start = 0
        while len(data) - start >= FRAME_HEAD.size:
            length_and_kind, flags, stream = FRAME_HEAD.unpack_from(data, start)
            if (end := start + FRAME_HEAD.size + (length_and_kind >> 8)) > len(data):
                break
            self._take(length_and_kind & 0xFF, flags, stream, data[start + FRAME_HEAD.size : end])
            start = end
        self._input = data[start:]
        for call in list(self._blocked.values()):
            self._send_unsent(call)

    def _take(self, kind: int, flags: int, stream: int, payload: bytes) -> None:
        call = self.calls.get(stream)
        if kind == DATA and call:
            call.received += payload
            while len(call.received) >= (end := 5 + int.from_bytes(call.received[1:5])):
                message = call.received[5:end]
                call.received = call.received[end:]
                call.on_message(message)
        elif kind == HEADERS:
            headers = self._decoder.decode(payload, False)  # always, because it has a table
            if call and flags & END_STREAM:
                told = {str(name): str(value) for name, value, _ in headers}
                has_failed = told.get("grpc-status") != "0"
                self._end(call, unquote(told.get("grpc-message", "failed")) if has_failed else None)
        elif kind == RESET and call:
            self._end(call, f"the stream was reset with the code {int.from_bytes(payload)}")
        elif kind == WINDOW_UPDATE and call:
            call.window += int.from_bytes(payload)
        elif kind == WINDOW_UPDATE and not stream:
            self._window += int.from_bytes(payload)
        elif kind == PING and not flags:
            self._write(_frame(PING, ACKNOWLEDGE, 0, payload))
        elif kind == SETTINGS and not flags:
            settings = dict(struct.iter_unpack(">HI", payload))
            window = settings.get(INITIAL_WINDOW_SETTING, self._initial_window)
            for each in self.calls.values():
                each.window += window - self._initial_window
            self._initial_window = window
            self._write(_frame(SETTINGS, ACKNOWLEDGE, 0))

    def _end(self, call: Call, error: str | None) -> None:
        del self.calls[call.id]
        if call.unsent:
            call.unsent.clear()
            self._write(_frame(RESET, 0, call.id, CANCEL.to_bytes(4)))
        call.on_end(error)


@cache
def _response_class(request_class: type) -> Proto:
    return getattr(pb, request_class.__name__.replace("Request", "Response"))


async def connect(ports: Sequence[int], retry_s: float = RETRY_S) -> Connection:
    """Connect to the only server, or to the leader of several. Tries until it is cancelled."""
    loop = asyncio.get_running_loop()
    while True:
        for port in ports:
            with suppress(OSError, CallError):
                _, connection = await loop.create_connection(Connection, "127.0.0.1", port)
                is_wanted = False
                try:
                    is_wanted = len(ports) == 1 or await _is_leader(connection)
                finally:
                    if not is_wanted:
                        connection.close()
                if is_wanted:
                    return connection
        await asyncio.sleep(retry_s)


async def _is_leader(connection: Connection) -> bool:
    status = await connection.ask("Maintenance/Status", pb.StatusRequest())
    return bool(status.leader == status.header.member_id)
