"""`/v1/leases`: grant, renew, revoke, show and list leases."""

import json
from typing import Final

from starlette.requests import Request
from starlette.responses import Response

from raftudp.client.inspection.json_fields import lease_fields, lease_text, text_or_base64
from raftudp.gateways.http.caller import Caller
from raftudp.gateways.http.idempotency import REPLAYED
from raftudp.gateways.http.request_input import Query, lease_in, query_without_body
from raftudp.gateways.http.routes.once import once
from raftudp.gateways.http.routes.pages import continued
from raftudp.gateways.http.routing import route
from raftudp.gateways.shared.audit_words import Outcome
from raftudp.gateways.shared.responses import HttpError, json_response
from raftudp.limits import HTTP_SMALL_BYTES, INTEGER_MAXIMUM, LEASE_TTL_MS_MAXIMUM


async def _list(request: Request, caller: Caller) -> Response:
    query = Query(request, "after", "since")
    found, more = await caller.list_leases(query.lease("after"))
    await caller.require_same_leases(query.integer("since", INTEGER_MAXIMUM))

    leases = list(map(lease_text, found.leases))
    next_query = {"after": leases[-1], "since": found.revision} if more else None
    return json_response({"leases": leases, **continued(next_query)})


async def _show(request: Request, caller: Caller) -> Response:
    lease = lease_in(request.path_params["lease"])
    query = Query(request, "keys", "after", "since")

    if not query.flag("keys"):
        for name in ("after", "since"):
            if query.get(name) is not None:
                text = f"{name} is for the keys of the lease: add &keys, or leave it out"
                raise HttpError(400, text)
        info, _ = await caller.lease(lease, None)
        return json_response(lease_fields(info))

    info, more = await caller.lease(lease, query.get("after") or b"")
    await caller.require_same_leases(query.integer("since", INTEGER_MAXIMUM))

    next_query = None
    if more:
        next_query = {"keys": "true", "after": info.keys[-1], "since": info.revision}

    keys = list(map(text_or_base64, info.keys))
    return json_response({**lease_fields(info), "keys": keys, **continued(next_query)})


async def _grant(request: Request, caller: Caller) -> Response:
    query = await query_without_body(request, "ttl")
    ttl_s = query.seconds("ttl", 1, LEASE_TTL_MS_MAXIMUM // 1_000)
    if ttl_s is None or ttl_s % 1:
        raise HttpError(400, "a lease needs a time to live in whole seconds: write ?ttl=SECONDS")

    info = await caller.grant_lease(int(ttl_s))
    return json_response({"outcome": Outcome.DONE, **lease_fields(info)})


async def _grant_again(_request: Request, caller: Caller, earlier: Response) -> Response:
    """Answer a repeated grant request by renewing the lease of the `earlier` response."""
    # The lease of an earlier attempt may have ended. Renew it, so that `left_s` is true.
    earlier_fields = json.loads(bytes(earlier.body))
    info = await caller.renew_lease(lease_in(earlier_fields["lease"]))
    return json_response({"outcome": Outcome.DONE, **lease_fields(info)}, headers=REPLAYED)


async def _renew(request: Request, caller: Caller) -> Response:
    await query_without_body(request)
    info = await caller.renew_lease(lease_in(request.path_params["lease"]))
    return json_response({"outcome": Outcome.DONE, **lease_fields(info)})


async def _revoke(request: Request, caller: Caller) -> Response:
    await query_without_body(request)
    revision = await caller.revoke_lease(lease_in(request.path_params["lease"]))
    return json_response({"outcome": Outcome.DONE, "revision": revision})


ROUTES: Final = [
    route("/v1/leases", GET=_list, POST=once(_grant, HTTP_SMALL_BYTES, _grant_again)),
    route(
        "/v1/leases/{lease}",
        GET=_show,
        PUT=_renew,  # always executed: its caller counts the time to live from this attempt
        DELETE=once(_revoke, HTTP_SMALL_BYTES),
    ),
]
