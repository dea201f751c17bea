"""Serves /livez, /readyz and /metrics over HTTP, on threads of its own.

The threads never touch the event loop. The loop publishes an immutable `StatusSnapshot`, and each
request reads the latest one.
"""

import socket
import threading
from collections.abc import Callable, Iterator, Mapping
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from itertools import accumulate
from typing import Any, Final

from prometheus_client import CollectorRegistry, ProcessCollector
from prometheus_client.core import (
    CounterMetricFamily,
    GaugeMetricFamily,
    HistogramMetricFamily,
    Metric,
)
from prometheus_client.exposition import choose_encoder
from prometheus_client.registry import Collector

from raftudp.common.clock import monotonic_us
from raftudp.common.histogram import BOUNDS_US, Histogram
from raftudp.formats.wire.replica_states import READY
from raftudp.server.runtime.status.health import (
    COUNTERS,
    GAUGES,
    IN_SECONDS,
    PEER_GAUGES,
    ROLES,
    STATES,
    HealthState,
)
from raftudp.system.network.addresses import HostPort
from raftudp.system.network.binding import bind
from raftudp.version import __version__

REQUEST_TIMEOUT_S: Final = 5.0
REQUESTS_AT_A_TIME_MAXIMUM: Final = 16


class StatusCollector(Collector):
    """The latest status snapshot as Prometheus metrics."""

    def __init__(self, health: HealthState) -> None:
        self._health = health

    def collect(self) -> Iterator[Metric]:
        """All metrics; none before the first iteration."""
        snapshot = self._health.snapshot
        if snapshot is None:
            return

        for label, known in (("role", ROLES), ("state", STATES)):
            text = f"1 for the current {label}"
            gauge = GaugeMetricFamily(f"raftudp_{label}", text, labels=[label])
            for word in known:
                gauge.add_metric([word], int(word == getattr(snapshot, label)))
            yield gauge

        info = GaugeMetricFamily("raftudp_info", "always 1; it names the replica", labels=["name"])
        info.add_metric([snapshot.name], 1)
        yield info

        text = "always 1; it names the version of raftudp"
        build = GaugeMetricFamily("raftudp_build_info", text, labels=["version"])
        build.add_metric([__version__], 1)
        yield build

        ready = int(snapshot.state == READY)
        yield GaugeMetricFamily("raftudp_ready", "1 when ready to serve", value=ready)

        for name, value in snapshot.gauges.items():
            yield GaugeMetricFamily(f"raftudp_{name}", GAUGES[name], value=value)
        for name, value in snapshot.counters.items():
            yield CounterMetricFamily(f"raftudp_{name}", COUNTERS[name], value=value)
        for name, microseconds in IN_SECONDS.items():
            if microseconds in snapshot.gauges:
                value_s = snapshot.gauges[microseconds] / 1_000_000
                yield GaugeMetricFamily(f"raftudp_{name}", GAUGES[microseconds], value=value_s)

        for name, by_peer in snapshot.peers.items():
            gauge = GaugeMetricFamily(f"raftudp_{name}", PEER_GAUGES[name], labels=["peer"])
            for peer, figure in by_peer.items():
                gauge.add_metric([peer], figure)
            yield gauge

        text = "1 while the replica can't use the file"
        files = GaugeMetricFamily("raftudp_file_refused", text, labels=["file"])
        for file, is_refused in snapshot.refused_files.items():
            files.add_metric([file], is_refused)
        yield files

        yield _durations(snapshot.durations)
        if snapshot.disk_syncs is not None:
            text = "time that a write to the log takes, with its sync"
            syncs = HistogramMetricFamily("raftudp_disk_sync_duration_seconds", text)
            _add_histogram(syncs, [], snapshot.disk_syncs)
            yield syncs

        labelled = (
            ("messages_received", "type", "messages received", snapshot.received),
            ("messages_sent", "type", "messages sent", snapshot.sent),
            ("refused", "reason", "datagrams and requests refused", snapshot.refused),
            ("socket_errors", "error", "failed sends and receives", snapshot.socket_errors),
        )
        for name, label, text, values in labelled:
            family = CounterMetricFamily(f"raftudp_{name}", text, labels=[label])
            for key, value in values.items():
                family.add_metric([key], value)
            yield family


