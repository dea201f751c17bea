"""The query parameters and JSON fields for paginated listings."""

from urllib.parse import urlencode

from starlette.requests import Request

from raftudp.client.inspection.json_fields import JsonObject
from raftudp.gateways.http.caller import PageWanted
from raftudp.gateways.http.request_input import Query
from raftudp.gateways.http.versioned_keys import VersionedPage


def page_wanted(request: Request) -> PageWanted:
    """Parse the query parameters that select a page of keys or locks."""
    query = Query(request, *PageWanted._fields)
    prefix = query.get("prefix") or b""
    after = query.get("after") or None
    return PageWanted(prefix, after, query.limit(), query.revision())


def page_fields(wanted: PageWanted, page: VersionedPage, key_prefix: bytes = b"") -> JsonObject:
    """Return the JSON fields `revision`, `more` and `next` for one page of a list. `key_prefix` is
    removed from the key in the `next` link.
    """
    revision = page.position.revision
    following = None
    if page.more:
        after = page.items[-1].key.removeprefix(key_prefix)
        following = wanted._replace(after=after, revision=revision)._asdict()
    return {**continued(following), "revision": revision}


def continued(parameters: JsonObject | None) -> JsonObject:
    """Return the JSON fields `more` and `next`. `parameters` are those of the next page, or None
    after the last page. The link has only a query, so it works behind any proxy.
    """
    link = None if parameters is None else f"?{urlencode(parameters, safe='/')}"
    return {"more": parameters is not None, "next": link}
