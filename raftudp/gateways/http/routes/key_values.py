"""`/v1/keys`: read, list, write, renew and delete keys."""

from collections.abc import Awaitable
from typing import Final

from starlette.requests import Request
from starlette.responses import Response

from raftudp.client.inspection.json_fields import item_fields, lease_text, number_fields
from raftudp.gateways.http.caller import Caller
from raftudp.gateways.http.request_input import Query, path_after, refuse_body
from raftudp.gateways.http.responses import quoted, value_response
from raftudp.gateways.http.routes.conditions import conditions_of, etag_of, etag_template
from raftudp.gateways.http.routes.once import once
from raftudp.gateways.http.routes.pages import page_fields, page_wanted
from raftudp.gateways.http.routing import route
from raftudp.gateways.http.unsupported_headers import refuse_unsupported_headers
from raftudp.gateways.http.versioned_keys import Lifetime, Versioned
from raftudp.gateways.shared.audit_words import Outcome
from raftudp.gateways.shared.requests import header, read_body
from raftudp.gateways.shared.responses import JSON, BytesResponse, HttpError, json_response
from raftudp.limits import HTTP_SMALL_BYTES, VALUE_BYTES_MAXIMUM

_PATH: Final = b"/v1/keys/"
_FOR_EVER: Final = Lifetime()
_WRITTEN: Final = b'{"outcome": "done", "revision": %d}\n'


def _key_and_query(request: Request, *known: str) -> tuple[bytes, Query | None]:
    query = Query(request, "key", *known) if request.scope["query_string"] else None
    in_path = path_after(request, _PATH)
    in_query = query.get("key") if query else None
    if bool(in_path) == (in_query is not None):
        raise HttpError(400, "name one key: /v1/keys/KEY or /v1/keys?key=KEY")
    return in_query or in_path, query


async def _get(request: Request, caller: Caller) -> Response:
    key, query = _key_and_query(request, "revision", "stale", "lifetime")
    revision, stale = (query.revision(), query.flag("stale")) if query else (None, False)
    with_lifetime = query is not None and query.flag("lifetime")
    if with_lifetime and (stale or revision is not None):
        raise HttpError(400, "lifetime needs a current read: leave out revision and stale")

    found = await caller.get(key, revision=revision, stale=stale)
    if found is None and revision is not None:
        raise HttpError(404, f"there was no key {quoted(key)} at revision {revision}")
    if found is None:
        raise HttpError(404, f"there is no key {quoted(key)}. GET /v1/keys lists the keys")

    headers = _headers_of(found)
    may_expire = with_lifetime and found.item.expires is not False
    if may_expire:
        left_s = await caller.lifetime(key)
        if left_s is not None:
            headers.append((b"raftudp-lifetime", b"%.3f" % left_s))

    if conditions := conditions_of(request):
        conditions.check_match(found.version)
        if conditions.excludes(found.version):
            response = Response(status_code=304)
            response.raw_headers += headers
            return response
    return value_response(found.item.value, headers)


def _headers_of(found: Versioned) -> list[tuple[bytes, bytes]]:
    item = found.item
    headers = [
        (b"etag", etag_of(found.version).encode()),
        (b"raftudp-revision", b"%d" % item.revision),
        (b"raftudp-create-revision", b"%d" % item.create_revision),
        (b"raftudp-version", b"%d" % item.version),
    ]
    if item.lease:
        headers.append((b"raftudp-lease", lease_text(item.lease).encode()))
    return headers


def _get_or_list(request: Request, caller: Caller) -> Awaitable[Response]:
    has_key_in_path = len(request.scope["path"]) > len(_PATH)
    if has_key_in_path or "key" in request.query_params:
        return _get(request, caller)
    return _list(request, caller)


async def _list(request: Request, caller: Caller) -> Response:
    refuse_unsupported_headers(request, has_etag=False)
    wanted = page_wanted(request)
    page = await caller.list_keys(wanted)
    etag = etag_template(page.position.cluster)
    items = [
        {**item_fields(item), "etag": etag % item.revision, **number_fields(item)}
        for item in page.items
    ]
    return json_response({"items": items, **page_fields(wanted, page)})


def _lifetime(query: Query) -> Lifetime:
    lifetime = Lifetime(query.ttl_s(), query.lease("lease"), query.flag("keep_lease"))
    if sum(map(bool, lifetime)) > 1:
        raise HttpError(400, "a key has one lifetime: use only one of ttl, lease and keep_lease")
    return lifetime


def _refuse_form(request: Request) -> None:
    """Raise HttpError if the body is a multipart form, whose envelope would become the value."""
    media_type = (header(request, b"content-type") or "").partition(";")[0]
    if media_type.strip().lower() == "multipart/form-data":
        raise HttpError(
            415,
            "the body is a form (multipart/form-data), but it must be the value itself. With curl,"
            " use --data-binary @FILE in place of -F",
        )


async def _put(request: Request, caller: Caller) -> Response:
    _refuse_form(request)
    key, query = _key_and_query(request, "ttl", "lease", "keep_lease")
    lifetime = _lifetime(query) if query else _FOR_EVER
    value = await read_body(request, VALUE_BYTES_MAXIMUM)
    if conditions := conditions_of(request):
        version = await conditions.change(
            caller, key, lambda expected: caller.put_if(key, expected, value, lifetime)
        )
    else:
        version = await caller.put(key, value, lifetime)
    etag = (b"etag", etag_of(version).encode())
    return BytesResponse(_WRITTEN % version.revision, JSON, headers=[etag])


async def _renew(request: Request, caller: Caller) -> Response:
    refuse_unsupported_headers(request, has_etag=False)
    await refuse_body(request, "ttl")

    key, query = _key_and_query(request, "ttl")
    ttl_s = query.ttl_s() if query else None
    if ttl_s is None:
        raise HttpError(400, "the new time to live is missing: add ?ttl=SECONDS")

    await caller.renew(key, ttl_s)
    return json_response({"outcome": Outcome.DONE})


async def _delete(request: Request, caller: Caller) -> Response:
    key, _ = _key_and_query(request)
    if (conditions := conditions_of(request)) is None:
        revision, found = await caller.delete(key)
    else:
        revision, found = await conditions.change(
            caller, key, lambda expected: caller.delete_if(key, expected)
        )
    return json_response({"outcome": Outcome.DONE, "revision": revision, "found": found})


_CHANGES: Final = {
    "PUT": once(_put, VALUE_BYTES_MAXIMUM),
    # Unlike the renewal of a lock, this one can shorten a time. So a repetition could do harm.
    "PATCH": once(_renew, HTTP_SMALL_BYTES),
    "DELETE": once(_delete, VALUE_BYTES_MAXIMUM),
}
ROUTES: Final = [
    route("/v1/keys/{key:rest}", has_etag=True, GET=_get_or_list, **_CHANGES),
    route("/v1/keys", has_etag=True, GET=_get_or_list, **_CHANGES),
    # OpenAPI can't say that a parameter decides whether the answer is a list or a value.
    route("/v1/key", has_etag=True, GET=_get),
]
