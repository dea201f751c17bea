"""Runs a gateway, from its start to its graceful stop."""

from __future__ import annotations

import asyncio
import resource
import socket
from collections.abc import Callable, Iterable
from functools import partial
from typing import Any, Final, TypeAlias

from starlette.routing import BaseRoute
from structlog.typing import FilteringBoundLogger

from raftudp.client.async_client import AsyncClient
from raftudp.gateway.app import Application
from raftudp.gateway.connections import Connections
from raftudp.gateway.gateway_settings import GatewaySettings
from raftudp.gateway.shared_state import Gateway
from raftudp.limits import HTTP_CONNECTIONS_MAXIMUM
from raftudp.network.addresses import HostPort
from raftudp.version import __version__

MoreRoutes: TypeAlias = Callable[[Gateway], Iterable[BaseRoute]]
NewConnections: TypeAlias = Callable[[Gateway], Connections]
_BACKLOG: Final = 2_048


async def serve(
    settings: GatewaySettings,
    listener: socket.socket,
    log: FilteringBoundLogger,
    on_start: Callable[[Gateway], None],
    *,
    more_routes: MoreRoutes | None = None,
    other_api: NewConnections | None = None,
) -> None:
    """Serve until `Gateway.stopping` is set. Then finish the requests that are running.

    `on_start` is called in the event loop before the first request. `other_api` is served instead
    of the gateway's routes. Raises ConfigurationError.
    """
    _raise_file_limit()
    loop = asyncio.get_running_loop()
    loop.set_exception_handler(partial(_log_failure, log))
    async with AsyncClient(
        settings.servers,
        key_file=settings.key_file,
        marker=settings.marker,
        timeout=settings.timeout_s,
    ) as client:
        gateway = Gateway(settings, client, log)
        try:
            if other_api is None:
                routes = more_routes(gateway) if more_routes else ()
                connections = Connections(Application(gateway, routes), gateway)
            else:
                connections = other_api(gateway)
            on_start(gateway)
            tls = gateway.certificate.context if gateway.certificate else None
            url = f"{'https' if tls else 'http'}://{HostPort(*listener.getsockname()[:2])}"
            server = await loop.create_server(
                connections.new, sock=listener, ssl=tls, backlog=_BACKLOG
            )
            message = f"The gateway listens at {url}."
            log.info("started", message=message, url=url, version=__version__)
            await gateway.stopping.wait()
            server.close()
            await connections.close(settings.timeout_s + 1)
        finally:
            await gateway.close()
    log.info("stopped", message="The gateway has stopped.")


def _log_failure(
    log: FilteringBoundLogger, _loop: asyncio.AbstractEventLoop, context: dict[str, Any]
) -> None:
    """Write an error that the event loop has caught as a line of the gateway's log."""
    log.error("http_failed", message=context["message"], exc_info=context.get("exception"))


def _raise_file_limit() -> None:
    """Each connection is an open file, and the usual limit is 1,024."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = 2 * HTTP_CONNECTIONS_MAXIMUM
    if 0 <= soft < wanted:
        limit = wanted if hard == resource.RLIM_INFINITY else min(wanted, hard)
        resource.setrlimit(resource.RLIMIT_NOFILE, (limit, hard))
