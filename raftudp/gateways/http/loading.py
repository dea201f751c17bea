"""Imports the gateway only when it is used. This module works without the extra `http`."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, TypeAlias

from raftudp.serving.settings import NO_LIMITS, TokenLimits, require_extra

if TYPE_CHECKING:
    from starlette.routing import Route

    from raftudp.gateway.shared_state import HttpState
    from raftudp.serving.connections import Connections
    from raftudp.serving.gateway import Gateway
    from raftudp.serving.running import Api

MoreRoutes: TypeAlias = "Callable[[HttpState], Iterable[Route]]"


def gateway_api(
    more_routes: MoreRoutes | None = None, waiting_locks_per_token: TokenLimits = NO_LIMITS
) -> Api:
    """The API of the HTTP gateway. Raises ConfigurationError."""
    require_extra()

    def load(gateway: Gateway) -> Connections:
        from raftudp.gateway.app import GatewayApi  # noqa: PLC0415  # in the thread of the gateway
        from raftudp.gateway.shared_state import HttpState  # noqa: PLC0415  # likewise
        from raftudp.serving.connections import Connections  # noqa: PLC0415  # likewise

        shared = HttpState(gateway, waiting_locks_per_token)
        return Connections(GatewayApi(shared, more_routes(shared) if more_routes else ()))

    return load
