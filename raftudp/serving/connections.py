"""HTTP/1.1 connections for an ASGI application, with limits for callers that stall or flood.

httptools parses the requests. This module decides when to read, answer and close.
"""

from __future__ import annotations

import asyncio
import re
import select
import time
from collections import deque
from email.utils import formatdate
from functools import lru_cache
from http import HTTPStatus
from typing import Any, Final, cast
from urllib.parse import unquote

import httptools
from starlette.types import Message, Scope

from raftudp.limits import (
    HTTP_BUFFER_BYTES_MAXIMUM,
    HTTP_CONNECTIONS_MAXIMUM,
    HTTP_DISCARDED_BYTES_MAXIMUM,
    HTTP_HEAD_BYTES_MAXIMUM,
    HTTP_IDLE_TIMEOUT_S,
    HTTP_SMALL_BYTES,
    HTTP_TRANSFER_TIMEOUT_S,
)
from raftudp.serving.application import Application
from raftudp.serving.responses import HttpError
from raftudp.serving.turns import CALL_WORK, Share

CONNECTION: Final = "raftudp.connection"
"""The key of the `Connection` in the scope of a request."""
_STATUS_LINES: Final = {
    status.value: f"HTTP/1.1 {status.value} {status.phrase}\r\n".encode() for status in HTTPStatus
}
_WHOLE_URL: Final = re.compile(rb"[A-Za-z]+://([^/?#]*)/?(.*)")
_HOST: Final = re.compile(rb"[\w.~%!$&'()*+,;=:\[\]-]*")
_INVALID: Final = (
    "the request is not valid HTTP/1.1: write spaces and other special characters in the URL as"
    " %XX, and end each line with CR LF"
)


class Connections:
    """All connections of one server."""

    def __init__(self, application: Application) -> None:
        self.application = application
        self.open: set[Connection] = set()
        self.tasks: set[asyncio.Task[None]] = set()
        """The requests that are running."""
        self.is_closing = False

    def new(self) -> Connection:
        """The protocol for a new connection."""
        return Connection(self)

    async def close(self, timeout_s: float) -> None:
        """Give the running requests this time to end. Then close all connections."""
        self.is_closing = True
        for connection in [*self.open]:
            connection.close_if_idle()
        if self.open:
            await asyncio.wait([each.closed for each in self.open], timeout=timeout_s)
        for connection in [*self.open]:
            connection.transport.abort()
        for task in self.tasks:
            task.cancel()
        closed = [each.closed for each in self.open]
        await asyncio.gather(*self.tasks, *closed, return_exceptions=True)

    def make_room(self, new: Connection) -> bool:
        """At the limit, close the connection that has been idle longest. False if none is idle."""
        if len(self.open) <= HTTP_CONNECTIONS_MAXIMUM:
            return True
        idle = [each for each in self.open if each.is_idle and each is not new]
        if idle:
            min(idle, key=lambda each: each.idle_since_s).transport.abort()
        return bool(idle)

    def limit_unread_answers(self) -> None:
        """If they take too much memory, close the connections that have waited longest."""
        waiting = [each for each in self.open if each.unread_bytes]
        size = 0
        for each in sorted(waiting, key=lambda each: each.pause_order, reverse=True):
            if size >= HTTP_BUFFER_BYTES_MAXIMUM:
                each.transport.abort()
            size += each.unread_bytes


