"""The gateway's routes as an ASGI application."""

from collections.abc import Iterable
from typing import Final

from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route
from starlette.types import Scope

from raftudp.gateways.http.responses import EVENT_STREAM, RECONNECT, error_event
from raftudp.gateways.http.routes import (
    key_values,
    leases,
    locks,
    machine,
    openapi,
    session,
    status,
    transaction,
    watch,
)
from raftudp.gateways.http.routing import cookie_name
from raftudp.gateways.http.shared_state import HttpState
from raftudp.gateways.shared.application import Application
from raftudp.gateways.shared.probes import Gauges
from raftudp.gateways.shared.requests import address_of, header
from raftudp.gateways.shared.responses import TEMPORARY, HttpError

BASIC_CHALLENGE: Final = (b"www-authenticate", b'Basic realm="raftudp", charset="UTF-8"')
ROUTES: Final = [
    route
    for module in (key_values, watch, transaction, leases, locks, machine, status, session, openapi)
    for route in module.ROUTES
]


class GatewayApi(Application):
    """The ASGI application that serves the HTTP API below `/v1`, and any additional routes."""

    def __init__(self, shared: HttpState, more_routes: Iterable[Route]) -> None:
        self.shared = shared
        gauges = Gauges(
            watches=lambda: shared.watch_quota.used,
            shared_watches=lambda: shared.watches.feed_count,
            waiting_locks=lambda: shared.lock_quota.used,
        )
        super().__init__(shared.gateway, [*ROUTES, *more_routes], gauges)

    def is_urgent(self, scope: Scope) -> bool:
        # Renewals are urgent too.
        if scope["method"] == "PUT":
            return bool(scope["path"].startswith(("/v1/leases/", "/v1/locks/")))
        return super().is_urgent(scope)

    def response_to(self, request: Request, error: Exception) -> Response:
        """The answer to a request that has failed."""
        if isinstance(error, HttpError):
            if error.status == 507:
                error.note_top_token(self.gateway.written_bytes)
            if error.status in (401, 403, 429) or error.status >= 500:
                self.log_refusal(request.scope["state"], address_of(request), error)
            if error.status in TEMPORARY and _is_event_source(request):
                # After an error status, an EventSource would never connect again.
                return Response(RECONNECT + error_event(error), media_type=EVENT_STREAM)

        response = super().response_to(request, error)
        if response.status_code == 401 and self._asks_for_password(request):
            # Some clients look only at the first challenge.
            response.raw_headers.insert(0, BASIC_CHALLENGE)
        return response

    def _asks_for_password(self, request: Request) -> bool:
        """Whether a refusal offers `Basic`. Clients such as wget send their password only then."""
        if not self.gateway.authenticator.has_users_file:
            return False
        if header(request, b"authorization") or cookie_name(request) in request.cookies:
            return False

        # A browser would show a dialog, and keep sending that password after a sign-out.
        agent = header(request, b"user-agent") or ""
        return not agent.startswith("Mozilla/")


def _is_event_source(request: Request) -> bool:
    """Whether the request is a watch from a browser's `EventSource`. Only such a request may have
    its error reported in a response with the status 200. On other routes, 200 means that the
    request was executed.
    """
    return request.state.route == watch.PATH and request.headers.get("accept") == EVENT_STREAM
