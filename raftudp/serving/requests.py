"""Reads the headers, the address and the body of a request."""

from __future__ import annotations

import asyncio
from typing import Final

from starlette.requests import ClientDisconnect, Request
from starlette.types import Message

from raftudp.limits import HTTP_SMALL_BYTES, HTTP_TRANSFER_TIMEOUT_S
from raftudp.serving.api_server import ApiServer
from raftudp.serving.proxies import caller_address
from raftudp.serving.responses import HttpError

HAS_WHOLE_BODY: Final = "raftudp.has_whole_body"
"""A connection may set this key in a scope when the body has arrived. That saves a timer."""


def server_of(request: Request) -> ApiServer:
    """The server that got this request."""
    server: ApiServer = request.scope["state"]["server"]
    return server


def address_of(request: Request) -> str:
    """The IP address from which the request came."""
    return caller_address(request, server_of(request).settings.trusted_proxies)


def header(request: Request, name: bytes) -> str | None:
    """The last header with this name in lower case. It is faster than `request.headers`."""
    value: bytes | None = request.scope["state"]["headers"].get(name)
    return None if value is None else value.decode("latin-1")


async def read_body(request: Request, bytes_maximum: int) -> bytes:
    """The whole body. One that is announced as too large is refused before it is read."""
    # The parser limits the number, but not its leading zeros. `int` refuses very many digits.
    if int((header(request, b"content-length") or "").lstrip("0") or 0) > bytes_maximum:
        raise _too_large(bytes_maximum)
    state = request.scope["state"]
    if "body" not in state:
        state["body"] = await _receive_body(request, bytes_maximum)
    body: bytes = state["body"]
    return body


async def _receive_body(request: Request, bytes_maximum: int) -> bytes:
    """A large body counts for the quota as it arrives. `Application` gives that back."""
    state, body, more = request.scope["state"], bytearray(), True
    clock = asyncio.get_running_loop().time
    began_s = clock()
    while more:
        if HAS_WHOLE_BODY in request.scope:
            message = await request.receive()
        else:
            # Only a known caller may hold its connection for as long as it goes on sending.
            since_s = clock() if state["token_name"] else began_s
            message = await _receive_until(request, since_s + HTTP_TRANSFER_TIMEOUT_S)
        if message["type"] == "http.disconnect":
            raise ClientDisconnect
        body += message["body"]
        more = message["more_body"]
        if len(body) > bytes_maximum:
            raise _too_large(bytes_maximum)
        if len(body) > HTTP_SMALL_BYTES:
            server_of(request).body_quota.take(len(body) - state["body_bytes"], state["token_name"])
            state["body_bytes"] = len(body)
    return bytes(body)


async def _receive_until(request: Request, end_s: float) -> Message:
    try:
        async with asyncio.timeout_at(end_s):
            return await request.receive()
    except TimeoutError:
        text = f"the rest of the body did not arrive within {HTTP_TRANSFER_TIMEOUT_S} s"
        raise HttpError(408, f"{text}: send the request again") from None


def _too_large(bytes_maximum: int) -> HttpError:
    return HttpError(413, f"the body has more than {bytes_maximum:,} bytes: send less")