def _durations(durations: Mapping[str, Histogram]) -> Metric:
    """Histograms of how long requests took."""
    family = HistogramMetricFamily(
        "raftudp_request_duration_seconds",
        "time from the arrival of a request to its result, at the replica that answered it",
        labels=["kind"],
    )
    for kind, histogram in durations.items():
        _add_histogram(family, [kind], histogram)
    return family


def _add_histogram(family: HistogramMetricFamily, labels: list[str], histogram: Histogram) -> None:
    bounds = [str(bound_us / 1_000_000) for bound_us in BOUNDS_US] + ["+Inf"]
    buckets = list(zip(bounds, accumulate(histogram.counts), strict=True))
    family.add_metric(labels, buckets, histogram.sum_us / 1_000_000)


class _Server(ThreadingHTTPServer):
    """An HTTP server with one thread for each request. Connections beyond
    `REQUESTS_AT_A_TIME_MAXIMUM` are closed without an answer.
    """

    daemon_threads = True
    block_on_close = False
    request_queue_size = 2 * REQUESTS_AT_A_TIME_MAXIMUM

    def __init__(self, where: HostPort, health: HealthState, clock: Callable[[], int]) -> None:
        self.health = health
        self.clock = clock
        self.registry = CollectorRegistry(auto_describe=False)
        self.registry.register(StatusCollector(health))
        ProcessCollector(registry=self.registry)
        self._free = threading.BoundedSemaphore(REQUESTS_AT_A_TIME_MAXIMUM)

        super().__init__(where, _Handler, bind_and_activate=False)
        self.socket.close()  # the default socket may have the wrong address family
        self.socket = bind(*where, socket.SOCK_STREAM)
        self.address_family = self.socket.family
        self.server_address = self.socket.getsockname()
        # `HTTPServer.server_bind` would ask DNS for this machine's name, which nothing here needs.
        self.server_name = where.host
        self.server_port = self.server_address[1]

        self.server_activate()

    def process_request(self, request: Any, client_address: Any) -> None:
        """Handle a request on a thread of its own, if the limit allows it."""
        if not self._free.acquire(blocking=False):
            self.shutdown_request(request)
            return
        super().process_request(request, client_address)

    def process_request_thread(self, request: Any, client_address: Any) -> None:
        """Handle a request, then release its place in the limit of concurrent requests."""
        try:
            super().process_request_thread(request, client_address)
        finally:
            self._free.release()

    def handle_error(self, request: Any, client_address: Any) -> None:
        """Ignore errors of a connection: the client has closed it."""


class _Handler(BaseHTTPRequestHandler):
    """Serves /livez, /readyz and /metrics."""

    server: _Server
    timeout = REQUEST_TIMEOUT_S
    server_version = "raftudp"
    sys_version = ""

    def do_GET(self) -> None:  # http.server calls this name
        """Answer a request for /livez, /readyz or /metrics."""
        health = self.server.health
        now_us = self.server.clock()
        match self.path.partition("?")[0]:
            case "/livez":
                is_live = health.is_live(now_us)
                text = "live" if is_live else health.why_not_live()
                self._answer(is_live, text)
            case "/readyz":
                self._answer(*health.readiness(now_us))
            case "/metrics":
                encode, content_type = choose_encoder(self.headers.get("Accept") or "")
                self._send(200, content_type, encode(self.server.registry))
            case _:
                self._send(404, "text/plain", b"/livez, /readyz or /metrics\n")

    def _answer(self, good: bool, text: str) -> None:
        status = 200 if good else 503
        self._send(status, "text/plain; charset=utf-8", f"{text}\n".encode())

    def _send(self, status: int, content_type: str, body: bytes) -> None:
        self.send_response(status)
        self.send_header("Content-Type", content_type)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_arguments: object) -> None:
        """Log nothing: probes come every second."""


def serve_health(
    where: HostPort, health: HealthState, clock: Callable[[], int] = monotonic_us
) -> ThreadingHTTPServer:
    """Serve the health checks and metrics on a daemon thread. Raises OSError if the port can't be
    used.
    """
    server = _Server(where, health, clock)
    threading.Thread(target=server.serve_forever, name="health", daemon=True).start()
    return server