class Connection(asyncio.Protocol):
    """One connection. It answers its requests one after the other."""

    transport: asyncio.Transport

    def __init__(self, connections: Connections) -> None:
        self._connections = connections
        self._loop = asyncio.get_running_loop()
        self.closed: asyncio.Future[None] = self._loop.create_future()
        self.share = Share(connections.application.server.turns)
        self.urgent_share = Share(connections.application.server.urgent_turns)
        self._parser: httptools.HttpRequestParser | None = httptools.HttpRequestParser(self)
        """None if no further request is accepted. Then all that arrives is discarded."""
        self._url = b""
        self._headers: list[tuple[bytes, bytes]] = []
        self._unparsed_bytes = 0
        """What has arrived since the parser completed a head or a part of a body."""
        self._discarded_bytes = 0
        self._receiving: _Exchange | None = None
        """The request whose body is arriving."""
        self._exchanges: deque[_Exchange] = deque()
        """The first one is running. There are more if a caller does not wait for its answers."""
        self._is_reading = True
        self.task_to_cancel: asyncio.Task[Any] | None = None
        """It is cancelled if the connection ends."""
        self.writable = asyncio.Event()
        self.writable.set()
        self.pause_order = 0
        """A connection whose caller stopped reading later has a higher number."""
        self.idle_since_s = self._loop.time()
        self._idle_timeout_s: float = HTTP_TRANSFER_TIMEOUT_S
        self._idle_timer: asyncio.TimerHandle | None = None
        self._write_timer: asyncio.TimerHandle | None = None

    # -- called by asyncio ------------------------------------------------------------------------

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Wait for the first request."""
        self.transport = cast("asyncio.Transport", transport)
        self.common_scope = {
            "type": "http",
            "asgi": {"version": "3.0", "spec_version": "2.3"},
            "scheme": "https" if transport.get_extra_info("sslcontext") else "http",
            "server": _host_and_port(transport.get_extra_info("sockname")),
            "client": _host_and_port(transport.get_extra_info("peername")),
            "root_path": "",
        }
        self._hang_up = select.poll()
        self._hang_up.register(transport.get_extra_info("socket").fileno(), select.POLLRDHUP)
        self._connections.open.add(self)
        self._check_idle_time()
        if self._connections.is_closing:
            transport.close()
        elif not self._connections.make_room(self):
            text = (
                f"this gateway has reached its limit of {HTTP_CONNECTIONS_MAXIMUM:,} connections:"
                " try again later, or run more gateways"
            )
            self._refuse(HttpError(429, text))

    def connection_lost(self, _error: Exception | None) -> None:
        """Tell the running request. Those behind it never start."""
        self._connections.open.discard(self)
        for timer in (self._idle_timer, self._write_timer):
            if timer is not None:
                timer.cancel()
        self._parser = self._receiving = None
        self.closed.set_result(None)
        if self.task_to_cancel is not None:
            self.task_to_cancel.cancel()
        self.writable.set()
        while self._exchanges:
            self._exchanges.pop().wake()

    def data_received(self, data: bytes) -> None:
        """Parse the bytes. The parser calls the methods that begin with `on_`."""
        if self._parser is None:
            self._discarded_bytes += len(data)
            if self._discarded_bytes > HTTP_DISCARDED_BYTES_MAXIMUM:
                self.transport.abort()
            return
        self._unparsed_bytes += len(data)
        try:
            while data and self._parser is not None:
                data = self._parse(self._parser, data)
        except httptools.HttpParserError as error:
            cause = error.__context__  # what one of the methods has raised
            self._refuse(cause if isinstance(cause, HttpError) else HttpError(400, _INVALID))
        else:
            if self._unparsed_bytes > 2 * HTTP_HEAD_BYTES_MAXIMUM:
                self._refuse(_head_too_large())
        self.control_reading()

    def pause_writing(self) -> None:
        """Close the connection if the caller does not go on reading."""
        self.writable.clear()
        self.pause_order = time.monotonic_ns()
        self._write_timer = self._loop.call_later(HTTP_TRANSFER_TIMEOUT_S, self.transport.abort)
        if self.unread_bytes:
            self._connections.limit_unread_answers()

    def resume_writing(self) -> None:
        """The caller has read what was waiting."""
        if self._write_timer is not None:
            self._write_timer.cancel()
        self.writable.set()

    # -- called by the parser ---------------------------------------------------------------------

    def on_url(self, part: bytes) -> None:
        """A part of the URL has arrived."""
        self._url += part

    def on_header(self, name: bytes, value: bytes) -> None:
        """Keep a header. Those that follow a chunked body are ignored."""
        if self._receiving is None:
            self._headers.append((name.lower(), value.rstrip(b" \t")))

    def on_headers_complete(self) -> None:
        """Start the request, unless an earlier one is running."""
        parser, headers = self._parser, self._headers
        assert parser is not None, "it has called this method"
        if len(self._url) + sum([len(a) + len(b) for a, b in headers]) > HTTP_HEAD_BYTES_MAXIMUM:
            raise _head_too_large()
        method, version = parser.get_method().decode(), parser.get_http_version()
        if method == "CONNECT" or version not in ("1.0", "1.1"):
            raise HttpError(400, _INVALID)
        if parser.should_upgrade():
            return  # see `_parse`
        path, _, query = _path_and_query(self._url, headers, version).partition(b"?")
        scope = {
            **self.common_scope,
            "http_version": version,
            "method": method,
            "path": unquote(path.decode("ascii")),
            "raw_path": path,
            "query_string": query,
            "headers": headers,
            CONNECTION: self,
        }
        self._url, self._headers, self._unparsed_bytes = b"", [], 0
        self._receiving = _Exchange(self, scope, keep_alive=parser.should_keep_alive())
        self._exchanges.append(self._receiving)
        if len(self._exchanges) == 1:
            self._start_next()

    def on_body(self, part: bytes) -> None:
        """Pass a part of the body to the request."""
        assert self._receiving is not None, "the head comes first"
        self._unparsed_bytes = 0
        self._receiving.body += part
        self._receiving.wake()

    def on_message_complete(self) -> None:
        """The body is complete."""
        if self._receiving is not None:
            self._receiving.has_whole_body = True
            self._receiving.wake()
            self._receiving, self._unparsed_bytes = None, 0

    def _parse(self, parser: httptools.HttpRequestParser, data: bytes) -> bytes:
        """Returns what must be parsed again.

        Java and `curl --http2` offer another protocol with `Upgrade`. The parser then stops before
        the body. The server declines the offer, so a new parser gets the request without it.
        """
        try:
            parser.feed_data(data)
        except httptools.HttpParserUpgrade as upgrade:
            version = parser.get_http_version().encode()
            lines = [b"%b %b HTTP/%b" % (parser.get_method(), self._url, version)]
            lines += [b": ".join(each) for each in self._headers if each[0] != b"upgrade"]
            self._url, self._headers = b"", []
            self._parser = httptools.HttpRequestParser(self)
            return b"\r\n".join((*lines, b"", data[upgrade.args[0] :]))
        return b""

    # -- state ------------------------------------------------------------------------------------

    def is_connected(self) -> bool:
        """Whether the caller still waits. This asks the kernel: after a pause of this process, the
        event loop reads a request before it sees that the caller has closed the connection.
        """
        return not (self.closed.done() or self.transport.is_closing() or self._hang_up.poll(0))

    @property
    def is_idle(self) -> bool:
        """Whether no request is running."""
        return not self._exchanges and not self.transport.is_closing()

    @property
    def is_last_request(self) -> bool:
        """Whether the connection ends after the running request."""
        return self._connections.is_closing or (self._parser is None and len(self._exchanges) < 2)

    @property
    def unread_bytes(self) -> int:
        """The size of a large answer that waits here. Streams are sent in small parts."""
        is_waiting = not (self.writable.is_set() or self.transport.is_closing())
        size = self.transport.get_write_buffer_size() if is_waiting else 0
        return size if size > 2 * HTTP_SMALL_BYTES else 0

    def control_reading(self) -> None:
        """Stop reading while requests or a large part of a body wait for the application."""
        is_full = self._receiving is not None and len(self._receiving.body) > HTTP_SMALL_BYTES
        is_wanted = self._parser is None or not (is_full or len(self._exchanges) > 1)
        if is_wanted != self._is_reading and not self.transport.is_closing():
            self._is_reading = is_wanted
            (self.transport.resume_reading if is_wanted else self.transport.pause_reading)()

    # -- the start and the end of requests --------------------------------------------------------

    def _start_next(self) -> None:
        self._connections.tasks.add(self._loop.create_task(self._run(self._exchanges[0])))

    async def _run(self, exchange: _Exchange) -> None:
        try:
            if not self.writable.is_set():
                await self.writable.wait()
            scope, application = exchange.scope, self._connections.application
            share = self.urgent_share if application.is_urgent(scope) else self.share
            await share.take(2 * CALL_WORK)
            if self.closed.done():
                return
            if scope["method"] == "GET":  # nobody would read the answer
                self.task_to_cancel = asyncio.current_task()
            await application(scope, exchange.receive, exchange.send)
        finally:
            self.task_to_cancel = None
            self._connections.tasks.discard(cast("asyncio.Task[None]", asyncio.current_task()))
            if not self.closed.done():
                self._end(exchange)

    def _end(self, exchange: _Exchange) -> None:
        self._exchanges.popleft()
        self.idle_since_s = self._loop.time()
        self._idle_timeout_s = HTTP_IDLE_TIMEOUT_S
        if exchange.is_answered and exchange.keep_alive and not self._connections.is_closing:
            if self._exchanges:
                self._start_next()
            elif self._parser is None:
                self._close_after_rest()
            self.control_reading()
        elif exchange.is_answered and (self._exchanges or not exchange.has_whole_body):
            self._close_after_rest()
        else:
            self._parser = None
            self._exchanges.clear()
            self.transport.close()

    def _refuse(self, error: HttpError) -> None:
        """Accept no further request on this connection."""
        self._parser = None
        if self._receiving is not None:  # its body is not valid
            self._receiving.error = error
            self._receiving.wake()
            self._receiving = None
        elif not self._exchanges:  # otherwise the caller could take this for their answer
            response = error.response()
            headers = [*response.raw_headers, (b"connection", b"close")]
            self.transport.write(_head(error.status, headers) + response.body)
            self._close_after_rest()

    def _close_after_rest(self) -> None:
        """Discard what the caller still sends, within limits, until it closes the connection.

        To close a socket with unread data resets the connection. The caller would lose the answer,
        and a proxy would take the server for failed.
        """
        self._parser = self._receiving = None
        self._exchanges.clear()
        self.idle_since_s, self._idle_timeout_s = self._loop.time(), HTTP_TRANSFER_TIMEOUT_S
        self.control_reading()
        if self.transport.can_write_eof() and not self.transport.is_closing():
            try:
                self.transport.write_eof()
            except OSError:  # the caller has gone
                self.transport.abort()

    def close_if_idle(self) -> None:
        """Close the connection when its answers are sent, unless a request is running."""
        if self.is_idle:
            self._parser = None
            self.transport.close()

    def keep_while_idle(self) -> None:
        """From now on, close this connection only to make room for another one."""
        if self._idle_timer is not None:
            self._idle_timer.cancel()

    def _check_idle_time(self) -> None:
        """One timer serves all requests of a connection, because a new one for each is slow."""
        left_s: float = HTTP_TRANSFER_TIMEOUT_S
        if not self._exchanges:
            left_s = min(left_s, self.idle_since_s + self._idle_timeout_s - self._loop.time())
        if left_s > 0:
            self._idle_timer = self._loop.call_later(left_s, self._check_idle_time)
        else:
            self.transport.abort()


class _Exchange:
    """One request and its answer. `receive` and `send` are those of ASGI."""

    def __init__(self, connection: Connection, scope: Scope, *, keep_alive: bool) -> None:
        self._connection = connection
        self.scope = scope
        self.keep_alive = keep_alive and scope["http_version"] == "1.1"
        self.body = bytearray()
        """The part of the body that has arrived, and that the application has not read."""
        self.has_whole_body = False
        self.error: HttpError | None = None
        """Why the rest of the body can't be read."""
        self.is_answered = False
        self._was_asked_for_body = False
        self._is_body_read = False
        self._changed: asyncio.Event | None = None
        self._start: Message | None = None
        """Status and headers, until they are sent together with the first part of the body."""
        self._is_chunked = False

    def wake(self) -> None:
        """Let `receive` go on."""
        if self._changed is not None:
            self._changed.set()

    async def receive(self) -> Message:
        """The next part of the body. After the last one, wait until the caller has gone."""
        connection = self._connection
        while not (connection.closed.done() or self.is_answered):
            if self.error is not None:
                raise self.error
            if self.body or (self.has_whole_body and not self._is_body_read):
                part, self._is_body_read = bytes(self.body), self.has_whole_body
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
        expected = [value.lower() for name, value in self.scope["headers"] if name == b"expect"]
        if b"100-continue" in expected and self.scope["http_version"] == "1.1":
            self._write(b"HTTP/1.1 100 Continue\r\n\r\n")

    async def send(self, message: Message) -> None:
        """Send a part of the answer. A stream waits here while its caller does not read."""
        if message["type"] == "http.response.start":
            self._start = message
            return
        body, more = message.get("body", b""), message.get("more_body", False)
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

    def _head_of(self, start: Message) -> bytes:
        status, headers = start["status"], [*start["headers"]]
        if not self.has_whole_body or self._connection.is_last_request:
            self.keep_alive = False
        if not self.keep_alive:
            headers.append((b"connection", b"close"))
        has_length = status in (204, 304) or b"content-length" in dict(headers)
        if not has_length and self.scope["http_version"] == "1.1":
            self._is_chunked = True
            headers.append((b"transfer-encoding", b"chunked"))
        return _head(status, headers)

    def _write(self, data: bytes) -> None:
        connection = self._connection
        if data and not (connection.closed.done() or connection.transport.is_closing()):
            connection.transport.write(data)


