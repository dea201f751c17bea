"""The dashboard's own routes. For keys, locks and signing in, the dashboard uses the gateway's
ordinary `/v1` API.
"""

import asyncio
from functools import partial
from typing import Final

from starlette.requests import Request
from starlette.responses import HTMLResponse, Response
from starlette.routing import Route

from raftudp.diagnosis.environment import places_of
from raftudp.errors import ConfigurationError, RaftudpError
from raftudp.gateways.http.caller import Caller
from raftudp.gateways.http.dashboard.monitor import Monitor
from raftudp.gateways.http.request_input import Query, json_body, require_known
from raftudp.gateways.http.routing import WithoutToken, route
from raftudp.gateways.http.shared_state import HttpState
from raftudp.gateways.http.versioned_keys import remaining_ttl_s
from raftudp.gateways.shared.access.rights import Right
from raftudp.gateways.shared.audit_words import Outcome
from raftudp.gateways.shared.responses import HttpError, json_response
from raftudp.limits import KIB
from raftudp.operations.local.controls import Controls
from raftudp.timeline.bundle import Bundle, bundle

FILES: Final = (
    *("page.css", "requests.js", "dialogs.js", "controls.js", "summary.js", "lanes.js"),
    *("lessons.js", "key_bytes.js", "key_editor.js", "watch.js", "keys.js", "locks.js", "page.js"),
)
POLICY: Final = (
    "connect-src 'self'; img-src data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
)


def page_routes(shared: HttpState, controls: Controls | None) -> list[Route]:
    """Start monitoring the cluster in the background, and return the routes of the live page."""
    places = places_of(shared.gateway.settings.marker, shared.gateway.settings.key_file)
    monitor = Monitor(shared.gateway.client, places, controls)
    shared.gateway.keep_running(monitor.run)

    page = bundle(__package__, FILES)
    routes = [
        route("/", GET=WithoutToken(partial(_page, page))),
        route("/page/cluster", GET=partial(_cluster, monitor)),
        route("/page/time-to-live", GET=partial(_time_to_live, shared)),
    ]
    if controls is not None:
        routes.append(route("/page/actions", POST=partial(_act, controls)))
    return routes


async def _page(page: Bundle, _request: Request) -> Response:
    """Serve the live page's static HTML, which contains no data of the cluster."""
    return HTMLResponse(page.html, headers={"Content-Security-Policy": f"{page.policy}; {POLICY}"})


async def _cluster(monitor: Monitor, _request: Request, caller: Caller) -> Response:
    caller.require(Right.STATUS)
    view = await monitor.view()
    if Right.WHY not in caller.identity.rights.others:
        view = {**view, "why": None}
    return json_response(view)


async def _time_to_live(shared: HttpState, request: Request, caller: Caller) -> Response:
    """Answer with the `ttl_s` that a new write of the key must use to keep its current expiry time.
    The value is null if the key is absent or does not expire.
    """
    key = Query(request, "key").get("key")
    if not key:
        raise HttpError(400, "name one key: /page/time-to-live?key=KEY")
    is_present = await caller.get(key) is not None  # this checks the right to read it
    ttl_s = await remaining_ttl_s(shared.gateway.client, key) if is_present else None
    return json_response({"ttl_s": ttl_s})


async def _act(controls: Controls, request: Request, caller: Caller) -> Response:
    caller.require(Right.ADMINISTER)
    body = await json_body(request, KIB)
    require_known(body, ("action", "servers"), "field")
    match body:
        case {"action": str(action), "servers": list(given)}:
            names = sorted({str(name) for name in given})
        case _:
            raise HttpError(400, 'write {"action": "kill", "servers": ["ss-0"]}, for example')

    try:
        controls.check(action, names)
    except ConfigurationError as error:
        raise HttpError(400, str(error)) from error

    await caller.wait_for_log()
    try:
        await asyncio.to_thread(controls.run, action, names)
    except (RaftudpError, OSError) as error:
        # The action may be done for some servers.
        caller.audit(action, Outcome.UNKNOWN, servers=names)
        raise HttpError(409, str(error), outcome=Outcome.UNKNOWN) from error
    caller.audit(action, servers=names)
    return json_response({"outcome": Outcome.DONE})
