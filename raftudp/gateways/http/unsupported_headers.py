"""Refuses headers that change the meaning of a request, if the gateway can't do what they ask."""

from typing import Final

from starlette.requests import Request

from raftudp.gateways.shared.responses import HttpError

_ETAGS: Final = (
    "only GET, PUT and DELETE of one key take it. A transaction has its conditions in `expect`"
)
_NO_DATES: Final = "keys have no dates. Use If-Match with an ETag"
_WHOLE: Final = "a value is always written as a whole. Send all of it"
_METHOD: Final = "send the request with the method that you mean"
_ADVICE: Final = {
    b"if-match": _ETAGS,
    b"if-none-match": _ETAGS,
    b"if-unmodified-since": _NO_DATES,
    b"if-modified-since": _NO_DATES,
    b"if": "use If-Match with an ETag",
    b"if-range": _WHOLE,
    b"range": _WHOLE,
    b"content-range": _WHOLE,
    b"x-update-range": _WHOLE,
    b"content-encoding": "send the body uncompressed. To store compressed bytes, omit the header",
    b"x-http-method-override": _METHOD,
    b"x-http-method": _METHOD,
    b"x-method-override": _METHOD,
}
_HARMLESS: Final = {
    (b"content-encoding", b"identity"),
    (b"content-encoding", b"utf-8"),  # a common mistake of callers, which means the same
}
_IGNORED_BY_READS: Final = {b"if-none-match", b"if-modified-since", b"if-range", b"range"}
"""Conditional and range headers that a GET or HEAD may have even where the gateway does not
evaluate them. Caches and browsers send them, and the whole, current answer is a correct response
(RFC 9110).
"""
_OF_ETAGS: Final = {b"if-match", b"if-none-match"}


def refuse_unsupported_headers(request: Request, *, has_etag: bool) -> None:
    """Refuse a request with a header that can't be honoured. Raises HttpError. `has_etag`: the
    request is about one key, and may have conditions.
    """
    for name, value in request.scope["headers"]:
        if name not in _ADVICE or (name, value.lower()) in _HARMLESS:
            continue
        is_read = request.method in ("GET", "HEAD")
        if not ((has_etag and name in _OF_ETAGS) or (is_read and name in _IGNORED_BY_READS)):
            text = f"the header {name.decode().title()} is not supported here: {_ADVICE[name]}"
            raise HttpError(400, text)
