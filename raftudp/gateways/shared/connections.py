"""HTTP/1.1 connections for an ASGI application, with limits for callers that stall or flood.

httptools parses the requests. This module decides when to read, answer and close.
"""

import asyncio
import select
import socket
import ssl
import struct
import time
from collections.abc import Coroutine
from contextlib import suppress
from email.utils import formatdate
from functools import lru_cache
from http import HTTPStatus
from typing import Any, Final, cast
from urllib.parse import unquote

import httptools
from starlette.types import Message, Scope

from raftudp.common.system import IS_LINUX
from raftudp.gateways.shared.application import Application
from raftudp.gateways.shared.certificate import Certificate
from raftudp.gateways.shared.closed_connections import CloseReason
from raftudp.gateways.shared.password_checks import AttemptSource
from raftudp.gateways.shared.request_heads import (
    check_head,
    head_too_large,
    invalid_request,
    through_empty_line,
    version_of,
    with_cr_lf,
)
from raftudp.gateways.shared.requests import BODY
from raftudp.gateways.shared.responses import HttpError
from raftudp.gateways.shared.stall_timer import CHECKS_PER_TIMEOUT, PAUSE_S
from raftudp.gateways.shared.tls_refusals import TlsReason
from raftudp.gateways.shared.turns import CALL_WORK, Share
from raftudp.limits import (
    HTTP_BUFFER_BYTES_MAXIMUM,
    HTTP_CONNECTIONS_MAXIMUM,
    HTTP_DISCARDED_BYTES_MAXIMUM,
    HTTP_HEAD_BYTES_MAXIMUM,
    HTTP_IDLE_TIMEOUT_S,
    HTTP_SMALL_BYTES,
    HTTP_TRANSFER_TIMEOUT_S,
)

CONNECTION: Final = "raftudp.connection"
"""The key of the `Connection` in the scope of a request."""
_STATUS_LINES: Final = {
    status.value: f"HTTP/1.1 {status.value} {status.phrase}\r\n".encode() for status in HTTPStatus
}
_FRAMING_BYTES_MAXIMUM: Final = 2 * HTTP_HEAD_BYTES_MAXIMUM
"""Maximum size of a request line and its headers, including spaces and line ends. It also limits
the bytes between two chunks of a body.
"""
_TCP_INFO: Final = struct.Struct("120xQ16xI")
"""`tcpi_bytes_acked` and `tcpi_notsent_bytes` in Linux's `tcp_info`."""


class Connections:
    """All connections of one gateway."""

    def __init__(self, application: Application) -> None:
        self.application = application
        self.open: set[Connection] = set()
        self.tasks: set[asyncio.Task[None]] = set()
        """The requests that are running."""
        self.is_closing = False

    def new(self) -> Connection:
        """The protocol for a new connection."""
        return Connection(self)

    def start_request(self, work: Coroutine[Any, Any, None]) -> None:
        """Run a request in a task, which `close` cancels if it does not end in time."""
        task = asyncio.create_task(work)
        self.tasks.add(task)
        task.add_done_callback(self.tasks.discard)

    async def close(self, timeout_s: float) -> None:
        """Give the running requests `timeout_s` to end. Then close all connections."""
        self.is_closing = True
        for connection in list(self.open):
            connection.close_if_idle()
        if self.open:
            await asyncio.wait([each.closed for each in self.open], timeout=timeout_s)

        for connection in list(self.open):
            connection.transport.abort()
        for task in self.tasks:
            task.cancel()

        closed = [each.closed for each in self.open]
        await asyncio.gather(*self.tasks, *closed, return_exceptions=True)

    async def close_untrusted(self, certificate: Certificate) -> None:
        """Close the connections whose client certificate was revoked or lost its authority."""
        gateway = self.application.gateway
        count = 0
        share = Share(gateway.urgent_turns)
        for connection in list(self.open):
            await share.take(CALL_WORK)  # each may need the check of a signature
            tls = connection.tls
            if not tls or connection not in self.open:
                continue

            if refusal := certificate.check_open(tls):
                connection.transport.abort()
                gateway.tls_refusals.note(refusal, connection.peer_host, time.monotonic())
                if refusal.reason is TlsReason.UNKNOWN_AUTHORITY:
                    count += 1

        if count:
            message = "An authority was removed. The connections of its clients were closed."
            gateway.log.info("authority_removed", message=message, closed=count)

    def make_room(self, new: Connection) -> bool:
        """If `new` exceeds the connection limit, close the connection that has been idle longest.
        Returns False if the limit is exceeded and no other connection is idle.
        """
        if len(self.open) <= HTTP_CONNECTIONS_MAXIMUM:
            return True
        idle = [each for each in self.open if each.is_idle and each is not new]
        if idle:
            text = f"it was idle, and the gateway has {HTTP_CONNECTIONS_MAXIMUM:,} connections"
            longest_idle = min(idle, key=lambda each: each.idle_since_s)
            longest_idle.abort(CloseReason.CONNECTIONS, text)
        return bool(idle)

    def limit_unread_answers(self) -> None:
        """If unread answers take too much memory, close the connections that waited longest."""
        waiting = [each for each in self.open if each.unread_bytes]
        size = 0
        for each in sorted(waiting, key=lambda each: each.last_read_s, reverse=True):
            if size >= HTTP_BUFFER_BYTES_MAXIMUM:
                text = "unread answers take too much memory, and this one is oldest"
                each.abort(CloseReason.MEMORY, text)
            size += each.unread_bytes


