"""Adds the live page to a gateway. This module works without the extra `http`."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from starlette.routing import Route

    from raftudp.gateway.loading import MoreRoutes
    from raftudp.gateway.shared_state import HttpState
    from raftudp.local.controls import Controls


def live_page(controls: Controls | None = None) -> MoreRoutes:
    """The `more_routes` of a gateway. With `controls`, the page has buttons for the replicas."""

    def load(shared: HttpState) -> list[Route]:
        from raftudp.gateway.dashboard.routes import page_routes  # noqa: PLC0415  # it needs the extra

        return page_routes(shared, controls)

    return load