def _head(status: int, headers: list[tuple[bytes, bytes]]) -> bytes:
    lines = b"\r\n".join(map(b": ".join, headers))
    assert lines.count(b"\n") == lines.count(b"\r") == len(headers) - 1, "a header is one line"
    return b"%bdate: %b\r\n%b\r\n\r\n" % (_STATUS_LINES[status], _date(int(time.time())), lines)


@lru_cache(maxsize=1)
def _date(time_s: int) -> bytes:
    return formatdate(time_s, usegmt=True).encode()


def _head_too_large() -> HttpError:
    text = f"URL and headers have more than {HTTP_HEAD_BYTES_MAXIMUM:,} bytes: send less"
    return HttpError(431, text)


def _path_and_query(url: bytes, headers: list[tuple[bytes, bytes]], version: str) -> bytes:
    """Check the host of a request (RFC 9112, section 3.2). A caller that takes the server for a
    proxy sends `http://HOST/PATH`. That host replaces the one in `headers`.
    """
    hosts = [value for name, value in headers if name == b"host"]
    if len(hosts) > 1 or (not hosts and version == "1.1"):
        raise HttpError(400, f"the request has {len(hosts)} headers Host: send exactly one")
    if not url.startswith(b"/") and (whole := _WHOLE_URL.fullmatch(url)):
        headers[:] = [each for each in headers if each[0] != b"host"] + [(b"host", whole[1])]
        hosts, url = [*hosts, whole[1]], b"/" + whole[2]
    if not all(map(_HOST.fullmatch, hosts)):
        raise HttpError(400, "Host is not valid: send a name or an address, and perhaps a port")
    return url


def _host_and_port(address: Any) -> tuple[str, int] | None:
    return (address[0], address[1]) if isinstance(address, tuple) else None
