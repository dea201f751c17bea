"""gRPC on one HTTP/2 connection: a task for each call, its messages, and its status."""

from __future__ import annotations

import asyncio
import struct
from collections.abc import Awaitable, Callable, Sequence
from contextlib import ExitStack, suppress
from typing import Any, Final
from urllib.parse import quote

from google.protobuf.message import DecodeError
from jh2 import events
from jh2.config import H2Configuration
from jh2.connection import H2Connection
from jh2.exceptions import H2Error
from jh2.hyperframe.frame import GoAwayFrame
from jh2.settings import SettingCodes, Settings

from raftudp.etcd.failures import TIMED_OUT, Code, EtcdError
from raftudp.etcd.messages import Proto, pb
from raftudp.gateway.quota import Quota
from raftudp.limits import (
    ETCD_CALLS_MAXIMUM,
    ETCD_MESSAGE_BYTES_MAXIMUM,
    HTTP_HEAD_BYTES_MAXIMUM,
    HTTP_SMALL_BYTES,
    HTTP_TRANSFER_TIMEOUT_S,
    MIB,
)

WINDOW_BYTES: Final = 4 * MIB
"""What a connection may send before its calls have read it. One call may send 64 KiB of it."""
ACKNOWLEDGE_S: Final = 0.02
"""Go's client sends a ping after each answer. Its acknowledgement waits for so long to share a
system call with the next answer.
"""
_PREFIX: Final = struct.Struct(">BI")
"""Before each message: whether it is compressed, and its length."""
_HEADERS: Final = [(b":status", b"200"), (b"content-type", b"application/grpc")]
_OK: Final = [(b"grpc-status", b"0")]
_UNESCAPED: Final = bytes(range(0x20, 0x7F)).replace(b"%", b"")
_CONFIGURATION: Final = H2Configuration(
    client_side=False,
    # These checks cost time, and protect only programs that pass headers on.
    validate_inbound_headers=False,
    normalize_inbound_headers=False,
    validate_outbound_headers=False,
    normalize_outbound_headers=False,
)


class _Http2(H2Connection):
    MAX_CLOSED_STREAMS = 2 * ETCD_CALLS_MAXIMUM  # the default takes 6 MB for each connection


