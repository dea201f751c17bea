"""Runs a gateway, from its start to its graceful stop."""

import asyncio
import gc
import resource
import socket
from collections.abc import Callable, Coroutine
from functools import partial
from typing import Any, Final

import uvloop

from raftudp.client.async_client import AsyncClient
from raftudp.gateways.shared.certificate import Certificate
from raftudp.gateways.shared.connections import Connections
from raftudp.gateways.shared.gateway import Gateway
from raftudp.gateways.shared.gateway_log import GatewayLog
from raftudp.gateways.shared.problem_reports import ProblemReports
from raftudp.gateways.shared.settings import GatewaySettings
from raftudp.gateways.shared.tls_listener import TlsListener
from raftudp.gateways.shared.watched_files import CHECK_INTERVAL_S
from raftudp.limits import HTTP_CONNECTIONS_MAXIMUM
from raftudp.system.network.addresses import HostPort
from raftudp.version import __version__

type Api = Callable[[Gateway], Connections]
"""A function that creates a gateway's connection handler, and so decides whether it serves the HTTP
API or etcd's API.
"""
_BACKLOG: Final = 2_048
YOUNG_OBJECTS_MAXIMUM: Final = 10_000
"""Number of new objects after which the garbage collector runs."""


def run(serving: Coroutine[Any, Any, None]) -> None:
    """Run a call of `serve` in a new event loop. Every command starts its gateways this way."""
    # Thousands of waiting requests are no garbage. Scans of them would delay all others.
    gc.set_threshold(YOUNG_OBJECTS_MAXIMUM)
    uvloop.run(serving)


async def serve(
    settings: GatewaySettings,
    api: Api,
    listener: socket.socket,
    log: GatewayLog,
    on_start: Callable[[Gateway], None],
) -> None:
    """Serve until `Gateway.stopping` is set. Then finish the requests that are running.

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
        gateway = Gateway(settings, client, log)
        try:
            connections = api(gateway)
            on_start(gateway)
            scheme = "https" if gateway.certificate else "http"
            url = f"{scheme}://{HostPort(*listener.getsockname()[:2])}"
            accepting = await _accept(gateway, connections, listener)

            message = f"The gateway listens at {url}."
            log.info("started", message=message, url=url, version=__version__)
            for warning in settings.warnings:
                log.warning("doubtful_setting", message=warning)

            reports = ProblemReports(f"{socket.gethostname()}:{listener.getsockname()[1]}", gateway)
            gateway.keep_running(reports.follow)

            await gateway.stopping.wait()
            accepting.close()
            await connections.close(settings.timeout_s + 1)
        finally:
            await gateway.close()

    log.info("stopped", message="The gateway has stopped.")
    log.finish()


async def _accept(
    gateway: Gateway, connections: Connections, listener: socket.socket
) -> asyncio.Server | TlsListener:
    if (certificate := gateway.certificate) is None:
        loop = asyncio.get_running_loop()
        return await loop.create_server(connections.new, sock=listener, backlog=_BACKLOG)
    gateway.keep_running(partial(_follow_trust, certificate, connections))
    listener.listen(_BACKLOG)
    return TlsListener(listener, connections.new, certificate, gateway.tls_refusals, gateway.log)


async def _follow_trust(certificate: Certificate, connections: Connections) -> None:
    checked = 0
    while True:
        if certificate.loads != checked:
            checked = certificate.loads
            await connections.close_untrusted(certificate)
        await asyncio.sleep(CHECK_INTERVAL_S)


def _log_failure(
    log: GatewayLog, _loop: asyncio.AbstractEventLoop, context: dict[str, Any]
) -> None:
    """Write an error that the event loop has caught as a line of the gateway's log."""
    log.error("http_failed", message=context["message"], exc_info=context.get("exception"))


def _raise_file_limit() -> None:
    """Raise the limit of open files."""
    # Each connection is an open file, and the usual limit is 1,024.
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = 2 * HTTP_CONNECTIONS_MAXIMUM
    if 0 <= soft < wanted:
        limit = wanted if hard == resource.RLIM_INFINITY else min(wanted, hard)
        resource.setrlimit(resource.RLIMIT_NOFILE, (limit, hard))
