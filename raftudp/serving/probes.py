"""`/livez`, `/readyz` and `/metrics`. They need no token, and name no key, token or server."""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from prometheus_client import (
    CONTENT_TYPE_LATEST,
    CollectorRegistry,
    Counter,
    Gauge,
    Histogram,
    ProcessCollector,
    generate_latest,
)
from starlette.requests import Request
from starlette.responses import PlainTextResponse, Response
from starlette.routing import Route

from raftudp.serving.api_server import ApiServer
from raftudp.serving.routes import open_route


class Gauges(NamedTuple):
    """Functions that say what an API is doing now."""

    watches: Callable[[], int]
    shared_watches: Callable[[], int] = int
    waiting_locks: Callable[[], int] = int


class Probes:
    """The probes and metrics of one server."""

    def __init__(self, server: ApiServer, gauges: Gauges) -> None:
        self._server = server
        registry = self._registry = CollectorRegistry()
        ProcessCollector(registry=registry)
        self.requests = Counter(
            "raftudp_http_requests",
            "Requests that were answered.",
            ("route", "method", "status"),
            registry=registry,
        )
        self.durations = Histogram(
            "raftudp_http_request_duration_seconds",
            "Time from a request to the start of its answer.",
            ("route",),
            registry=registry,
        )
        for name, text, read in (
            ("ready", "1 if a replica answers.", lambda: server.is_ready),
            ("watches", "Open watches of callers.", gauges.watches),
            ("shared_watches", "Watches at the replicas.", gauges.shared_watches),
            ("waiting_locks", "Requests that wait for a lock.", gauges.waiting_locks),
        ):
            Gauge(f"raftudp_http_{name}", text, registry=registry).set_function(read)

    def routes(self) -> list[Route]:
        """The three paths."""
        return [
            open_route("/livez", GET=self._live),
            open_route("/readyz", GET=self._ready),
            open_route("/metrics", GET=self._metrics),
        ]

    async def _live(self, _request: Request) -> Response:
        return PlainTextResponse("live\n")

    async def _ready(self, _request: Request) -> Response:
        if self._server.is_ready:
            return PlainTextResponse("ready\n")
        return PlainTextResponse(
            "no replica answers: check that they run, and check --servers and --key-file\n", 503
        )

    async def _metrics(self, _request: Request) -> Response:
        return Response(generate_latest(self._registry), media_type=CONTENT_TYPE_LATEST)
