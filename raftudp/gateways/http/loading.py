"""Imports the HTTP gateway lazily. This module can be imported without the optional dependencies of
`raftudp[http]`.
"""

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING

from raftudp.gateways.shared.settings import NO_LIMITS, TokenLimits, require_extra

if TYPE_CHECKING:
    from starlette.routing import Route

    from raftudp.gateways.http.shared_state import HttpState
    from raftudp.gateways.shared.connections import Connections
    from raftudp.gateways.shared.gateway import Gateway
    from raftudp.gateways.shared.running import Api

type MoreRoutes = Callable[[HttpState], Iterable[Route]]


def gateway_api(
    more_routes: MoreRoutes | None = None, waiting_locks_per_token: TokenLimits = NO_LIMITS
) -> Api:
    """Return the factory of the HTTP gateway's connection handler. Raises ConfigurationError if
    required packages are missing.
    """
    require_extra()

    def load(gateway: Gateway) -> Connections:
        from raftudp.gateways.http.app import GatewayApi  # noqa: PLC0415  # in the thread of the gateway
        from raftudp.gateways.http.shared_state import HttpState  # noqa: PLC0415  # likewise
        from raftudp.gateways.shared.connections import Connections  # noqa: PLC0415  # likewise

        shared = HttpState(gateway, waiting_locks_per_token)
        routes = more_routes(shared) if more_routes else ()
        return Connections(GatewayApi(shared, routes))

    return load
