"""Serves HTTP/2 requests that are not gRPC: etcd's JSON API, health probes and metrics."""

import asyncio
from contextlib import suppress
from typing import Any, Final
from urllib.parse import unquote

from starlette.types import Message, Scope

from raftudp.gateways.etcd.transport.http2.compression import encode
from raftudp.gateways.etcd.transport.http2.stream import Stream
from raftudp.gateways.etcd.transport.http2_socket import Http2Socket, StreamCall
from raftudp.gateways.shared.application import Application
from raftudp.gateways.shared.connections import CONNECTION, Connection
from raftudp.gateways.shared.password_checks import AttemptSource
from raftudp.gateways.shared.turns import CALL_WORK
from raftudp.limits import HTTP_DISCARDED_BYTES_MAXIMUM

DISCARD_S: Final = 5.0
"""How long an error response waits for the rest of its request's body."""
_CONTINUE: Final = encode([(b":status", b"100")])


class Http2Request(StreamCall):
    """Serves a plain HTTP request on an HTTP/2 stream, with the same ASGI application as for
    HTTP/1.1. This object takes the place of the `Connection` in the request's scope.
    """

    def __init__(
        self,
        socket: Http2Socket,
        stream: Stream,
        connection: Connection,
        application: Application,
        certificate_name: str | None,
    ) -> None:
        super().__init__(socket, stream)
        self._connection = connection
        self._application = application
        self.certificate_name = certificate_name
        self.share = connection.share
        self.urgent_share = connection.urgent_share
        self.event_share = connection.event_share
        self.closed: asyncio.Future[None] = socket.loop.create_future()
        self._task_to_cancel: asyncio.Task[Any] | None = None
        self._is_body_read = False
        self._may_continue = stream.head.by_name.get(b"expect", b"").lower() == b"100-continue"

    def source(self, address: str) -> AttemptSource:
        # The limits on passwords count all streams of a connection together.
        return self._connection.source(address)._replace(is_connected=self.is_connected)

    def is_connected(self) -> bool:
        """Whether the caller still waits."""
        return not self.closed.done() and self._connection.is_connected()

    def cancel_task_at_end(self) -> None:
        """Cancel the current task if the caller goes, until `spare_task` is called."""
        self._task_to_cancel = asyncio.current_task()

    def spare_task(self) -> None:
        """Undo `cancel_task_at_end`."""
        self._task_to_cancel = None

    def abandon(self) -> None:
        # To the application, this looks like a closed connection.
        if not self.closed.done():
            self.closed.set_result(None)
        self.wake()
        if self._task_to_cancel is not None:
            self._task_to_cancel.cancel()

    async def answer(self) -> None:
        """Pass the request to the ASGI application once the scheduler allows it, unless the caller
        has gone.
        """
        scope = self._scope()
        share = self.urgent_share if self._application.is_urgent(scope) else self.share
        await share.take(CALL_WORK)
        if not self.closed.done():
            if scope["method"] == "GET":  # nobody would read the answer
                self.cancel_task_at_end()
            await self._application(scope, self._receive, self._send)

    def _scope(self) -> Scope:
        head = self._stream.head
        path, _, query = head.by_name[b":path"].partition(b"?")
        headers = list(head.fields)
        if b":authority" in head.by_name and b"host" not in head.by_name:
            headers.append((b"host", head.by_name[b":authority"]))

        return {
            **self._connection.common_scope,
            "http_version": "2",
            "method": head.by_name[b":method"].decode("latin-1"),
            "path": unquote(path.decode("ascii")),
            "raw_path": path,
            "query_string": query,
            "headers": headers,
            CONNECTION: self,
        }

    async def _receive(self) -> Message:
        """The next part of the body. After the last one, wait until the caller has gone."""
        stream = self._stream
        while not stream.is_closed:
            if stream.received or (stream.has_all and not self._is_body_read):
                part = bytes(stream.received)
                self._is_body_read = stream.has_all
                stream.received.clear()
                self._acknowledge()
                return {"type": "http.request", "body": part, "more_body": not stream.has_all}

            if self._may_continue and not stream.has_all:
                self._may_continue = False
                self._http2.send_headers(stream, _CONTINUE)
            await self._wait_for_bytes()
        return {"type": "http.disconnect"}

    async def _discard_body(self) -> None:
        """Read and drop the rest of the request's body, for at most `DISCARD_S`. Does nothing if
        the body's length is unknown or too large, or the caller is waiting for `100 Continue`.
        """
        # An answer before the end of its request is followed by a reset, and curl then shows only
        # that. A body without a length may be a stream, which never ends.
        stream = self._stream
        announced_bytes = stream.head.body_bytes or 0
        if self._may_continue or not 0 < announced_bytes <= HTTP_DISCARDED_BYTES_MAXIMUM:
            return

        with suppress(TimeoutError):
            async with asyncio.timeout(DISCARD_S):
                while not (stream.has_all or stream.is_closed):
                    await self._receive()

    async def _send(self, message: Message) -> None:
        """Send a part of the answer. This waits while the caller does not read."""
        stream = self._stream
        if message.get("status", 0) >= 400:
            await self._discard_body()

        self._socket.flush_soon()
        if message["type"] == "http.response.start":
            self._may_continue = False
            fields = [(b":status", b"%d" % message["status"]), *message["headers"]]
            self._http2.send_headers(stream, encode(fields))
            return

        body = message.get("body")
        if body and stream.head.by_name[b":method"] != b"HEAD":
            self._http2.send_data(stream, [body], len(body))
            await self._wait_until_sent()
        if not message.get("more_body"):
            self._http2.end(stream)
            self.wake()