class GrpcCall:
    """One call. Its methods raise EtcdError."""

    def __init__(self, connection: GrpcConnection, stream_id: int, headers: Any) -> None:
        self.all_headers = headers
        self.headers: dict[bytes, bytes] = dict(headers)
        self.request_class: Proto = None
        self.http_status = 200
        """Another one only for a request that is not gRPC."""
        self.token_name = ""
        self._connection = connection
        self._http2 = connection.http2
        self._id = stream_id
        self._received = bytearray()
        self._unacknowledged = 0
        self._has_all = False
        self._has_sent = False
        self._arrival: asyncio.Future[None] | None = None

    def add(self, data: bytes, window_bytes: int, *, is_last: bool = False) -> None:
        """Take bytes of the request."""
        self._received += data
        self._unacknowledged += window_bytes
        self._has_all |= is_last
        if self._arrival is not None and not self._arrival.done():
            self._arrival.set_result(None)

    def acknowledge(self) -> None:
        """Let the caller send more. A call that does not read holds back only its own caller."""
        if self._unacknowledged:
            self._http2.acknowledge_received_data(self._unacknowledged, self._id)
            self._unacknowledged = 0
            self._connection.flush_soon()

    async def receive(self) -> list[Proto]:
        """Wait for messages. The list is empty when the caller has sent its last one."""
        while len(self._received) < _PREFIX.size:
            if self._has_all and not self._received:
                return []
            await self._wait_for_bytes()
        messages: list[Proto] = []
        while len(self._received) >= _PREFIX.size:
            end = self._message_end()
            if len(self._received) < end:
                if messages:
                    break
                await self._wait_for_message(end)
            try:
                messages.append(self.request_class.FromString(self._received[_PREFIX.size : end]))
            except DecodeError:
                raise EtcdError(Code.INTERNAL, "grpc: error unmarshalling request") from None
            del self._received[:end]
        return messages

    def _message_end(self) -> int:
        is_compressed, length = _PREFIX.unpack_from(self._received)
        if is_compressed:
            raise EtcdError(Code.UNIMPLEMENTED, "raftudp: switch compression off in the client")
        maximum = ETCD_MESSAGE_BYTES_MAXIMUM if self.token_name else HTTP_HEAD_BYTES_MAXIMUM
        if length > maximum:
            text = f"grpc: received message larger than max ({length} vs. {maximum})"
            raise EtcdError(Code.RESOURCE_EXHAUSTED, text)
        return _PREFIX.size + int(length)

    async def _wait_for_message(self, end: int) -> None:
        with ExitStack() as stack:
            if end > HTTP_SMALL_BYTES:
                stack.enter_context(self._connection.body_quota.use(end, self.token_name))
            try:
                async with asyncio.timeout(HTTP_TRANSFER_TIMEOUT_S):
                    while len(self._received) < end:
                        await self._wait_for_bytes()
            except TimeoutError:
                raise EtcdError(Code.DEADLINE_EXCEEDED, "raftudp: the request stalled") from None

    async def _wait_for_bytes(self) -> None:
        if self._has_all:
            raise EtcdError(Code.INTERNAL, "unexpected EOF")
        self.acknowledge()
        self._arrival = asyncio.get_running_loop().create_future()
        await self._arrival

    async def send(self, response: Proto) -> None:
        """Send a message. This waits while the caller does not read. Only one task may send."""
        message = response.SerializeToString()
        try:
            if len(message) <= HTTP_SMALL_BYTES or type(response) is not pb.RangeResponse:
                await self._send_bytes(message)
                return
            # Only the answer to a read may be refused. After a write, that would not be true.
            with self._connection.body_quota.use(len(message), self.token_name):
                async with asyncio.timeout(HTTP_TRANSFER_TIMEOUT_S):
                    await self._send_bytes(message)
        except (H2Error, TimeoutError):
            raise EtcdError(*TIMED_OUT) from None

    async def _send_bytes(self, message: bytes) -> None:
        http2, connection = self._http2, self._connection
        if not self._has_sent:
            self._has_sent = True
            http2.send_headers(self._id, _HEADERS)
        data, sent = _PREFIX.pack(0, len(message)) + message, 0
        connection.flush_soon()
        while sent < len(data):
            room = min(http2.local_flow_control_window(self._id), http2.max_outbound_frame_size)
            if room <= 0 or connection.is_paused:
                await connection.wait_for_room()
                continue
            http2.send_data(self._id, data[sent : sent + room])
            sent += room
            if sent > room:
                connection.flush()  # a large answer must not pile up in the library

    def finish(self, error: EtcdError | None) -> None:
        """Send the status."""
        status = _OK
        if error is not None:
            text = quote(str(error), _UNESCAPED, errors="backslashreplace").encode()
            status = [(b"grpc-status", b"%d" % error.code), (b"grpc-message", text)]
        if not self._has_sent:
            status = [(b":status", b"%d" % self.http_status), *_HEADERS[1:], *status]
        self._http2.send_headers(self._id, status, end_stream=True)
        if not self._has_all:
            self._http2.reset_stream(self._id)
        self.acknowledge()
        self._connection.flush_soon()


