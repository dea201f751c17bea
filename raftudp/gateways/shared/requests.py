"""Reads the headers, the address and the body of a request."""

from typing import Final

from starlette.requests import ClientDisconnect, Request
from starlette.types import Message

from raftudp.gateways.shared.gateway import Gateway
from raftudp.gateways.shared.proxies import caller_address
from raftudp.gateways.shared.quota import Reservation
from raftudp.gateways.shared.responses import HttpError
from raftudp.gateways.shared.stall_timer import StallTimer
from raftudp.limits import HTTP_PROGRESS_BYTES, HTTP_SMALL_BYTES, HTTP_TRANSFER_TIMEOUT_S

BODY: Final = "raftudp.body"
"""The key under which a request's ASGI scope holds its complete body. `read_body` sets it; the
connection may set it earlier if the body is small.
"""


def gateway_of(request: Request) -> Gateway:
    """The gateway that got this request."""
    gateway: Gateway = request.scope["state"]["gateway"]
    return gateway


def address_of(request: Request) -> str:
    """The IP address from which the request came."""
    return caller_address(request, gateway_of(request).settings.trusted_proxies)


def header(request: Request, name: bytes) -> str | None:
    """The value of the last header called `name`, or None. `name` must be in lower case. This is
    faster than `request.headers`.
    """
    value: bytes | None = request.scope["state"]["headers"].get(name)
    return None if value is None else value.decode("latin-1")


async def read_body(request: Request, bytes_maximum: int) -> bytes:
    """Read the whole body of a request. Raises HttpError if it exceeds `bytes_maximum`, without
    reading it if `Content-Length` already shows that.
    """
    body: bytes | None = request.scope.get(BODY)
    if body is None:
        # The parser limits the number, but not its leading zeros. `int` refuses very many digits.
        digits = header(request, b"content-length") or ""
        announced_bytes = int(digits.lstrip("0") or 0)
        if announced_bytes > bytes_maximum:
            raise _too_large(bytes_maximum)
        body = request.scope[BODY] = await _receive_body(request, announced_bytes or bytes_maximum)
    if len(body) > bytes_maximum:
        raise _too_large(bytes_maximum)
    return body


def release_body(request: Request) -> None:
    """Free a body that was read and is no longer needed, before a long wait."""
    request.scope[BODY] = b""
    if (reservation := request.scope["state"]["body_memory"]) is not None:
        reservation.release()


async def _receive_body(request: Request, bytes_maximum: int) -> bytes:
    """Receive a request's body from its connection. Once the body exceeds `HTTP_SMALL_BYTES`, wait
    to reserve memory for all of it. `Application` releases that memory when the request ends.
    """
    state = request.scope["state"]
    body = bytearray()
    more = True
    timer: StallTimer | None = None
    since_bytes = 0

    while more:
        timer = timer or StallTimer(HTTP_TRANSFER_TIMEOUT_S)
        message = await _receive_in_time(request, timer)
        if message["type"] == "http.disconnect":
            raise ClientDisconnect

        body += message["body"]
        more = message["more_body"]
        if len(body) > bytes_maximum:
            raise _too_large(bytes_maximum)

        if len(body) > HTTP_SMALL_BYTES and state["body_memory"] is None:
            needed_bytes = bytes_maximum if more else len(body)
            await _wait_for_memory(request, needed_bytes)
            timer = None
            since_bytes = len(body)

        # A known caller with a small body may be very slow, because it keeps nobody waiting.
        is_harmless = state["token_name"] and state["body_memory"] is None
        progress_bytes = 1 if is_harmless else HTTP_PROGRESS_BYTES
        if more and len(body) - since_bytes >= progress_bytes:
            timer = None
            since_bytes = len(body)

    if (reservation := state["body_memory"]) is not None:
        reservation.resize(min(len(body), reservation.size))
    return bytes(body)


async def _wait_for_memory(request: Request, size_bytes: int) -> None:
    state = request.scope["state"]
    memory = gateway_of(request).body_memory
    part = memory.part_of(request.scope["client"])
    reservation = state["body_memory"] = Reservation(part, state["token_name"])

    try:
        async with StallTimer(HTTP_TRANSFER_TIMEOUT_S):
            await reservation.wait_for(size_bytes)
    except TimeoutError:
        error = HttpError(
            429,
            f"this gateway has reached its limit of {memory.maximum:,} bytes of large bodies, and"
            f" this one has waited for {HTTP_TRANSFER_TIMEOUT_S} s: try again later, or run more"
            " gateways",
        )
        error.note_top_token(memory.by_token())
        raise error from None


async def _receive_in_time(request: Request, timer: StallTimer) -> Message:
    try:
        async with timer:
            return await request.receive()
    except TimeoutError:
        text = f"too little of the body has arrived in the last {HTTP_TRANSFER_TIMEOUT_S} s"
        raise HttpError(408, f"{text}: send the request again") from None


def _too_large(bytes_maximum: int) -> HttpError:
    return HttpError(413, f"the body has more than {bytes_maximum:,} bytes: send less")
