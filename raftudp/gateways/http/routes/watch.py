"""`/v1/watch`: the changes of keys as server-sent events."""

from typing import Final

from starlette.requests import ClientDisconnect, Request
from starlette.responses import Response
from starlette.types import Receive, Scope, Send

from raftudp.client.keys.watches import position_from
from raftudp.errors import ClientError, InvalidRequest
from raftudp.gateways.http.caller import Caller
from raftudp.gateways.http.request_input import Query, while_connected
from raftudp.gateways.http.responses import EVENT_STREAM, RECONNECT, error_event
from raftudp.gateways.http.routing import route
from raftudp.gateways.http.watches import Start, StartWord
from raftudp.gateways.shared.responses import HttpError

PATH: Final = "/v1/watch"
_HEADERS: Final = [(b"content-type", EVENT_STREAM.encode()), (b"x-accel-buffering", b"no")]
"""The headers of an event stream. `x-accel-buffering` tells nginx to pass events on at once."""


class _EventStream(Response):
    """The answer to a watch. An error before the first event becomes the HTTP status; a later error
    is sent as the last event.
    """

    def __init__(self, caller: Caller, prefix: bytes, after: Start) -> None:
        super().__init__()
        self._caller = caller
        self._prefix = prefix
        self._after = after
        self._has_started = False
        self._is_within_event = False

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        async def send_events(events: bytes) -> None:
            if events:
                self._is_within_event = not events.endswith(b"\n\n")
            if not self._has_started:
                await send({"type": "http.response.start", "status": 200, "headers": _HEADERS})
                self._has_started = True
                events = RECONNECT + events

            if scope["method"] == "HEAD":
                raise ClientDisconnect
            if events:
                await send({"type": "http.response.body", "body": events, "more_body": True})

        caller = self._caller
        last = b""
        watching = caller.watch(self._prefix, self._after, send_events)
        try:
            await while_connected(Request(scope, receive), watching, caller.wait_for_end())
        except (ClientError, HttpError, ClientDisconnect) as error:
            if isinstance(error, ClientError):
                failure: HttpError | ClientDisconnect = caller.translate(error)
            else:
                failure = error

            if not self._has_started:
                cause = error.__cause__ if failure is error else error
                raise failure from cause
            if isinstance(failure, HttpError) and not self._is_within_event:
                last = error_event(failure)

        await send({"type": "http.response.body", "body": last})


async def _watch(request: Request, caller: Caller) -> Response:
    query = Query(request, "prefix", "after")
    after = _start(query.text("after"))
    # A browser repeats the URL when it connects again, so the header is the later position.
    after = _start(request.headers.get("last-event-id")) or after
    return _EventStream(caller, query.get("prefix") or b"", after)


def _start(text: str | None) -> Start:
    if not text:
        return None
    if text in StartWord:
        return StartWord(text)
    try:
        return position_from(text)
    except InvalidRequest:
        raise HttpError(
            400, f"{text!r} is not a position: use the id of an event, or leave it out"
        ) from None


ROUTES: Final = [route(PATH, GET=_watch)]
