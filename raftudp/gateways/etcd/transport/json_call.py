"""A call in the form of etcd's JSON API. A stream is one JSON object after the other."""

import asyncio
import re
from collections.abc import Awaitable, Callable, Coroutine, Iterator
from functools import partial
from http import HTTPStatus
from typing import Any, Final

from google.protobuf.message import Message
from starlette.requests import ClientDisconnect, Request
from starlette.responses import Response
from starlette.types import Send

from raftudp.gateways.etcd.context.connection_writes import StreamArrivals
from raftudp.gateways.etcd.protocol import failures
from raftudp.gateways.etcd.protocol.failures import Code, EtcdError
from raftudp.gateways.etcd.protocol.json_messages import (
    DECODER,
    compact_json,
    fields_of,
    message_from,
)
from raftudp.gateways.etcd.protocol.messages import Proto, pb
from raftudp.gateways.etcd.protocol.streams import Arrival, Encoded, JsonParts
from raftudp.gateways.etcd.transport.deadlines import INVALID_TIMEOUT, TOO_LATE, seconds_of
from raftudp.gateways.shared.connections import CONNECTION
from raftudp.gateways.shared.racing import until_first_ends
from raftudp.gateways.shared.requests import read_body, release_body
from raftudp.gateways.shared.responses import JSON, BytesResponse, json_response
from raftudp.gateways.shared.turns import MESSAGE_WORK, Share, pieces, work_of
from raftudp.limits import (
    ETCD_HEAD_BYTES_MAXIMUM,
    HTTP_JSON_BYTES_MAXIMUM,
    HTTP_SMALL_BYTES,
    KIB,
    TRANSACTION_KEYS_MAXIMUM,
)

OBJECTS_MAXIMUM: Final = 3 * TRANSACTION_KEYS_MAXIMUM
"""Maximum number of JSON objects in the body of a unary request, counted as opening braces. Each
operation of a transaction takes two objects, and each comparison one.
"""
STREAM_OBJECTS_MAXIMUM: Final = 128
"""Maximum number of a stream's requests that are parsed before other callers can run."""
WHOLE_BYTES_MAXIMUM: Final = 4 * KIB
"""Size up to which a response is encoded in one step. A larger one is encoded field by field."""
_SPACE: Final = " \t\r\n"
_NO_SPACE: Final = re.compile(f"[^{_SPACE}]")
_HEADERS: Final = [(b"content-type", JSON)]


