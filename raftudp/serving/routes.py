"""Connects a path to a handler for each method."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import TypeAlias

from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route
from starlette.types import Receive, Scope, Send

OpenHandler: TypeAlias = Callable[[Request], Awaitable[Response]]


def open_route(path: str, **handlers: OpenHandler) -> Route:
    """As in `open_route("/livez", GET=live)`. It checks no token."""
    return Route(path, _Endpoint(path.replace(":rest", ""), handlers), methods=[*handlers])


@dataclass(frozen=True, slots=True)
class _Endpoint:
    """The ASGI application of one path."""

    name: str
    """The label in metrics."""
    handlers: dict[str, OpenHandler]

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        scope["state"]["route"] = self.name
        handler = self.handlers["GET" if scope["method"] == "HEAD" else scope["method"]]
        response = await handler(Request(scope, receive))
        await response(scope, receive, send)
