"""gRPC on one HTTP/2 connection: a task for each call, its messages, and its status."""

from __future__ import annotations

import asyncio
import struct
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from typing import Any, Final
from urllib.parse import quote

from google.protobuf.message import DecodeError
from jh2 import events
from jh2.config import H2Configuration
from jh2.connection import H2Connection
from jh2.errors import ErrorCodes
from jh2.exceptions import H2Error
from jh2.hyperframe.frame import GoAwayFrame
from jh2.settings import SettingCodes, Settings

from raftudp.etcd.failures import TIMED_OUT, Code, EtcdError
from raftudp.etcd.frames import FRAME_BYTES_MAXIMUM, Frames
from raftudp.etcd.messages import Proto, pb
from raftudp.etcd.streams import Encoded
from raftudp.limits import (
    COMMAND_BYTES_MAXIMUM,
    ETCD_CALLS_MAXIMUM,
    ETCD_HEAD_BYTES_MAXIMUM,
    ETCD_MESSAGE_BYTES_MAXIMUM,
    HTTP_SMALL_BYTES,
    HTTP_TRANSFER_TIMEOUT_S,
    MIB,
)
from raftudp.serving.quota import Quota
from raftudp.serving.turns import Share, work_of

WINDOW_BYTES: Final = 4 * MIB
"""What a connection may send before its calls have read it."""
CALL_WINDOW_BYTES: Final = 65_535
"""The same for one call, unless it waits for a large message. A backlog of renewals then stays in
the client, which sends one for each lease, and does not pile up here with all its repetitions.
"""
ACKNOWLEDGE_S: Final = 0.02
"""Go's client sends a ping after each answer. Its acknowledgement waits for so long to share a
system call with the next answer.
"""
FRAME_WORK: Final = 16
MANY_CALLS: Final = 32
_TXN_PATH: Final = b"/etcdserverpb.KV/Txn"
_RENEWALS_PATH: Final = b"/etcdserverpb.Lease/LeaseKeepAlive"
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
        self.earlier_calls = len(connection.calls)
        self._held_bytes = 0
        """A large request counts for the quota until it is answered, or the next one is read."""
        self._connection = connection
        self._http2 = connection.http2
        self._id = stream_id
        self._received = bytearray()
        self._unacknowledged = 0
        self._window_bytes = CALL_WINDOW_BYTES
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

    def release(self) -> None:
        """The request that was read last is no longer needed."""
        if self._held_bytes:
            self._connection.body_quota.give_back(self._held_bytes, self.token_name)
            self._held_bytes = 0

    async def receive(self) -> list[Proto]:
        """Wait for messages. The list is empty when the caller has sent its last one."""
        self.release()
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
        if not self._has_all:
            self.acknowledge()  # the next ones can arrive while these are handled
        return messages

    def _message_end(self) -> int:
        is_compressed, length = _PREFIX.unpack_from(self._received)
        if is_compressed:
            raise EtcdError(Code.UNIMPLEMENTED, "raftudp: switch compression off in the client")
        maximum = ETCD_MESSAGE_BYTES_MAXIMUM if self.token_name else ETCD_HEAD_BYTES_MAXIMUM
        if length > maximum and self.token_name and self.headers.get(b":path") == _TXN_PATH:
            maximum = COMMAND_BYTES_MAXIMUM
        if length > maximum:
            text = f"grpc: received message larger than max ({length} vs. {maximum})"
            raise EtcdError(Code.RESOURCE_EXHAUSTED, text)
        return _PREFIX.size + int(length)

    async def _wait_for_message(self, end: int) -> None:
        if end > HTTP_SMALL_BYTES:
            self._connection.body_quota.take(end, self.token_name)
            self._held_bytes = end
            if end > self._window_bytes and not self._has_all:
                self._http2.increment_flow_control_window(end - self._window_bytes, self._id)
                self._window_bytes = end
                self._connection.flush_soon()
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

    async def send(self, *responses: Proto) -> None:
        """Send messages. This waits while the caller does not read. Only one task may send."""
        data = b"".join(map(_framed, responses))
        try:
            if len(data) <= HTTP_SMALL_BYTES or type(responses[0]) is not pb.RangeResponse:
                await self._send_bytes(data)
                return
            # Only the answer to a read may be refused. After a write, that would not be true.
            with self._connection.body_quota.use(len(data), self.token_name):
                async with asyncio.timeout(HTTP_TRANSFER_TIMEOUT_S):
                    await self._send_bytes(data)
        except (H2Error, TimeoutError):
            raise EtcdError(*TIMED_OUT) from None

    async def _send_bytes(self, data: bytes) -> None:
        http2, connection = self._http2, self._connection
        if not self._has_sent:
            self._has_sent = True
            http2.send_headers(self._id, _HEADERS)
        sent = 0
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
                if sent % (8 * FRAME_BYTES_MAXIMUM) < room and sent < len(data):
                    await connection.share.take(8 * work_of(FRAME_BYTES_MAXIMUM, FRAME_WORK))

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


