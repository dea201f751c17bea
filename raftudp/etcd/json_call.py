"""A call in the form of etcd's JSON gateway. A stream is one JSON object after the other."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Coroutine
from http import HTTPStatus
from typing import Any, Final

from google.protobuf.json_format import MessageToDict, ParseDict, ParseError
from starlette.requests import ClientDisconnect, Request
from starlette.responses import Response
from starlette.types import Send

from raftudp.etcd import failures
from raftudp.etcd.failures import Code, EtcdError
from raftudp.etcd.messages import Proto
from raftudp.etcd.streams import until_first_ends
from raftudp.gateway.connections import CONNECTION
from raftudp.gateway.request_input import read_body
from raftudp.gateway.responses import json_response
from raftudp.limits import HTTP_HEAD_BYTES_MAXIMUM, HTTP_JSON_BYTES_MAXIMUM, HTTP_SMALL_BYTES

_DECODER: Final = json.JSONDecoder()
_HEADERS: Final = [(b"content-type", b"application/json")]


class JsonCall:
    """One HTTP request. Its methods raise EtcdError, HttpError or ClientDisconnect."""

    def __init__(self, request: Request, send: Send, kind: Proto, *, is_stream: bool) -> None:
        self.token_name = ""
        self.has_sent = False
        self._request = request
        self._send = send
        self._kind = kind
        self._is_stream = is_stream
        self._unparsed = ""
        self._has_all = False

    async def run(self, work: Coroutine[Any, Any, None]) -> None:
        """Do the work. A stream ends when its caller has gone."""
        if self._is_stream:
            await until_first_ends(work, self._wait_for_disconnect())
        else:
            await work

    async def _wait_for_disconnect(self) -> None:
        await asyncio.shield(self._request.scope[CONNECTION].closed)
        raise ClientDisconnect

    async def receive(self) -> list[Proto]:
        """Wait for requests. The list is empty when the caller has sent its last one."""
        try:
            if self._is_stream:
                return [*map(self._message, await self._next_objects())]
            maximum = HTTP_JSON_BYTES_MAXIMUM if self.token_name else HTTP_HEAD_BYTES_MAXIMUM
            body = await read_body(self._request, maximum)
            return [self._message(json.loads(body.strip() or b"{}"))]
        except (ValueError, TypeError, OverflowError, RecursionError, ParseError) as error:
            text = f"raftudp: the body is not valid for this call: {str(error)[:200]}"
            raise EtcdError(Code.INVALID_ARGUMENT, text) from None

    async def _next_objects(self) -> list[object]:
        found: list[object] = []
        while not (found or self._has_all):
            part = await self._request.receive()
            if part["type"] == "http.disconnect":
                raise ClientDisconnect
            self._has_all = not part["more_body"]
            self._unparsed += part["body"].decode("latin-1")  # these requests have no text
            while text := self._unparsed.lstrip():
                try:
                    fields, end = _DECODER.raw_decode(text)
                except ValueError:
                    if self._has_all:
                        raise
                    break  # the rest of it may follow
                found.append(fields)
                self._unparsed = text[end:]
            if len(self._unparsed) > HTTP_SMALL_BYTES:
                raise EtcdError(*failures.TOO_LARGE)
        return found

    def _message(self, fields: object) -> Proto:
        if not isinstance(fields, dict):
            raise TypeError("it must be a JSON object")
        return ParseDict(fields, self._kind(), ignore_unknown_fields=True)

    async def send(self, response: Proto) -> None:
        """Send a response. In a stream, this waits while the caller does not read."""
        fields = MessageToDict(response, preserving_proto_field_name=True)
        if self._is_stream:
            await self._send_part({"result": fields})
        else:
            self.has_sent = True
            await json_response(fields)(self._request.scope, self._request.receive, self._send)

    async def finish(self, error: EtcdError | None) -> None:
        """End a stream."""
        if error is not None:
            status = HTTPStatus(error.http_status)
            fields = {"grpc_code": error.code, "http_code": status, "message": str(error)}
            await self._send_part({"error": {**fields, "http_status": status.phrase}})
        if self._is_stream:
            await self._send_part(None)

    async def _send_part(self, fields: object) -> None:
        """Each object is one chunk, because some clients parse each chunk by itself."""
        if not self.has_sent:
            self.has_sent = True
            await self._send({"type": "http.response.start", "status": 200, "headers": _HEADERS})
        body = b"" if fields is None else f"{json.dumps(fields)}\n".encode()
        await self._send({"type": "http.response.body", "body": body, "more_body": bool(body)})


def error_response(error: EtcdError) -> Response:
    """The answer to a call that has failed before its first response."""
    fields = {"error": str(error), "code": error.code, "message": str(error)}
    return json_response(fields, error.http_status)