class Connection(asyncio.Protocol):
    """One connection. It answers its requests one after the other."""

    # `connection_made` sets these.
    transport: asyncio.Transport
    tls: ssl.SSLObject | None
    common_scope: dict[str, Any]
    _socket: socket.socket

    def __init__(self, connections: Connections) -> None:
        self._connections = connections
        self._loop = asyncio.get_running_loop()
        self.closed: asyncio.Future[None] = self._loop.create_future()
        self.share = Share(connections.application.gateway.turns)
        self.urgent_share = Share(connections.application.gateway.urgent_turns)
        self.event_share = Share(connections.application.gateway.event_turns)

        self._parser: httptools.HttpRequestParser | None = self._new_parser()
        """The request parser, until `_stop_accepting`."""
        self._arrived = bytearray()
        """Received bytes that the parser has not got yet. A request waits here while an earlier one
        is running.
        """
        self._follows_cr = False
        """Whether the last parsed byte was a CR in a head, so that its LF is still to come."""
        self._url = b""
        self._headers: list[tuple[bytes, bytes]] = []
        self._framing_bytes = 0
        """Number of bytes parsed since the last complete head or part of a body."""
        self._body_bytes_left = 0
        """Number of bytes of the current request's body that are not parsed yet; 0 for a chunked
        body.
        """
        self._discarded_bytes = 0

        self._running: _Exchange | None = None
        self._receiving: _Exchange | None = None
        """The running request while its body is still arriving, otherwise None."""
        self._is_reading = True
        self._hang_up = select.poll()
        self._task_to_cancel: asyncio.Task[Any] | None = None
        """The task that is cancelled if the connection ends."""

        self.writable = asyncio.Event()
        self.writable.set()
        self.idle_since_s = self._loop.time()
        self.last_read_s = self.idle_since_s
        self._read_bytes = 0
        self._idle_timeout_s: float = HTTP_TRANSFER_TIMEOUT_S
        self._is_kept = False
        self._is_reported = False
        self._timer: asyncio.TimerHandle | None = None

    # -- called by asyncio ------------------------------------------------------------------------

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Register the new connection, and start its idle timer. The connection is refused if the
        gateway is stopping, or is at its limit and has no idle connection to close.
        """
        self.transport = cast("asyncio.Transport", transport)
        scheme = "https" if transport.get_extra_info("sslcontext") else "http"
        self.common_scope = {
            "type": "http",
            "asgi": {"version": "3.0", "spec_version": "2.3"},
            "scheme": scheme,
            "server": _host_and_port(transport.get_extra_info("sockname")),
            "client": _host_and_port(transport.get_extra_info("peername")),
            "root_path": "",
        }

        self.tls = transport.get_extra_info("ssl_object")
        self._socket = transport.get_extra_info("socket")
        if IS_LINUX:
            self._hang_up.register(self._socket.fileno(), select.POLLRDHUP)

        self._connections.open.add(self)
        self._check_later()

        if self._connections.is_closing:
            transport.close()
        elif not self._connections.make_room(self):
            text = (
                f"this gateway has reached its limit of {HTTP_CONNECTIONS_MAXIMUM:,} connections:"
                " try again later, or run more gateways"
            )
            self._refuse(HttpError(429, text))

    def connection_lost(self, _error: Exception | None) -> None:
        """Tell the running request that the connection has ended. Queued requests never start."""
        self._connections.open.discard(self)
        if self._timer is not None:
            self._timer.cancel()

        self._stop_accepting()
        self.closed.set_result(None)
        if self._task_to_cancel is not None:
            self._task_to_cancel.cancel()

        self.writable.set()
        if self._running is not None:
            self._running.wake()
            self._running = None

    def data_received(self, data: bytes) -> None:
        """Parse the bytes, or keep them until the running request has ended."""
        if self._accepts_requests:
            self._arrived += data
            self._parse_arrived()
            return
        self._discarded_bytes += len(data)
        if self._discarded_bytes > HTTP_DISCARDED_BYTES_MAXIMUM:
            self.abort(CloseReason.FLOOD, "the caller goes on sending a request that was refused")

    def pause_writing(self) -> None:
        """Pause answers, because the write buffer is full. Starts the timeout that closes the
        connection if the caller reads nothing, and enforces the memory limit for unread answers.
        """
        self.writable.clear()
        self.last_read_s = self._loop.time()
        self._check_later()
        if self.unread_bytes:
            self._connections.limit_unread_answers()

    def resume_writing(self) -> None:
        """Let answers continue, because the write buffer has room again."""
        self.writable.set()

    # -- parsing ----------------------------------------------------------------------------------

    def _new_parser(self) -> httptools.HttpRequestParser:
        parser = httptools.HttpRequestParser(self)
        parser.set_dangerous_leniencies(lenient_version=True)  # `version_of` checks the version
        return parser

    def _parse_arrived(self) -> None:
        """Parse the bytes that have arrived. The parser gets heads and bodies separately, and calls
        the methods named `on_`.
        """
        arrived = self._arrived
        waiting = self._receiving
        while arrived and self._accepts_requests and not self._has_whole_request:
            size = self._body_bytes_left or through_empty_line(arrived)
            part = arrived[:size]
            del arrived[:size]
            self._framing_bytes += len(part)

            # A bare LF in a head becomes CR LF. An LF whose CR has arrived earlier is not bare.
            is_in_head = self._receiving is None
            completes_cr_lf = self._follows_cr and part == b"\n"
            if is_in_head and not completes_cr_lf:
                part = with_cr_lf(part)
            self._follows_cr = is_in_head and part.endswith(b"\r")

            try:
                self._parse(part)
            except httptools.HttpParserError as error:
                self._refuse(invalid_request(error, is_in_body=self._receiving is not None))
            else:
                if self._framing_bytes > _FRAMING_BYTES_MAXIMUM:
                    self._refuse(head_too_large(self._url))

        if waiting is not None:
            waiting.wake()
        self.control_reading()

    def _parse(self, part: bytearray) -> None:
        """Give bytes to the parser."""
        parser = self._parser
        assert parser is not None, "requests are accepted"
        # Java and `curl --http2` offer another protocol with `Upgrade`. The parser then stops
        # before the body. The gateway declines the offer, so a new parser gets the head without it.
        try:
            parser.feed_data(part)
        except httptools.HttpParserUpgrade:
            version = parser.get_http_version().encode()
            lines = [b"%b %b HTTP/%b" % (parser.get_method(), self._url, version)]
            lines += [b": ".join(each) for each in self._headers if each[0] != b"upgrade"]
            self._url = b""
            self._headers = []
            self._parser = self._new_parser()
            self._parser.feed_data(b"\r\n".join((*lines, b"", b"")))

    def on_url(self, part: bytes) -> None:
        """Append a part of the request's URL, which the parser may deliver in pieces."""
        self._url += part

    def on_header(self, name: bytes, value: bytes) -> None:
        """Store a header of the request. Trailers, which follow a chunked body, are ignored."""
        if self._receiving is None:
            self._headers.append((name.lower(), value.rstrip(b" \t")))

    def on_headers_complete(self) -> None:
        """Validate the request's head, and start the task that answers the request."""
        parser = self._parser
        headers = self._headers
        assert parser is not None, "it has called this method"
        if self._framing_bytes > _FRAMING_BYTES_MAXIMUM:
            raise head_too_large(self._url)

        method = parser.get_method().decode()
        version = version_of(parser.get_http_version())
        url, body_bytes = check_head(method, self._url, version, headers)
        if parser.should_upgrade():
            return  # see `_parse`

        raw_path, _, query = url.partition(b"?")
        path = raw_path.decode("ascii")
        if "%" in path:
            path = unquote(path)

        scope = {
            **self.common_scope,
            "http_version": version,
            "method": method,
            "path": path,
            "raw_path": raw_path,
            "query_string": query,
            "headers": headers,
            CONNECTION: self,
        }

        self._url = b""
        self._headers = []
        self._framing_bytes = 0
        self._body_bytes_left = body_bytes

        exchange = _Exchange(self, scope, keep_alive=parser.should_keep_alive())
        self._running = exchange
        self._receiving = exchange
        self._connections.start_request(self._run(exchange))

    def on_body(self, part: bytes) -> None:
        """Pass a part of the body to the request."""
        assert self._receiving is not None, "the head comes first"
        self._framing_bytes = 0
        if self._body_bytes_left:
            self._body_bytes_left -= len(part)
        self._receiving.add_body(part)

    def on_message_complete(self) -> None:
        """Mark the request's body as complete."""
        if self._receiving is not None:
            self._receiving.end_body()
            self._receiving = None
            self._framing_bytes = 0

    # -- state ------------------------------------------------------------------------------------

    def source(self, address: str) -> AttemptSource:
        """Where the request comes from, for the limits on password attempts. `address` is the
        caller's address, possibly as a proxy has reported it.
        """
        return AttemptSource(address, self.common_scope["client"], self.is_connected)

    def is_connected(self) -> bool:
        """Whether the caller still waits. This asks the kernel: after a pause of this process, the
        event loop reads a request before it sees that the caller has closed the connection.
        """
        return not (self.closed.done() or self.transport.is_closing() or self._hang_up.poll(0))

    @property
    def peer_host(self) -> str:
        """The IP address of the connection's other end. Empty if it is not known."""
        peer = self.common_scope["client"]
        return peer[0] if peer else ""

    @property
    def _accepts_requests(self) -> bool:
        return self._parser is not None

    @property
    def _has_partial_head(self) -> bool:
        return self._url != b""

    @property
    def _has_whole_request(self) -> bool:
        """Whether a request has arrived with all its body, and is still running."""
        return self._running is not None and self._receiving is None

    @property
    def is_idle(self) -> bool:
        """Whether no request is running."""
        return self._running is None and not self.transport.is_closing()

    @property
    def is_last_request(self) -> bool:
        """Whether the connection ends after the running request."""
        return self._connections.is_closing or not self._accepts_requests

    @property
    def unread_bytes(self) -> int:
        """The size of the transport's write buffer while writing is paused, otherwise 0.

        A size of up to twice `HTTP_SMALL_BYTES` also counts as 0. This exempts streamed answers,
        which are sent in small parts, from the limit on unread answers.
        """
        is_waiting = not (self.writable.is_set() or self.transport.is_closing())
        size = self.transport.get_write_buffer_size() if is_waiting else 0
        return size if size > 2 * HTTP_SMALL_BYTES else 0

    def control_reading(self) -> None:
        """Pause reading from the socket while more than `HTTP_SMALL_BYTES` of pipelined requests or
        of a body are buffered. Otherwise resume it.
        """
        waiting = self._arrived if self._receiving is None else self._receiving.body
        is_wanted = not self._accepts_requests or len(waiting) <= HTTP_SMALL_BYTES
        if is_wanted != self._is_reading and not self.transport.is_closing():
            self._is_reading = is_wanted
            if is_wanted:
                self.transport.resume_reading()
            else:
                self.transport.pause_reading()

    # -- the start and the end of requests --------------------------------------------------------

    def cancel_task_at_end(self) -> None:
        """Cancel the current task if the connection ends, until `spare_task` is called."""
        self._task_to_cancel = asyncio.current_task()

    def spare_task(self) -> None:
        """Undo `cancel_task_at_end`."""
        self._task_to_cancel = None

    async def _run(self, exchange: _Exchange) -> None:
        try:
            if not self.writable.is_set():
                await self.writable.wait()

            scope = exchange.scope
            application = self._connections.application
            share = self.urgent_share if application.is_urgent(scope) else self.share
            await share.take(CALL_WORK)
            if self.closed.done():
                return

            if scope["method"] == "GET":  # nobody would read the answer
                self.cancel_task_at_end()
            await application(scope, exchange.receive, exchange.send, exchange.send_whole)
        finally:
            self.spare_task()
            if not self.closed.done():
                self._end(exchange)

    def _end(self, exchange: _Exchange) -> None:
        self._running = None
        self.idle_since_s = self._loop.time()
        self._idle_timeout_s = HTTP_IDLE_TIMEOUT_S

        if exchange.is_answered and exchange.keep_alive and not self.is_last_request:
            if self._arrived:
                self._parse_arrived()
        elif exchange.is_answered and (self._arrived or not exchange.has_whole_body):
            self._close_after_rest()
        else:
            self._stop_accepting()
            self.transport.close()

    def _refuse(self, error: HttpError) -> None:
        """Reject the current request with `error`, and accept no further request on this
        connection.
        """
        reason = CloseReason.CONNECTIONS if error.status == 429 else CloseReason.PROTOCOL
        self.report_end(reason, str(error))

        parser = self._parser
        receiving = self._receiving
        self._stop_accepting()
        if receiving is not None:  # its body is not valid
            receiving.fail(error)
            return

        response = error.response(self._connections.application.encode_json)
        head = _head(error.status, [*response.raw_headers, (b"connection", b"close")])
        if parser is not None and self._has_partial_head and parser.get_method() == b"HEAD":
            self.transport.write(head)
        else:
            self.transport.write(head + response.body)
        self._close_after_rest()

    def _stop_accepting(self) -> None:
        """Accept no further request, and no more of a body. All that arrives is discarded."""
        self._parser = None
        self._receiving = None

    def _close_after_rest(self) -> None:
        """Discard what the caller still sends, within limits, until it closes the connection.

        To close a socket with unread data resets the connection. The caller would lose the answer,
        and a proxy would take the gateway for failed.
        """
        self._stop_accepting()
        self._arrived.clear()
        self.idle_since_s = self._loop.time()
        self._idle_timeout_s = HTTP_TRANSFER_TIMEOUT_S
        self.control_reading()
        if self.transport.can_write_eof() and not self.transport.is_closing():
            try:
                self.transport.write_eof()
            except OSError:  # the caller has gone
                self.transport.abort()

    def report_end(self, reason: CloseReason, error: str) -> None:
        """Tell the log and the metrics why the gateway ends this connection."""
        if not self._is_reported:
            self._is_reported = True
            gateway = self._connections.application.gateway
            gateway.closed_connections.report(reason, self.peer_host, error)

    def abort(self, reason: CloseReason, error: str) -> None:
        """Close the connection at once, and report why."""
        self.report_end(reason, error)
        self.transport.abort()

    def close_if_idle(self) -> None:
        """Close the connection when its answers are sent, unless a request is running."""
        if self.is_idle:
            self._stop_accepting()
            self.transport.close()

    def keep_while_idle(self) -> None:
        """Exempt this connection from the idle timeout. It can still be closed to make room for
        another connection.
        """
        self._is_kept = True

    # -- callers that stall -----------------------------------------------------------------------

    def _check_later(self) -> None:
        """Set the timer that checks the connection's progress."""
        # One timer serves all requests of a connection, because a new one for each is slow.
        if self._timer is not None:
            self._timer.cancel()
        interval_s = HTTP_TRANSFER_TIMEOUT_S / CHECKS_PER_TIMEOUT
        due_s = self._loop.time() + interval_s
        self._timer = self._loop.call_at(due_s, self._check_progress, due_s)

    def _check_progress(self, due_s: float) -> None:
        """Close the connection if it has been idle for too long, or its caller reads nothing.

        Progress is taken from the kernel's TCP statistics, because the event loop can't see a slow
        caller read. The kernel's send buffer can hold megabytes, and accepts more data only when
        much of it is free.
        """
        now_s = self._loop.time()
        if now_s - due_s >= PAUSE_S:  # the gateway's own pause does not count
            paused_s = now_s - due_s + HTTP_TRANSFER_TIMEOUT_S / CHECKS_PER_TIMEOUT
            self.idle_since_s = min(self.idle_since_s + paused_s, now_s)
            self.last_read_s = min(self.last_read_s + paused_s, now_s)

        read_bytes, unsent_bytes = _progress_of(self._socket)
        if read_bytes != self._read_bytes:
            self._read_bytes = read_bytes
            self.last_read_s = now_s
            if unsent_bytes:
                self.idle_since_s = now_s

        may_expire = self._running is None and (not self._is_kept or self.transport.is_closing())
        has_expired = may_expire and now_s - self.idle_since_s >= self._idle_timeout_s
        silent_s = now_s - self.last_read_s
        if not self.writable.is_set() and silent_s >= HTTP_TRANSFER_TIMEOUT_S:
            self.abort(
                CloseReason.STALLED, f"the caller has read nothing for {HTTP_TRANSFER_TIMEOUT_S} s"
            )
        elif has_expired and self._has_partial_head:
            self.abort(CloseReason.STALLED, "the head of a request has not arrived in time")
        elif has_expired:
            self.transport.abort()
        else:
            self._check_later()