def _framed(response: Proto) -> bytes:
    if type(response) is Encoded:
        message = b"".join(response.parts)
        response.parts.clear()
    else:
        message = response.SerializeToString()
    return _PREFIX.pack(0, len(message)) + message


class GrpcConnection:
    """Runs `answer` for each call. It returns the error with which the call ends, if any."""

    def __init__(
        self,
        transport: asyncio.Transport,
        answer: Callable[[GrpcCall], Awaitable[EtcdError | None]],
        body_quota: Quota,
        share: Share,
        urgent_share: Share,
    ) -> None:
        self.share = share
        self._urgent_share = urgent_share
        self._frames = Frames()
        self._parsing: asyncio.Task[None] | None = None
        """While frames wait for their turn. Meanwhile the socket is not read."""
        self._is_reading = True
        self._has_renewals = False
        self.body_quota = body_quota
        self.is_paused = False
        self._transport = transport
        self._answer = answer
        self._loop = asyncio.get_running_loop()
        self.calls: dict[int, tuple[GrpcCall, asyncio.Task[None]]] = {}
        self._room = asyncio.Event()
        self._will_flush = False
        self._timer: asyncio.TimerHandle | None = None
        self._is_stopping = False
        self.http2: Any = _Http2(_CONFIGURATION)
        limits = {
            SettingCodes.MAX_CONCURRENT_STREAMS: ETCD_CALLS_MAXIMUM,
            SettingCodes.INITIAL_WINDOW_SIZE: CALL_WINDOW_BYTES,
            SettingCodes.MAX_HEADER_LIST_SIZE: ETCD_HEAD_BYTES_MAXIMUM,
        }
        self.http2.local_settings = Settings(client=False, initial_values=limits)
        self.http2.initiate_connection()
        self.http2.increment_flow_control_window(WINDOW_BYTES)
        self.flush_soon()

    @property
    def is_idle(self) -> bool:
        """Whether no call is running."""
        return not self.calls

    def receive(self, data: bytes) -> None:
        """Take bytes from the socket."""
        self._frames.add(data)
        while self._parsing is None and self._frames.has_bytes and (frames := self._next_frames()):
            if self._urgent_share.turns.take_now(self._work_of(frames)):
                self._parse(frames)
            else:
                self._parsing = self._loop.create_task(self._parse_in_turns(frames))
                self._control_reading()

    def _work_of(self, frames: list[bytes]) -> int:
        """A connection with many calls is parsed no faster than calls are answered. Further ones
        then wait in its socket, which costs less than to refuse them. Renewals must not wait there.
        """
        factor = 4 if len(self.calls) >= MANY_CALLS and not self._has_renewals else 1
        return work_of(sum(map(len, frames)), factor * FRAME_WORK * len(frames))

    def _next_frames(self) -> list[bytes]:
        try:
            return [] if self._transport.is_closing() else self._frames.take()
        except ValueError:
            self.http2.close_connection(ErrorCodes.FRAME_SIZE_ERROR)
            self._close()
            return []

    async def _parse_in_turns(self, frames: list[bytes]) -> None:
        while frames:
            await self._urgent_share.take(self._work_of(frames))
            self._parse(frames)
            frames = self._next_frames()
        self._parsing = None
        self._control_reading()

    def _parse(self, frames: list[bytes]) -> None:
        try:
            self._handle(self.http2.receive_data(b"".join(frames)))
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
                self._has_renewals |= call.headers.get(b":path") == _RENEWALS_PATH
                task = self._loop.create_task(self._run(event.stream_id, call))
                self.calls[event.stream_id] = call, task
            elif kind is events.DataReceived:
                if running := self.calls.get(event.stream_id):
                    running[0].add(event.data, event.flow_controlled_length)
            elif kind is events.StreamEnded:
                if running := self.calls.get(event.stream_id):
                    running[0].add(b"", 0, is_last=True)
            elif kind is events.StreamReset:
                if running := self.calls.pop(event.stream_id, None):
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
            call.release()
            self.calls.pop(stream_id, None)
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
        self._control_reading()
        if not is_paused:
            self._room.set()

    def _control_reading(self) -> None:
        is_wanted = not self.is_paused and self._parsing is None
        if is_wanted != self._is_reading and not self._transport.is_closing():
            self._is_reading = is_wanted
            (self._transport.resume_reading if is_wanted else self._transport.pause_reading)()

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
        if self._parsing is not None:
            self._parsing.cancel()
        for _, task in self.calls.values():
            task.cancel()
        self.calls.clear()
