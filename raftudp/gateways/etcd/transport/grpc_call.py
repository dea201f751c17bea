"""One call of gRPC on a stream of HTTP/2: its messages, its deadline, and its status."""

import asyncio
import re
import struct
import time
import zlib
from collections.abc import Awaitable, Callable
from typing import Final, Protocol
from urllib.parse import quote

from google.protobuf.message import DecodeError
from starlette.requests import ClientDisconnect

from raftudp.gateways.etcd.calls.methods import Method, grpc_method
from raftudp.gateways.etcd.context.connection_writes import StreamArrivals
from raftudp.gateways.etcd.context.etcd_caller import CallOrigin
from raftudp.gateways.etcd.protocol.failures import Code, EtcdError
from raftudp.gateways.etcd.protocol.messages import Proto
from raftudp.gateways.etcd.protocol.streams import Arrival, Encoded
from raftudp.gateways.etcd.transport.deadlines import INVALID_TIMEOUT, TOO_LATE, seconds_of
from raftudp.gateways.etcd.transport.http2.compression import HeaderField, encode
from raftudp.gateways.etcd.transport.http2.frames import DEFAULT_WINDOW_BYTES, Reason
from raftudp.gateways.etcd.transport.http2.stream import Stream
from raftudp.gateways.etcd.transport.http2_socket import Http2Socket, StreamCall
from raftudp.gateways.shared.quota import Memory, Reservation
from raftudp.gateways.shared.stall_timer import StallTimer
from raftudp.gateways.shared.turns import work_of
from raftudp.limits import (
    COMMAND_BYTES_MAXIMUM,
    ETCD_HEAD_BYTES_MAXIMUM,
    ETCD_MESSAGE_BYTES_MAXIMUM,
    HTTP_PROGRESS_BYTES,
    HTTP_SMALL_BYTES,
    HTTP_TRANSFER_TIMEOUT_S,
)

TIMER_ERROR_S: Final = 0.002
"""Margin that is added to a call's deadline, because timers round to milliseconds. A client must
see its own deadline pass before the gateway's.
"""
_TXN_PATH: Final = b"/etcdserverpb.KV/Txn"
_PACKAGES: Final = (b"/etcdserverpb.", b"/v3lockpb.", b"/v3electionpb.", b"/grpc.health.")
_PREFIX: Final = struct.Struct(">BI")
"""The prefix of each message: whether it is compressed, and its length."""
_CONTENT_TYPE: Final = re.compile(rb"application/grpc([+;].*)?", re.IGNORECASE)
_ZLIB_FORMATS: Final = {b"gzip": 16 + zlib.MAX_WBITS, b"deflate": zlib.MAX_WBITS}
_GRPC_TYPE: Final = b"application/grpc"
_GRPC: Final = (b"content-type", _GRPC_TYPE)
_ENCODINGS: Final = (b"grpc-accept-encoding", b"identity,deflate,gzip")
_HEADERS: Final = encode([(b":status", b"200"), _GRPC])
_OK: Final = encode([(b"grpc-status", b"0")])
_UNESCAPED: Final = bytes(range(0x20, 0x7F)).replace(b"%", b"")


def is_grpc(headers: dict[bytes, bytes]) -> bool:
    """Whether a request is meant for gRPC. `application/grpc-web` is another protocol."""
    if headers[b":path"].startswith(_PACKAGES):
        return True
    return _CONTENT_TYPE.fullmatch(headers.get(b"content-type", b"")) is not None


class GrpcApi(Protocol):
    """The interface through which a `GrpcCall` is answered and counted."""

    def begin_grpc(self, call: GrpcCall, method: Method) -> Callable[[], None] | None:
        """Start to answer a call. The implementation either returns the function that cancels the
        call, or calls `call.run_lasting` and returns None. Raises EtcdError.
        """

    def end_grpc(self, call: GrpcCall, error: Exception | None) -> EtcdError | None:
        """Count a finished call in the metrics. Returns the error to send, or None on success."""


