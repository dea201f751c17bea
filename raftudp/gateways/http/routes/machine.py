"""`/v1/call` and `/v1/ask`: the user's own state machine."""

from __future__ import annotations

from typing import Final

from starlette.requests import Request
from starlette.responses import Response

from raftudp.gateway.caller import Caller
from raftudp.gateway.request_input import Query
from raftudp.gateway.responses import value_response
from raftudp.gateway.routes.once import once
from raftudp.gateway.routing import route
from raftudp.limits import CALL_BYTES_MAXIMUM
from raftudp.serving.requests import read_body


async def _call(request: Request, caller: Caller) -> Response:
    Query(request)
    return value_response(await caller.call(await read_body(request, CALL_BYTES_MAXIMUM)))


async def _ask(request: Request, caller: Caller) -> Response:
    stale = Query(request, "stale").flag("stale")
    query = await read_body(request, CALL_BYTES_MAXIMUM)
    return value_response(await caller.ask(query, stale=stale))


ROUTES: Final = [
    route("/v1/call", POST=once(_call, CALL_BYTES_MAXIMUM)),
    route("/v1/ask", POST=_ask),
]
