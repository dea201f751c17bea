"""`/v1/call` and `/v1/ask`: the user's own state machine."""

from typing import Final

from starlette.requests import Request
from starlette.responses import Response

from raftudp.gateways.http.caller import Caller
from raftudp.gateways.http.request_input import Query, refuse_parameters
from raftudp.gateways.http.responses import value_response
from raftudp.gateways.http.routes.once import once
from raftudp.gateways.http.routing import route
from raftudp.gateways.shared.requests import read_body
from raftudp.limits import CALL_BYTES_MAXIMUM


async def _call(request: Request, caller: Caller) -> Response:
    refuse_parameters(request)
    return value_response(await caller.call(await read_body(request, CALL_BYTES_MAXIMUM)))


async def _ask(request: Request, caller: Caller) -> Response:
    stale = Query(request, "stale").flag("stale")
    query = await read_body(request, CALL_BYTES_MAXIMUM)
    return value_response(await caller.ask(query, stale=stale))


ROUTES: Final = [
    route("/v1/call", POST=once(_call, CALL_BYTES_MAXIMUM)),
    route("/v1/ask", POST=_ask),
]
