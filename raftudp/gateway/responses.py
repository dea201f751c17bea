"""The forms of the gateway's answers: JSON, values, events and errors."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Mapping
from typing import Final

from starlette.responses import Response

from raftudp.client.inspection.json_fields import text_or_base64
from raftudp.errors import (
    CallRejected,
    ClientError,
    InvalidRequest,
    OutcomeUnknown,
    RaftudpError,
    StoreFull,
)

DONE: Final = "done"
NOT_DONE: Final = "not done"
UNKNOWN: Final = "unknown"
EVENT_STREAM: Final = "text/event-stream"
RECONNECT: Final = b"retry: 1000\n"
"""Tells a browser to connect again one second after the end of a stream. It is a line of the first
event, because some libraries handle an event without data wrongly.
"""
TEMPORARY: Final = frozenset({429, 503})
"""After these statuses, the same request may succeed later."""


class HttpError(RaftudpError):
    """Ends a request with this status. `fields` are added to the JSON object of the answer."""

    def __init__(self, status: int, message: str, **fields: object) -> None:
        super().__init__(message)
        self.status = status
        self.fields = {"error": message, "outcome": NOT_DONE, **fields}
        self.log_fields: dict[str, object] = {}
        """For the gateway's log. The caller must not learn them."""

    @property
    def is_unknown(self) -> bool:
        """Whether the request may have been executed."""
        return self.fields["outcome"] == UNKNOWN

    def naming_top_token(self, use: Counter[str]) -> HttpError:
        """Let the log name the token that uses most of what has run out."""
        for name, amount in use.most_common(1):
            self.log_fields = {"top_token_name": name, "top_token_use": amount} if name else {}
        return self

    def response(self) -> Response:
        """The answer to the request."""
        response = json_response(self.fields, self.status)
        if self.status == 401:
            response.headers["WWW-Authenticate"] = "Bearer"
        elif self.status in TEMPORARY:
            response.headers["Retry-After"] = "1"
        return response

    def event(self) -> bytes:
        """The last event of a watch."""
        return encode_event("unavailable" if self.status in TEMPORARY else "refused", self.fields)


def http_error(error: ClientError, *, with_reason: bool) -> HttpError:
    """Translate an error of the client. `with_reason`: the caller may learn what is wrong with the
    cluster. Those texts name servers and addresses.
    """
    reason = str(error) if with_reason else ""
    match error:
        case InvalidRequest():
            return HttpError(400, str(error))
        case CallRejected():
            return HttpError(422, str(error))
        case StoreFull():
            return HttpError(507, reason or "the store is full: delete keys that are not needed")
        case OutcomeUnknown():
            text = reason or "the change may have been made, or not: read the data to find out"
            return HttpError(504, text, outcome=UNKNOWN, request_id=error.request_id)
        case _:
            return HttpError(
                503,
                reason
                or "the cluster can't serve this request now, and nothing was changed. Try again,"
                " or ask the administrator: the gateway's log has the reason",
            )


def json_response(
    fields: object, status: int = 200, headers: Mapping[str, str] | None = None
) -> Response:
    """JSON in ASCII, with a line end for terminals."""
    return Response(f"{json.dumps(fields)}\n", status, headers, "application/json")


def value_response(value: bytes, headers: Mapping[str, str] | None = None) -> Response:
    """Bytes as they are, with a type that no browser runs."""
    is_text = isinstance(text_or_base64(value), str)
    return Response(value, 200, headers, "text/plain" if is_text else "application/octet-stream")


def encode_event(name: str | None, fields: object, position: str | None = None) -> bytes:
    """A server-sent event."""
    name_line = "" if name is None else f"event: {name}\n"
    id_line = "" if position is None else f"id: {position}\n"
    return f"{name_line}{id_line}data: {json.dumps(fields)}\n\n".encode()


def quoted(key: bytes) -> str:
    """A key or name for a message."""
    return repr(key.decode(errors="backslashreplace"))
