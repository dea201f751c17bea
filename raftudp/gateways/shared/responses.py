"""Answers in JSON, and the error with which a request ends."""

import json
from collections.abc import Callable, Iterable, Mapping
from operator import itemgetter
from typing import Final

from starlette.responses import Response

from raftudp.errors import RaftudpError
from raftudp.gateways.shared.audit_words import Outcome

type Headers = Iterable[tuple[bytes, bytes]]
type JsonEncoder = Callable[[object], str]
JSON: Final = b"application/json"
MAY_STILL_CHANGE: Final = (
    "the change may have been made or may still be, so an old value does not prove that it failed."
    " See raftudp/docs/guides/python/timeouts.md"
)
TEMPORARY: Final = frozenset({429, 503})
"""The statuses after which the same request may succeed later."""


class HttpError(RaftudpError):
    """Ends a request with this status. `fields` are added to the JSON object of the answer."""

    def __init__(
        self,
        status: int,
        message: str,
        *,
        log_fields: Mapping[str, object] | None = None,
        **fields: object,
    ) -> None:
        super().__init__(message)
        self.status = status
        self.fields = {"error": message, "outcome": Outcome.NOT_DONE, **fields}
        self.log_fields: Mapping[str, object] = log_fields or {}
        """Additional fields for the gateway's log. The caller must not learn them."""

    @property
    def is_unknown(self) -> bool:
        """Whether the request may have been executed."""
        return self.fields["outcome"] == Outcome.UNKNOWN

    def note_top_token(self, use: Mapping[str, int] | Mapping[str | None, int]) -> None:
        """Add the token that uses most of an exhausted resource to the log fields. `use` has the
        amounts by token name.
        """
        if use:
            name, amount = max(use.items(), key=itemgetter(1))
            self.log_fields = {"top_token_name": name, "top_token_use": amount} if name else {}

    def response(self, encode: JsonEncoder = json.dumps) -> Response:
        """The answer to the request."""
        response = json_response(self.fields, self.status, encode=encode)
        if self.status == 401:
            response.headers["WWW-Authenticate"] = "Bearer"
        elif self.status in TEMPORARY:
            response.headers["Retry-After"] = "1"
        return response


class LogStalled(HttpError):
    """The audit log can't be written. Unlike other 503 errors, this is not about the cluster."""


class BytesResponse(Response):
    """A response whose body and headers are already bytes. It is faster to create than starlette's
    `Response`.
    """

    body: bytes

    def __init__(
        self, body: bytes, content_type: bytes, status: int = 200, headers: Headers = ()
    ) -> None:
        """Create the response. The names in `headers` must be in lower case."""
        self.status_code = status
        self.body = body
        self.background = None
        length = (b"content-length", b"%d" % len(body))
        self.raw_headers = [*headers, length, (b"content-type", content_type)]


def json_response(
    fields: object, status: int = 200, headers: Headers = (), encode: JsonEncoder = json.dumps
) -> Response:
    """A response with `fields` as JSON in ASCII, followed by a newline for terminals."""
    return BytesResponse(f"{encode(fields)}\n".encode(), JSON, status, headers)