class GrpcConnection:
    """Runs `answer` for each call. It returns the error with which the call ends, if any."""

    def __init__(
        self,
        transport: asyncio.Transport,
        answer: Callable[[GrpcCall], Awaitable[EtcdError | None]],
        body_quota: Quota,
    ) -> None:
        self.body_quota = body_quota
        self.is_paused = False
        self._transport = transport
        self._answer = answer
        self._loop = asyncio.get_running_loop()
        self._calls: dict[int, tuple[GrpcCall, asyncio.Task[None]]] = {}
        self._room = asyncio.Event()
        self._will_flush = False
        self._timer: asyncio.TimerHandle | None = None
        self._is_stopping = False
        self.http2: Any = _Http2(_CONFIGURATION)
        limits = {
            SettingCodes.MAX_CONCURRENT_STREAMS: ETCD_CALLS_MAXIMUM,
            SettingCodes.MAX_HEADER_LIST_SIZE: HTTP_HEAD_BYTES_MAXIMUM,
        }
        self.http2.local_settings = Settings(client=False, initial_values=limits)
        self.http2.initiate_connection()
        self.http2.increment_flow_control_window(WINDOW_BYTES)
        self.flush_soon()

    @property
    def is_idle(self) -> bool:
        """Whether no call is running."""
        return not self._calls

    def receive(self, data: bytes) -> None:
        """Take bytes from the socket."""
        try:
            self._handle(self.http2.receive_data(data))
        except H2Error:
            self._close()  # the library has put the reason into its last frame
        if self._timer is None:
            self._timer = self._loop.call_later(ACKNOWLEDGE_S, self._acknowledge)

    def _acknowledge(self) -> None:
        self._timer = None
        self.flush()

    def _handle(self, happened: Sequence[Any]) -> None:
        for event in happened:
            kind = type(event)
            if kind is events.RequestReceived:
                call = GrpcCall(self, event.stream_id, event.headers)
                task = self._loop.create_task(self._run(event.stream_id, call))
                self._calls[event.stream_id] = call, task
            elif kind is events.DataReceived:
                if running := self._calls.get(event.stream_id):
                    running[0].add(event.data, event.flow_controlled_length)
            elif kind is events.StreamEnded:
                if running := self._calls.get(event.stream_id):
                    running[0].add(b"", 0, is_last=True)
            elif kind is events.StreamReset:
                if running := self._calls.pop(event.stream_id, None):
                    running[1].cancel()
                    running[0].acknowledge()
            elif kind in (events.WindowUpdated, events.RemoteSettingsChanged):
                self._room.set()
            elif kind is events.ConnectionTerminated:
                self._close()
                return

    async def _run(self, stream_id: int, call: GrpcCall) -> None:
        try:
            error = await self._answer(call)
            with suppress(H2Error):  # the caller has gone
                call.finish(error)
        finally:
            self._calls.pop(stream_id, None)
            if self._is_stopping:
                self.stop()

    def flush_soon(self) -> None:
        """Write after this event-loop iteration, so that its answers share a system call."""
        if not self._will_flush:
            self._will_flush = True
            self._loop.call_soon(self.flush)

    def flush(self) -> None:
        """Write now."""
        self._will_flush = False
        if (data := self.http2.data_to_send()) and not self._transport.is_closing():
            self._transport.write(data)

    async def wait_for_room(self) -> None:
        """Wait until it may be possible to send more."""
        self._room.clear()
        self.flush_soon()
        await self._room.wait()

    def pause(self, *, is_paused: bool) -> None:
        """The socket is full, or no longer. Requests wait meanwhile: each would add an answer."""
        self.is_paused = is_paused
        if is_paused:
            self._transport.pause_reading()
        else:
            self._transport.resume_reading()
            self._room.set()

    def stop(self) -> None:
        """Send the caller's next calls elsewhere. Close the connection when none is running."""
        if self._transport.is_closing():
            return
        if not self._is_stopping:
            self._is_stopping = True
            self.flush()
            # After `close_connection`, the library would not let the running calls answer.
            self._transport.write(GoAwayFrame(last_stream_id=2**31 - 1).serialize())
        if self.is_idle:
            # This frame tells the caller which calls were not started, so it can repeat them.
            self.http2.close_connection()
            self._close()

    def _close(self) -> None:
        self.flush()
        self._transport.close()
        self.cancel_calls()

    def cancel_calls(self) -> None:
        """The connection has ended."""
        for _, task in self._calls.values():
            task.cancel()
        self._calls.clear()