class _Exchange:
    """One request and its answer. `receive` and `send` are those of ASGI."""

    def __init__(self, connection: Connection, scope: Scope, *, keep_alive: bool) -> None:
        self._connection = connection
        self.scope = scope
        self.keep_alive = keep_alive and scope["http_version"] == "1.1"

        self.body = bytearray()
        """The part of the body that has arrived, and that the application has not read."""
        self.has_whole_body = False
        self._error: HttpError | None = None
        """The error that `receive` raises if the rest of the body is invalid, otherwise None."""
        self.is_answered = False
        self._was_asked_for_body = False
        self._is_body_begun = False
        """Whether the application has read a part of the body."""
        self._is_body_read = False

        self._changed: asyncio.Event | None = None
        self._start: Message | None = None
        """Status and headers, until they are sent together with the first part of the body."""
        self._is_chunked = False

    def add_body(self, part: bytes) -> None:
        """Keep a part of the body until the application reads it."""
        self.body += part

    def end_body(self) -> None:
        """Mark the body as complete. A small body that the application has not begun to read is
        also put into the ASGI scope.
        """
        self.has_whole_body = True
        if not self._is_body_begun and len(self.body) <= HTTP_SMALL_BYTES:
            self.scope[BODY] = bytes(self.body)

    def fail(self, error: HttpError) -> None:
        """Make `receive` raise `error`, because the rest of the body is invalid."""
        self._error = error
        self.wake()

    def wake(self) -> None:
        """Wake a waiting `receive` call, so that it checks for more of the body, an error or the
        end.
        """
        if self._changed is not None:
            self._changed.set()

    async def receive(self) -> Message:
        """Return the next part of the body as an ASGI message. After the last part, wait until the
        caller has gone or the answer is sent, and return `http.disconnect`.
        """
        connection = self._connection
        while not (connection.closed.done() or self.is_answered):
            if self._error is not None:
                raise self._error

            if self.body or (self.has_whole_body and not self._is_body_read):
                part = bytes(self.body)
                self._is_body_read = self.has_whole_body
                self._is_body_begun = True
                self.body.clear()
                connection.control_reading()
                return {"type": "http.request", "body": part, "more_body": not self.has_whole_body}

            if not (self.has_whole_body or self._was_asked_for_body):
                self._ask_for_body()
            self._changed = self._changed or asyncio.Event()
            self._changed.clear()
            await self._changed.wait()
        return {"type": "http.disconnect"}

    def _ask_for_body(self) -> None:
        self._was_asked_for_body = True
        lines = [value.lower() for name, value in self.scope["headers"] if name == b"expect"]
        expected = [each.strip() for line in lines for each in line.split(b",")]
        if b"100-continue" in expected and self.scope["http_version"] == "1.1":
            self._write(b"HTTP/1.1 100 Continue\r\n\r\n")

    async def send(self, message: Message) -> None:
        """Send a part of the answer. A stream waits here while its caller does not read."""
        if message["type"] == "http.response.start":
            self._start = message
            return

        body = message.get("body", b"")
        more = message.get("more_body", False)
        head = b"" if self._start is None else self._head_of(self._start)
        self._start = None
        if self.scope["method"] == "HEAD":
            body = b""
        elif self._is_chunked:
            body = b"%x\r\n%b\r\n" % (len(body), body) if body else b""
            body += b"" if more else b"0\r\n\r\n"

        self._write(head + body)
        if more:
            await self._connection.writable.wait()
        else:
            self.is_answered = True
            self.wake()

    def send_whole(self, status: int, headers: list[tuple[bytes, bytes]], body: bytes) -> None:
        """Send a complete answer in one write. `headers` must state the length of the body."""
        head = self._head_with(status, headers)
        if self.scope["method"] == "HEAD":
            self._write(head)
        else:
            self._write(head + body)
        self.is_answered = True

    def _head_of(self, start: Message) -> bytes:
        status = start["status"]
        headers = list(start["headers"])
        has_length = status in (204, 304) or b"content-length" in dict(headers)
        if not has_length and self.scope["http_version"] == "1.1":
            self._is_chunked = True
            headers.append((b"transfer-encoding", b"chunked"))
        return self._head_with(status, headers)

    def _head_with(self, status: int, headers: list[tuple[bytes, bytes]]) -> bytes:
        if not self.has_whole_body or self._connection.is_last_request:
            self.keep_alive = False
        if not self.keep_alive:
            headers = [*headers, (b"connection", b"close")]
        return _head(status, headers)

    def _write(self, data: bytes) -> None:
        connection = self._connection
        if data and not (connection.closed.done() or connection.transport.is_closing()):
            connection.transport.write(data)


def _head(status: int, headers: list[tuple[bytes, bytes]]) -> bytes:
    lines = b"\r\n".join(map(b": ".join, headers))
    assert lines.count(b"\n") == lines.count(b"\r") == len(headers) - 1, "a header is one line"

    date = _date(int(time.time()))
    return b"%bdate: %b\r\n%b\r\n\r\n" % (_STATUS_LINES[status], date, lines)


@lru_cache(maxsize=1)
def _date(time_s: int) -> bytes:
    return formatdate(time_s, usegmt=True).encode()


def _progress_of(tcp: socket.socket) -> tuple[int, int]:
    """Return how many bytes the peer has acknowledged, and how many the kernel has not sent yet.
    Both are 0 on a closed socket and on systems other than Linux.
    """
    info = b""
    if IS_LINUX:
        with suppress(OSError, ValueError):  # the socket was just closed; uvloop raises ValueError
            info = tcp.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _TCP_INFO.size)
    return _TCP_INFO.unpack(info.ljust(_TCP_INFO.size, b"\0"))


def _host_and_port(address: Any) -> tuple[str, int] | None:
    return (address[0], address[1]) if isinstance(address, tuple) else None