class JsonCall:
    """One call of etcd's JSON API, carried by an HTTP request. Its methods raise EtcdError,
    HttpError or ClientDisconnect.
    """

    def __init__(self, request: Request, send: Send, kind: Proto, *, is_stream: bool) -> None:
        self.has_sent = False
        self._arrivals: StreamArrivals | None = None
        """The arrivals of a stream of watches. A request counts as arrived when it is parsed."""
        self._request_count = 0
        self._request = request
        self._send = send
        self._kind = kind
        connection = request.scope[CONNECTION]
        is_renewal = kind is pb.LeaseKeepAliveRequest
        self._share: Share = connection.urgent_share if is_renewal else connection.share
        self._is_stream = is_stream
        self._unparsed = ""
        self._has_all = False

    @property
    def token_name(self) -> str | None:
        """The name of the caller's token."""
        # The name is kept in the request's state, where the log and the body's memory need it.
        name: str | None = self._request.scope["state"]["token_name"]
        return name

    def note_caller(self, token_name: str) -> None:
        """Record that the caller has passed the token check, so that it may send large requests."""
        self._request.scope["state"]["token_name"] = token_name

    def note_arrivals(self, arrivals: StreamArrivals) -> None:
        """Tell `arrivals` of each request when it is parsed. Call this before `receive`."""
        self._arrivals = arrivals

    async def run(self, work: Coroutine[Any, Any, None], *, is_lasting: bool) -> None:
        """Run the coroutine `work` until the call's deadline at the latest. A long-lived call also
        ends when its caller disconnects.
        """
        timeout = self._request.scope["state"]["headers"].get(b"grpc-timeout")
        timeout_s = None
        if timeout is not None:
            timeout_s = seconds_of(timeout)
            if timeout_s is None:
                work.close()
                raise EtcdError(Code.INVALID_ARGUMENT, INVALID_TIMEOUT)
            if timeout_s == 0:
                work.close()
                raise EtcdError(*TOO_LATE)

        if is_lasting:
            work = self._run_lasting(work)
        if timeout_s is None:
            await work
            return

        try:
            async with asyncio.timeout(timeout_s):
                await work
        except TimeoutError:
            if self.has_sent and not self._is_stream:  # an error can't follow half an answer
                raise ClientDisconnect from None
            raise EtcdError(*TOO_LATE) from None

    async def _run_lasting(self, work: Coroutine[Any, Any, None]) -> None:
        await until_first_ends(work, self._wait_for_disconnect())

    async def _wait_for_disconnect(self) -> None:
        await asyncio.shield(self._request.scope[CONNECTION].closed)
        raise ClientDisconnect

    def receive_now(self) -> None:
        """Return None: a JSON body needs `receive`, which can wait for the fair scheduler."""

    def send_now(self, response: Proto) -> Callable[[], Awaitable[None]]:
        # Encoding a response may have to wait for the fair scheduler too.
        return partial(self.send, response)

    def end(self, error: Exception | None) -> None:
        """Do nothing. For a JSON call, the task of the HTTP request raises any error, and the ASGI
        application sends the error response.
        """

    async def receive(self) -> list[Proto]:
        """Wait for requests. The list is empty when the caller has sent its last one."""
        try:
            if self._is_stream:
                requests = await self._next_requests()
                if self._arrivals is not None:
                    for _ in requests:
                        self._request_count += 1
                        self._arrivals.note_received(self._request_count)
                        self._arrivals.note_read(self._request_count)
                await self._share.take(2 * MESSAGE_WORK * len(requests))
                return requests

            maximum = HTTP_JSON_BYTES_MAXIMUM if self.token_name else ETCD_HEAD_BYTES_MAXIMUM
            body = await read_body(self._request, maximum)
            if (count := body.count(b"{")) > OBJECTS_MAXIMUM:
                raise EtcdError(*failures.TOO_LARGE)

            await self._share.take(MESSAGE_WORK * work_of(len(body), count))
            decoded = DECODER.decode(body.decode().strip(_SPACE) or "{}")
            return [message_from(decoded, self._kind)]
        except (ValueError, RecursionError) as error:
            reason = f"raftudp: the body is not valid for this call: {str(error)[:200]}"
            raise EtcdError(Code.INVALID_ARGUMENT, reason) from None

    def take_arrival(self) -> Arrival:
        """Return the arrival of the next request from `receive`."""
        assert self._arrivals is not None, "only a stream of watches asks"
        return self._arrivals.take()

    def release_requests(self) -> None:
        """Free the body. Its flow-control window was given back when it was read."""
        release_body(self._request)

    async def _next_requests(self) -> list[Proto]:
        while True:
            found = self._parse_requests()
            if found or self._has_all:
                return found
            if len(self._unparsed) > HTTP_SMALL_BYTES:
                raise EtcdError(*failures.TOO_LARGE)

            part = await self._request.receive()
            if part["type"] == "http.disconnect":
                raise ClientDisconnect
            self._has_all = not part["more_body"]
            self._unparsed += part["body"].decode("latin-1")  # these requests have no text

    def _parse_requests(self) -> list[Proto]:
        """Parse up to `STREAM_OBJECTS_MAXIMUM` complete requests from the received text. Raises
        ValueError for an invalid request. If valid requests precede it, they are returned first,
        and the next call raises the error.
        """
        found: list[Proto] = []
        text = self._unparsed
        at = 0

        while len(found) < STREAM_OBJECTS_MAXIMUM:
            start = _NO_SPACE.search(text, at)
            if start is None:
                break

            is_whole = self._has_all or start[0] != "{"
            try:
                decoded, end = DECODER.raw_decode(text, start.start())
                is_whole = True
                found.append(message_from(decoded, self._kind))
            except ValueError:
                if is_whole and not found:
                    raise
                break  # the rest of the request may follow
            at = end

        self._unparsed = text[at:].lstrip(_SPACE)
        return found

    async def send(self, *responses: Proto) -> None:
        """Send responses. In a stream, this waits while the caller does not read."""
        for response in responses:
            if type(response) is JsonParts:
                if self._is_stream:
                    await self._send_result(response.parts)
                else:
                    await self._send_whole(response.parts)
                continue

            message = response
            if type(response) is Encoded:
                message = response.kind.FromString(b"".join(response.parts))
                response.parts.clear()

            text = await json_of(message, self._share)
            if self._is_stream:
                await self._send_part(f'{{"result":{text}}}')
            else:
                self.has_sent = True
                answer = BytesResponse(f"{text}\n".encode(), JSON)
                await answer(self._request.scope, self._request.receive, self._send)

    async def _send_result(self, parts: list[bytes]) -> None:
        """Send one response of a stream."""
        size_bytes = sum(map(len, parts))
        await self._share.take(work_of(size_bytes))
        await self._send_chunk(b"".join([b'{"result":', *parts, b"}\n"]))

    async def _send_whole(self, parts: list[bytes]) -> None:
        """Send the only response in small pieces, so that the socket's buffer stays small."""
        left = sum(map(len, parts)) + 1
        headers = [(b"content-length", b"%d" % left), *_HEADERS]
        self.has_sent = True
        await self._send({"type": "http.response.start", "status": 200, "headers": headers})

        parts.append(b"\n")
        for body in _pieces_of(parts, HTTP_SMALL_BYTES // 2):
            left -= len(body)
            await self._send({"type": "http.response.body", "body": body, "more_body": left > 0})
            if left:
                await self._share.take(work_of(len(body)))

    async def finish(self, error: EtcdError | None) -> None:
        """Send `error`, if any, as a last JSON object. For a streaming call, also end the response
        body.
        """
        if error is not None:
            status = HTTPStatus(error.http_status)
            fields = {"grpc_code": error.code, "http_code": status, "message": str(error)}
            await self._send_part(compact_json({"error": {**fields, "http_status": status.phrase}}))
        if self._is_stream:
            await self._send_chunk(b"")

    async def _send_part(self, text: str) -> None:
        await self._send_chunk(f"{text}\n".encode())

    async def _send_chunk(self, body: bytes) -> None:
        """Send `body` as one chunk of the response, after the headers if it is the first. An empty
        `body` ends the response.
        """
        # Each object is one chunk, because some clients parse each chunk by itself.
        if not self.has_sent:
            self.has_sent = True
            await self._send({"type": "http.response.start", "status": 200, "headers": _HEADERS})
        await self._send({"type": "http.response.body", "body": body, "more_body": bool(body)})


def _pieces_of(parts: list[bytes], size_bytes: int) -> Iterator[bytes]:
    """Yield the bytes of `parts` in pieces of `size_bytes`; the last piece may be shorter. The list
    is emptied along the way, to free memory.
    """
    parts.reverse()
    rest = b""
    while parts:
        data = rest + parts.pop()
        end = len(data)
        if parts:
            end -= end % size_bytes

        for at in range(0, end, size_bytes):
            yield data[at : at + size_bytes]
        rest = data[end:]


async def json_of(message: Proto, share: Share) -> str:
    """Encode a message as JSON, as protobuf's own encoder does. A large message is encoded in
    steps, between which other callers can run.
    """
    size_bytes = message.ByteSize()
    if size_bytes <= WHOLE_BYTES_MAXIMUM:
        await share.take(MESSAGE_WORK + size_bytes // MESSAGE_WORK)
        return compact_json(fields_of(message))

    texts = []
    for field, value in message.ListFields():
        if isinstance(value, Message):
            text = await json_of(value, share)
        elif field.message_type is not None:
            text = f"[{','.join([await json_of(each, share) for each in value])}]"
        elif isinstance(value, bytes | str | int):
            value_bytes = len(value) if isinstance(value, bytes) else 0
            await share.take(MESSAGE_WORK * work_of(value_bytes))
            text = compact_json(_json_value(message, field.name, value))
        else:
            elements = []
            for piece, work in pieces(value, lambda _: 2):
                await share.take(work)
                elements += _json_value(message, field.name, piece)
            text = compact_json(elements)
        texts.append(f'"{field.name}":{text}')
    return f"{{{','.join(texts)}}}"


def _json_value(message: Proto, name: str, value: object) -> Any:
    """Convert `value` for JSON, as if it were the field `name` of `message`."""
    with_only_this_field = type(message)(**{name: value})
    return fields_of(with_only_this_field)[name]


def error_response(error: EtcdError) -> Response:
    """The answer to a call that has failed before its first response."""
    fields = {"error": str(error), "code": error.code, "message": str(error)}
    return json_response(fields, error.http_status, encode=compact_json)
