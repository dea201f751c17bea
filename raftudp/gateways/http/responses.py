"""The forms of the gateway's answers: values, events and errors."""

import json
from typing import Final, assert_never

from starlette.responses import Response

from raftudp.client.inspection.json_fields import lease_text, text_or_base64
from raftudp.client.renewing import NotRenewable, Obstacle
from raftudp.client.session.refusals import LevelTooLow
from raftudp.errors import (
    CallRejected,
    ClientError,
    Compacted,
    FutureRevision,
    InvalidRequest,
    KeyNotFound,
    LeaseNotFound,
    OutcomeUnknown,
    RestoreInProgress,
    StoreFull,
)
from raftudp.gateways.shared.audit_words import Outcome
from raftudp.gateways.shared.responses import (
    MAY_STILL_CHANGE,
    TEMPORARY,
    BytesResponse,
    Headers,
    HttpError,
)

EVENT_STREAM: Final = "text/event-stream"
RECONNECT: Final = b"retry: 1000\n"
"""The line of an event stream that tells a browser to reconnect one second after the stream ends.
It is sent as part of the first event, because some libraries mishandle an event without data.
"""


def http_error(error: ClientError, *, with_reason: bool) -> HttpError:  # noqa: PLR0911  # one for each status
    """Convert a ClientError to an HttpError. Messages about the cluster's state name servers and
    addresses, so they are passed on only if `with_reason` is set. The message about a running
    restore is always passed on.
    """
    reason = str(error) if with_reason or isinstance(error, RestoreInProgress) else None
    match error:
        case NotRenewable():
            return _not_renewable(error)
        case InvalidRequest():
            return HttpError(400, str(error))
        case CallRejected():
            return HttpError(422, str(error))
        case KeyNotFound():
            text = "the key is absent, so it has no expiry to keep. It may have expired"
            return HttpError(404, f"{text}. To create it, write it without keep_lease")
        case LeaseNotFound():
            text = "there is no such lease: it has expired or was revoked. Grant a new one"
            return HttpError(404, f"{text} with POST /v1/leases")
        case FutureRevision():
            text = "the revision does not exist yet: use one from an answer of this cluster"
            return HttpError(409, f"{text}, or leave it out")
        case Compacted():
            text = "the revision is no longer in the history: read without it"
            return HttpError(410, f"{text}. For a list, discard its pages and begin again")
        case LevelTooLow():
            # Not 503, because a retry can't help, and not 409, which means that a lock is lost.
            text = "the cluster's feature level is too low for this write, and nothing was changed"
            return HttpError(501, f"{text}. Ask the administrator to run `raftudp level raise`")
        case StoreFull():
            return HttpError(507, reason or "the store is full: delete keys that are not needed")
        case OutcomeUnknown():
            text = reason or MAY_STILL_CHANGE
            return HttpError(504, text, outcome=Outcome.UNKNOWN, request_id=error.request_id)
        case _:
            return HttpError(
                503,
                reason
                or "the cluster can't serve this request now, and nothing was changed. Try again,"
                " or ask the administrator: the gateway's log has the reason",
            )


def _not_renewable(refusal: NotRenewable) -> HttpError:
    match refusal.obstacle:
        case Obstacle.PERMANENT:
            text = "the key never expires. To change that, write it with PUT and ?ttl=SECONDS"
            return HttpError(409, text)
        case Obstacle.LEASE:
            path = f"/v1/leases/{lease_text(refusal.lease)}"
            return HttpError(409, f"the key ends with its lease. Renew that with PUT {path}")
        case Obstacle.LOCK:
            text = "the key is a lock, which only its holder renews: use PUT /v1/locks/NAME"
            return HttpError(400, text)
        case Obstacle.RESERVED:
            return HttpError(400, "the key is reserved for raftudp: use another key")
        case _:
            assert_never(refusal.obstacle)


def value_response(value: bytes, headers: Headers = ()) -> Response:
    """A response whose body is `value`, with a content type that browsers don't execute."""
    is_text = isinstance(text_or_base64(value), str)
    content_type = b"text/plain; charset=utf-8" if is_text else b"application/octet-stream"
    return BytesResponse(value, content_type, 200, headers)


def encode_event(name: str | None, fields: object, position: str | None = None) -> bytes:
    """A server-sent event."""
    name_line = "" if name is None else f"event: {name}\n"
    id_line = "" if position is None else f"id: {position}\n"
    return f"{name_line}{id_line}data: {json.dumps(fields)}\n\n".encode()


def error_event(error: HttpError) -> bytes:
    """Encode the server-sent event that ends a watch: `unavailable` for a temporary error,
    otherwise `refused`.
    """
    name = "unavailable" if error.status in TEMPORARY else "refused"
    return encode_event(name, error.fields)


def quoted(key: bytes) -> str:
    """Format a key or a name in quotation marks, for an error message."""
    return repr(key.decode(errors="backslashreplace"))
