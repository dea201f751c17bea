"""`/v1/locks`: list, take, renew and release locks."""

import json
from typing import Final

from starlette.requests import Request
from starlette.responses import Response

from raftudp.client.calls import LOCK_TTL_S
from raftudp.client.inspection.json_fields import lock_fields
from raftudp.client.locks.lock_progress import LOCK_PREFIX, Holder, holder_of
from raftudp.common.clock import boot_us
from raftudp.gateways.http.caller import Caller, LockClaim, lock_outcome_unknown
from raftudp.gateways.http.idempotency import REPLAYED
from raftudp.gateways.http.request_input import (
    Query,
    path_after,
    query_without_body,
    while_connected,
)
from raftudp.gateways.http.routes.once import once
from raftudp.gateways.http.routes.pages import page_fields, page_wanted
from raftudp.gateways.http.routing import route
from raftudp.gateways.shared.audit_words import Outcome
from raftudp.gateways.shared.responses import HttpError, json_response
from raftudp.limits import HTTP_LOCK_WAIT_S_MAXIMUM, HTTP_SMALL_BYTES, INTEGER_MAXIMUM

_PATH: Final = b"/v1/locks/"


async def _list(request: Request, caller: Caller) -> Response:
    wanted = page_wanted(request)
    page = await caller.list_locks(wanted)

    locks = []
    for item in page.items:
        if holder := holder_of(item):
            name = item.key.removeprefix(LOCK_PREFIX)
            locks.append(lock_fields(name, holder))
    return json_response({"locks": locks, **page_fields(wanted, page, LOCK_PREFIX)})


async def _take(request: Request, caller: Caller) -> Response:
    name = path_after(request, _PATH)
    query = await query_without_body(request, "ttl", "wait", "owner")
    owner = query.text("owner") or f"{caller.identity.name}@{caller.address}"
    wait_s = query.seconds("wait", 0, HTTP_LOCK_WAIT_S_MAXIMUM) or 0

    taking = caller.take_lock(name, owner, query.ttl_s() or LOCK_TTL_S, wait_s)
    try:
        token, left_s = await while_connected(request, taking, caller.wait_for_end())
    except HttpError as error:
        # `wait_for_end` has interrupted the attempt.
        if caller.may_have_changed and not error.is_unknown:
            raise lock_outcome_unknown(name) from error
        raise

    fields = lock_fields(name, Holder(owner, token))
    return json_response({"outcome": Outcome.DONE, **fields, "left_s": round(left_s, 3)})


async def _take_again(request: Request, caller: Caller, earlier: Response) -> Response:
    """Answer a repeated lock request by renewing the lock of the `earlier` response."""
    # The lock of an earlier attempt may have ended. Renew it, so that `left_s` is true.
    fields = json.loads(bytes(earlier.body))
    began_us = boot_us()
    ttl_s = Query(request, "ttl", "wait", "owner").ttl_s() or LOCK_TTL_S
    lock = LockClaim(path_after(request, _PATH), fields["token"])
    await caller.renew_lock(lock, ttl_s)

    elapsed_s = (boot_us() - began_us) / 1_000_000
    left_s = max(ttl_s - elapsed_s, 0)
    return json_response({**fields, "left_s": round(left_s, 3)}, headers=REPLAYED)


async def _renew(request: Request, caller: Caller) -> Response:
    query = await query_without_body(request, "token", "ttl")
    lock = _claim(request, query)
    ttl_s = query.ttl_s()
    if ttl_s is None:  # a default could end the lock earlier than its holder expects
        raise HttpError(400, "the new time to live is missing: add &ttl=SECONDS")
    await caller.renew_lock(lock, ttl_s)
    return json_response({"outcome": Outcome.DONE})


async def _release(request: Request, caller: Caller) -> Response:
    query = await query_without_body(request, "token")
    await caller.release_lock(_claim(request, query))
    return json_response({"outcome": Outcome.DONE})


def _claim(request: Request, query: Query) -> LockClaim:
    token = query.integer("token", INTEGER_MAXIMUM)
    if token is None:
        raise HttpError(400, "the fencing token is missing: add ?token=NUMBER, as POST returned it")
    return LockClaim(path_after(request, _PATH), token)


ROUTES: Final = [
    route("/v1/locks", GET=_list),
    route(
        "/v1/locks/{name:rest}",
        POST=once(_take, HTTP_SMALL_BYTES, _take_again),
        PUT=_renew,  # always executed: its caller counts the time to live from this attempt
        DELETE=once(_release, HTTP_SMALL_BYTES),
    ),
]
