"""The ASGI application for HTTP/1.1 requests: origin checks, routing, default headers, error
responses and metrics.
"""

import json
import time
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import Any, Final

from starlette.exceptions import HTTPException
from starlette.requests import ClientDisconnect, Request
from starlette.responses import Response
from starlette.routing import Route
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from raftudp.gateways.shared.audit_words import Outcome
from raftudp.gateways.shared.foreign_pages import read_own_names, refuse_foreign_pages
from raftudp.gateways.shared.gateway import Gateway
from raftudp.gateways.shared.probes import Gauges, Probes
from raftudp.gateways.shared.responses import BytesResponse, HttpError, JsonEncoder
from raftudp.gateways.shared.routes import Endpoint, RouteTable

DEFAULT_HEADERS: Final = {
    b"x-content-type-options": b"nosniff",
    b"content-security-policy": b"default-src 'none'; frame-ancestors 'none'",
    b"cross-origin-resource-policy": b"same-origin",
    b"cache-control": b"no-store",
}
"""Headers that every HTTP/1.1 answer of `Application` gets, unless the answer sets them itself."""
_DEFAULT_PAIRS: Final = tuple(DEFAULT_HEADERS.items())
_METHODS: Final = ("GET", "HEAD", "PUT", "PATCH", "POST", "DELETE")
type SendWhole = Callable[[int, list[tuple[bytes, bytes]], bytes], None]
"""A function that sends the status, headers and body of an answer in one call. The headers must
state the length of the body.
"""


class Application:
    """Checks where a request comes from, runs its route, and turns errors into answers."""

    def __init__(
        self,
        gateway: Gateway,
        routes: Iterable[Route],
        gauges: Gauges,
        encode_json: JsonEncoder = json.dumps,
    ) -> None:
        self.gateway = gateway
        self.encode_json = encode_json
        self._own_names = read_own_names()
        self._health = Probes(gateway, gauges)
        self._routes = RouteTable([*routes, *self._health.routes()])

    async def __call__(
        self, scope: Scope, receive: Receive, send: Send, send_whole: SendWhole | None = None
    ) -> None:
        """Answer one request. If `send_whole` is given, it sends a `BytesResponse` directly, which
        avoids the cost of ASGI's messages.
        """
        scope["app"] = self
        state: dict[str, Any] = {
            "gateway": self.gateway,
            "headers": dict(scope["headers"]),
            "route": "other",
            "token_name": None,
            "body_memory": None,
        }
        scope["state"] = state
        request = Request(scope, receive)
        began_s = time.monotonic()

        try:
            refuse_foreign_pages(request, self.gateway.settings.allowed_hosts, self._own_names)
            found = self._routes.find(scope)
            answer: ASGIApp = await found(request) if isinstance(found, Endpoint) else found

            if send_whole is not None and isinstance(answer, BytesResponse):
                status = answer.status_code
                send_whole(status, _with_default_headers(answer.raw_headers), answer.body)
                self.count(state, scope["method"], status, began_s)
            else:
                await answer(scope, receive, partial(self._send, send, scope, began_s))
        except ClientDisconnect:
            return
        except Exception as error:
            response = self.response_to(request, error)
            if "has_started" not in state:
                await response(scope, receive, partial(self._send, send, scope, began_s))
        finally:
            if state["body_memory"] is not None:
                state["body_memory"].release()

    async def _send(self, send: Send, scope: Scope, began_s: float, message: Message) -> None:
        if message["type"] == "http.response.start":
            state = scope["state"]
            state["has_started"] = True
            message["headers"] = _with_default_headers(message["headers"])
            status = state.get("counted_status") or message["status"]
            self.count(state, scope["method"], status, began_s)
        await send(message)

    def is_urgent(self, scope: Scope) -> bool:
        """Whether a request is served ahead of other waiting requests, as health probes are."""
        return scope["path"] in ("/livez", "/readyz")

    def response_to(self, request: Request, error: Exception) -> Response:
        """The answer to a request that has failed."""
        if isinstance(error, HttpError):
            return error.response(self.encode_json)

        if isinstance(error, HTTPException):
            headers = error.headers or {}
            text = "there is no such path: /v1/openapi.json describes all requests"
            if "Allow" in headers:
                text = f"this path does not take {request.method}: use {headers['Allow']}"
            response = HttpError(error.status_code, text).response(self.encode_json)
            response.headers.update(headers)
            return response

        message = "A request failed because of a bug."
        self.gateway.log.error("http_failed", message=message, exc_info=error)
        text = "the request failed because of a bug in raftudp: report it with the gateway's log"
        return HttpError(500, text, outcome=Outcome.UNKNOWN).response(self.encode_json)

    def count(
        self, state: Mapping[str, Any], method: str, status_code: int, began_s: float
    ) -> None:
        """Record an answer in the metrics and the debug log. `state` has the `route` and the
        `token_name` of its request.
        """
        route = state["route"]
        duration_s = time.monotonic() - began_s
        method = method if method in _METHODS else "other"
        self._health.answers.count(route, method, status_code, duration_s)
        if self.gateway.log.has_debug:
            self.gateway.log.debug(
                "http_request",
                message=f"{method} {route}: {status_code}.",
                token_name=state["token_name"],
                duration_ms=round(duration_s * 1_000, 3),
            )

    def log_refusal(self, state: Mapping[str, Any], address: str, error: HttpError) -> None:
        """Log a refused request. `state` has its `route` and its `token_name`."""
        self.gateway.access_log.refusal(state["route"], state["token_name"], address, error)


def _with_default_headers(headers: list[tuple[bytes, bytes]]) -> list[tuple[bytes, bytes]]:
    own = dict(headers)
    if own.keys().isdisjoint(DEFAULT_HEADERS):  # this is the usual case, and faster
        return [*headers, *_DEFAULT_PAIRS]
    return [*headers, *(each for each in _DEFAULT_PAIRS if each[0] not in own)]
