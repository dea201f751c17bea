"""Runs a server, from its start to its graceful stop."""

from __future__ import annotations

import asyncio
import resource
import socket
import time
from collections.abc import Callable
from functools import partial
from typing import Any, Final, TypeAlias

from raftudp.client.async_client import AsyncClient
from raftudp.limits import HTTP_CONNECTIONS_MAXIMUM
from raftudp.network.addresses import HostPort
from raftudp.serving.api_server import MONITOR_INTERVAL_S, ApiServer
from raftudp.serving.certificate import Certificate
from raftudp.serving.connections import Connections
from raftudp.serving.expiry_warnings import ExpiryWarnings
from raftudp.serving.server_log import ServerLog
from raftudp.serving.settings import ServerSettings
from raftudp.version import __version__

Api: TypeAlias = Callable[[ApiServer], Connections]
"""Makes a server the HTTP gateway, or the server for etcd's API."""
_BACKLOG: Final = 2_048
_TLS_SHUTDOWN_TIMEOUT_S: Final = 86_400
"""The default of 30 s would cut off the last answer to a slow reader. `Connection` ends stalls."""


async def serve(
    settings: ServerSettings,
    api: Api,
    listener: socket.socket,
    log: ServerLog,
    on_start: Callable[[ApiServer], None],
) -> None:
    """Serve until `ApiServer.stopping` is set. Then finish the requests that are running.

    `on_start` is called in the event loop before the first request. Raises ConfigurationError.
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
        server = ApiServer(settings, client, log)
        try:
            connections = api(server)
            on_start(server)
            tls = server.certificate.context if server.certificate else None
            url = f"{'https' if tls else 'http'}://{HostPort(*listener.getsockname()[:2])}"
            accepting = await loop.create_server(
                connections.new,
                sock=listener,
                ssl=tls,
                backlog=_BACKLOG,
                ssl_shutdown_timeout=_TLS_SHUTDOWN_TIMEOUT_S if tls else None,
            )
            message = f"The server listens at {url}."
            log.info("started", message=message, url=url, version=__version__)
            if server.certificate is not None:
                name = f"{socket.gethostname()}:{listener.getsockname()[1]}"
                warnings = ExpiryWarnings(name, client, log)
                server.start_task(_warn_of_expiry(server.certificate, warnings))
                server.start_task(_follow_authorities(server.certificate, connections))
            await server.stopping.wait()
            accepting.close()
            await connections.close(settings.timeout_s + 1)
        finally:
            await server.close()
    log.info("stopped", message="The server has stopped.")


async def _warn_of_expiry(certificate: Certificate, warnings: ExpiryWarnings) -> None:
    while True:
        await warnings.update(certificate.expiries, time.time())
        await asyncio.sleep(MONITOR_INTERVAL_S)


async def _follow_authorities(certificate: Certificate, connections: Connections) -> None:
    checked = certificate.authorities
    while True:
        await asyncio.sleep(MONITOR_INTERVAL_S)
        if certificate.authorities != checked:
            checked = certificate.authorities
            await connections.close_untrusted(certificate)


def _log_failure(log: ServerLog, _loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
    """Write an error that the event loop has caught as a line of the server's log."""
    log.error("http_failed", message=context["message"], exc_info=context.get("exception"))


def _raise_file_limit() -> None:
    """Each connection is an open file, and the usual limit is 1,024."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = 2 * HTTP_CONNECTIONS_MAXIMUM
    if 0 <= soft < wanted:
        limit = wanted if hard == resource.RLIM_INFINITY else min(wanted, hard)
        resource.setrlimit(resource.RLIMIT_NOFILE, (limit, hard))