class GrpcCall(StreamCall):
    """One call in gRPC. Its methods raise EtcdError."""

    def __init__(
        self,
        socket: Http2Socket,
        stream: Stream,
        api: GrpcApi,
        origin: CallOrigin,
        memory: Memory,
    ) -> None:
        super().__init__(socket, stream)
        self.origin = origin
        self.route = "other"
        self.began_s = time.monotonic()
        self.headers = stream.head.by_name
        self._request_class: Proto = None
        self.is_stream = False
        self.token_name: str | None = None
        self._cancel: Callable[[], None] | None = None
        """The callback that cancels a unary call, which then calls `end`. None for a call that runs
        through `run_lasting`, and after the call has ended.
        """

        self._api = api
        self._lasting_work: Callable[[GrpcCall], Awaitable[None]] | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._deadline_s = 0.0
        self._memory = memory
        self._reservation: Reservation | None = None
        """The memory reserved for a large request, until the request is answered or released, or
        the next one is read. None otherwise.
        """
        self._has_sent = False
        self._arrivals: StreamArrivals | None = None
        self._read_bytes = 0
        """The total size of the messages that `receive` has read."""

    def start(self) -> None:
        """Check the call's headers, start its deadline timer, and pass it to the API. A call with
        invalid headers or an expired deadline is refused.
        """
        headers = self.headers
        if headers[b":method"] != b"POST" or headers.get(b"content-type") != _GRPC_TYPE:
            self._refuse_other_protocols()
        if b"grpc-timeout" in headers and not self._stream.is_closed:
            self._timer = self._start_timer(headers[b"grpc-timeout"])
        if self._stream.is_closed:
            self._leave()
            return

        try:
            method = grpc_method(headers[b":path"])
            self.route = method.path
            self._request_class = method.request
            self._cancel = self._api.begin_grpc(self, method)
        except EtcdError as error:
            self.end(error)

    def note_caller(self, token_name: str) -> None:
        """Record that the caller has passed the token check, so that it may send large requests."""
        self.token_name = token_name

    def run_lasting(self, work: Callable[[GrpcCall], Awaitable[None]]) -> None:
        """Answer a call that may stay open for ever, in a task."""
        self.is_stream = True
        self._lasting_work = work
        super().start()

        if (arrivals := self._arrivals) is not None:
            # A task that is cancelled before its start runs no `finally`.
            assert self.task is not None, "it was just created"
            self.task.add_done_callback(lambda _: arrivals.close())

    async def answer(self) -> None:
        """Run the coroutine that was given to `run_lasting`."""
        assert self._lasting_work is not None, "other calls don't start this task"
        try:
            if self._timer is not None:
                self._require_time()
            await self._lasting_work(self)
        except Exception as error:
            self.end(error)
        else:
            self.end(None)
        finally:
            self._release()

    def end(self, error: Exception | None) -> None:
        """Count the call in the metrics, send its gRPC status (OK if `error` is None), and release
        its resources.
        """
        self._finish(self._api.end_grpc(self, error))
        self._leave()

    def abandon(self) -> None:
        """Cancel the call, because its stream was reset, its caller has gone or its deadline has
        passed.
        """
        if self._cancel is not None:
            self._cancel()
        elif self.task is not None:
            self.task.cancel()
            self._leave()

    def _leave(self) -> None:
        self._cancel = None  # without this cycle, the call is freed at once
        if self._reservation is not None:
            self._release()
        if self._timer is not None:
            self._timer.cancel()
        self._socket.remove(self._stream)

    def _refuse_other_protocols(self) -> None:
        # A caller with another protocol ignores gRPC's status, so the HTTP status is an error too.
        text = "raftudp: gRPC needs POST and application/grpc. Send JSON to the paths below /v3/"
        if not _CONTENT_TYPE.fullmatch(self.headers.get(b"content-type", b"")):
            self._finish(EtcdError(Code.INVALID_ARGUMENT, text), b"415")
        elif self.headers[b":method"] != b"POST":
            self._finish(EtcdError(Code.INTERNAL, text), b"405", (b"allow", b"POST"))

    def _start_timer(self, timeout: bytes) -> asyncio.TimerHandle | None:
        if (timeout_s := seconds_of(timeout)) is None:
            self._finish(EtcdError(Code.INTERNAL, INVALID_TIMEOUT), b"400")
            return None

        loop = self._socket.loop
        self._deadline_s = self._stream.opened_s + timeout_s
        left_s = self._deadline_s - loop.time()
        if left_s < -TIMER_ERROR_S or not timeout_s:
            self._finish(EtcdError(*TOO_LATE))
            return None
        return loop.call_later(left_s + TIMER_ERROR_S, self._expire)

    def _require_time(self) -> None:
        """Raise an error if the deadline of a call that has one has passed."""
        # After a long iteration, the work of a call could begin before its timer runs.
        if self._socket.loop.time() > self._deadline_s + TIMER_ERROR_S:
            self._finish(EtcdError(*TOO_LATE))
            raise ClientDisconnect

    def _expire(self) -> None:
        if self._stream.unsent_bytes:  # a status can't follow half a message
            self._http2.reset(self._stream, Reason.CANCEL)
        self._finish(EtcdError(*TOO_LATE))
        self.abandon()

    # -- requests ---------------------------------------------------------------------------------

    def note_arrivals(self, arrivals: StreamArrivals) -> None:
        """Tell `arrivals` of each part of the requests as soon as it arrives. Call this before
        `run_lasting`.
        """
        self._arrivals = arrivals
        self.wake()

    def wake(self) -> None:
        if self._arrivals is not None:
            self._arrivals.note_received(self._read_bytes + len(self._stream.received))
        super().wake()

    def receive_now(self) -> Proto | None:
        """Return the call's only request if it is small, not compressed and complete. Otherwise
        return None.
        """
        if self._timer is not None:
            self._require_time()

        received = self._stream.received
        length = len(received) - _PREFIX.size
        if not (self._stream.has_all and 0 <= length <= ETCD_HEAD_BYTES_MAXIMUM):
            return None
        if _PREFIX.unpack_from(received) != (False, length):
            return None
        data = bytes(received[_PREFIX.size :])
        received.clear()
        return self._decode(data)

    def _decode(self, data: bytes) -> Proto:
        try:
            return self._request_class.FromString(data)
        except DecodeError:
            raise EtcdError(Code.INTERNAL, "grpc: error unmarshalling request") from None

    async def receive(self) -> list[Proto]:
        """Wait for messages. The list is empty when the caller has sent its last one."""
        if self.is_stream:
            self.release_requests()
            self.keep()

        received = self._stream.received
        while len(received) < _PREFIX.size:
            if self._stream.has_all and not received:
                return []
            if self.is_stream and not (received or self._stream.has_all):
                await self._wait_for_bytes()  # a stream may be silent for ever
            else:
                await self._wait_for_size(_PREFIX.size)

        messages: list[Proto] = []
        size_bytes = 0
        while len(received) >= _PREFIX.size and size_bytes <= HTTP_SMALL_BYTES:
            is_compressed, length = _PREFIX.unpack_from(received)
            end = _PREFIX.size + length
            if length > ETCD_HEAD_BYTES_MAXIMUM or len(received) < end:
                if messages:
                    break
                await self._wait_for_message(length, is_compressed=is_compressed)

            data = bytes(received[_PREFIX.size : end])
            del received[:end]
            self._read_bytes += end
            if self._arrivals is not None:
                self._arrivals.note_read(self._read_bytes)

            if is_compressed:
                data = await self._decompress(data, is_compressed)
            size_bytes += len(data)
            messages.append(self._decode(data))

        if not self._stream.has_all:
            self._acknowledge()  # the next ones can arrive while these are handled
        return messages

    def take_arrival(self) -> Arrival:
        """Return the arrival of the next request from `receive`."""
        assert self._arrivals is not None, "only a stream of watches asks"
        return self._arrivals.take()

    def release_requests(self) -> None:
        """Release the memory and the flow-control window of the received requests. A call that does
        not use this method releases them when it ends.
        """
        self._release()
        if self._stream.has_all and not self._stream.received:  # else `receive` acknowledges
            self._acknowledge()

    def _acknowledge(self, buffer_bytes: int = DEFAULT_WINDOW_BYTES) -> None:
        """Reopen the stream's flow-control window, but only for an authenticated caller."""
        # Requests without a token are small. Together they stay within the connection's window.
        if self.token_name is not None:
            super()._acknowledge(buffer_bytes)

    @property
    def _bytes_maximum(self) -> int:
        if self.token_name is None:
            return ETCD_HEAD_BYTES_MAXIMUM
        is_transaction = self.headers[b":path"] == _TXN_PATH
        return COMMAND_BYTES_MAXIMUM if is_transaction else ETCD_MESSAGE_BYTES_MAXIMUM

    async def _wait_for_message(self, length: int, *, is_compressed: bool) -> None:
        maximum = self._bytes_maximum
        if length > maximum:
            text = f"grpc: received message larger than max ({length} vs. {maximum})"
            raise EtcdError(Code.RESOURCE_EXHAUSTED, text)
        if length > HTTP_SMALL_BYTES:
            held_bytes = maximum if is_compressed else length
            await self._hold(held_bytes)
        await self._wait_for_size(_PREFIX.size + length)

    async def _wait_for_size(self, size_bytes: int) -> None:
        """Wait until `size_bytes` have arrived. Also returns if nothing has arrived, and nothing
        will.
        """
        stream = self._stream
        while len(stream.received) < size_bytes:
            next_bytes = min(size_bytes, len(stream.received) + HTTP_PROGRESS_BYTES)
            try:
                async with StallTimer(HTTP_TRANSFER_TIMEOUT_S):
                    while len(stream.received) < next_bytes and not stream.has_all:
                        await self._wait_for_bytes(max(size_bytes, DEFAULT_WINDOW_BYTES))
            except TimeoutError:
                raise EtcdError(Code.DEADLINE_EXCEEDED, "raftudp: the request stalled") from None

            if stream.has_all and len(stream.received) < size_bytes:
                if stream.received:
                    raise EtcdError(Code.INTERNAL, "unexpected EOF")
                return

    async def _decompress(self, data: bytes, flag: int) -> bytes:
        encoding = self.headers.get(b"grpc-encoding", b"identity")
        if flag != 1:
            raise EtcdError(Code.INTERNAL, f"grpc: received unexpected payload format {flag}")
        if encoding == b"identity":
            raise EtcdError(Code.INTERNAL, "grpc: compressed flag set with identity encoding")
        if encoding not in _ZLIB_FORMATS:
            text = "raftudp: this grpc-encoding is not known. Use gzip, deflate or none"
            raise EtcdError(Code.UNIMPLEMENTED, text)

        inflater = zlib.decompressobj(_ZLIB_FORMATS[encoding])
        maximum = self._bytes_maximum
        parts = []
        size_bytes = 0
        while not inflater.eof:
            if size_bytes >= HTTP_SMALL_BYTES and self._reservation is None:
                await self._hold(maximum)  # the decompressed size is known only at the end
            try:
                part = inflater.decompress(data, HTTP_SMALL_BYTES)
            except zlib.error:
                break
            if not part:
                break

            parts.append(part)
            data = inflater.unconsumed_tail
            size_bytes += len(part)
            if size_bytes > maximum:
                text = f"grpc: received message after decompression larger than max {maximum}"
                raise EtcdError(Code.RESOURCE_EXHAUSTED, text)
            await self.origin.connection.share.take(4 * work_of(len(part)))

        if not inflater.eof or inflater.unused_data:
            raise EtcdError(Code.INTERNAL, "grpc: failed to decompress the received message")
        return b"".join(parts)

    async def _hold(self, size_bytes: int) -> None:
        self._acknowledge(0)  # a call that waits must leave the connection's window to others
        self._reservation = Reservation(self._memory, self.token_name)
        await self._reservation.wait_for(size_bytes)

    def _release(self) -> None:
        if self._reservation is not None:
            self._reservation.release()
            self._reservation = None

    # -- responses --------------------------------------------------------------------------------

    async def send(self, *responses: Proto | Encoded) -> None:
        """Send messages. This waits while the caller does not read. Only one task may send."""
        rest = self.send_now(*responses)
        del responses  # only their bytes wait
        if rest is not None:
            await rest()

    def send_now(self, *responses: Proto | Encoded) -> Callable[[], Awaitable[None]] | None:
        """Queue responses without waiting. If some bytes can't be sent yet, return a coroutine
        function that waits until they are sent. Otherwise return None.
        """
        if not self._has_sent:
            self._has_sent = True
            self._http2.send_headers(self._stream, _HEADERS)
        self._http2.send_data(self._stream, *_framed(responses))
        self._socket.flush_soon()
        return self._wait_until_sent if self._stream.unsent_bytes else None

    def _finish(
        self, error: EtcdError | None, http_status: bytes = b"200", *more: HeaderField
    ) -> None:
        """Queue the trailers with the call's gRPC status, which end the stream. `http_status` and
        `more` are used only if no response headers were sent yet.
        """
        # The status is written when the call leaves its socket.
        block = _OK
        if error is not None:
            text = quote(str(error), _UNESCAPED, errors="backslashreplace").encode()
            block = encode([(b"grpc-status", b"%d" % error.code), (b"grpc-message", text)])
        if not self._has_sent:
            block = encode([(b":status", http_status), _GRPC, _ENCODINGS, *more]) + block
        self._http2.end(self._stream, block)


def _framed(responses: tuple[Proto | Encoded, ...]) -> tuple[list[bytes], int]:
    """Encode responses, each with gRPC's length prefix. Returns the byte strings and their total
    size.
    """
    parts: list[bytes] = []
    total_bytes = 0
    for response in responses:
        if isinstance(response, Encoded):
            size_bytes = sum(map(len, response.parts))
            parts.append(_PREFIX.pack(0, size_bytes))
            parts += response.parts
            response.parts.clear()
        else:
            message = response.SerializeToString()
            size_bytes = len(message)
            parts += _PREFIX.pack(0, size_bytes), message
        total_bytes += _PREFIX.size + size_bytes
    return parts, total_bytes
