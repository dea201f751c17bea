"""Adds the web dashboard (the live page) to a gateway. This module can be imported without the
optional dependencies of `raftudp[http]`.
"""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from starlette.routing import Route

    from raftudp.gateways.http.loading import MoreRoutes
    from raftudp.gateways.http.shared_state import HttpState
    from raftudp.operations.local.controls import Controls


def live_page(controls: Controls | None = None) -> MoreRoutes:
    """Return a function that creates the live page's routes, to be passed as a gateway's
    `more_routes`. With `controls`, the page has buttons for the replicas.
    """

    def load(shared: HttpState) -> list[Route]:
        from raftudp.gateways.http.dashboard.routes import page_routes  # noqa: PLC0415  # it needs the extra

        return page_routes(shared, controls)

    return load
