"""Connects a path to a handler for each method."""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass

from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route
from starlette.types import ASGIApp, Scope

type OpenHandler = Callable[[Request], Awaitable[Response]]


def open_route(path: str, **handlers: OpenHandler) -> Route:
    """A route that checks no token, as in `open_route("/livez", GET=live)`."""
    methods = list(handlers)
    if "GET" in handlers:
        handlers["HEAD"] = handlers["GET"]
    return Route(path, Endpoint(path.replace(":rest", ""), handlers), methods=methods)


class RouteTable:
    """Finds the route of a request. It replaces starlette's router, which is slow because it tries
    each route in turn.
    """

    def __init__(self, routes: Sequence[Route]) -> None:
        self._by_path = {each.path: each for each in routes if not each.param_convertors}
        self._with_parameters = [each for each in routes if each.param_convertors]

    def find(self, scope: Scope) -> Endpoint | ASGIApp:
        """Find the route of a request. Parameters are added to the scope as text. Raises
        HTTPException with 404 or 405.
        """
        route = self._by_path.get(scope["path"])
        if route is None:
            for route in self._with_parameters:
                if match := route.path_regex.fullmatch(scope["path"]):
                    scope["path_params"] = match.groupdict()
                    break
            else:
                raise HTTPException(404)

        if route.methods and scope["method"] not in route.methods:
            raise HTTPException(405, headers={"Allow": ", ".join(sorted(route.methods))})
        return route.app


@dataclass(frozen=True, slots=True)
class Endpoint:
    """The handlers of one path."""

    name: str
    """The path pattern, which is the value of `route` in metrics and log lines."""
    handlers: dict[str, OpenHandler]

    def __call__(self, request: Request) -> Awaitable[Response]:
        """Call the handler for the request's method. `Application` awaits and sends its
        response.
        """
        request.scope["state"]["route"] = self.name
        return self.handlers[request.scope["method"]](request)
