"""The pages that are served over HTTP, tested with real connections."""

import http.client
import socket
from collections.abc import Iterator
from contextlib import ExitStack, closing
from selectors import EVENT_READ, DefaultSelector

import pytest

from raftudp.common.histogram import BOUNDS_US, Histogram
from raftudp.server.runtime.status.health import GAUGES, LIVE_WITHIN_US, HealthState, StatusSnapshot
from raftudp.server.runtime.status.health_server import REQUESTS_AT_A_TIME_MAXIMUM, serve_health
from raftudp.system.network.addresses import HostPort
from raftudp.version import __version__
from tests.machine import has_ipv6

PICTURE = StatusSnapshot(
    iteration_us=1_000,
    role="leader",
    state="ready",
    what_to_do="",
    gauges={"term": 3, "commit_index": 9, "longest_turn_us": 2_500},
    counters={"kernel_drops": 2},
    durations={"write": Histogram((2, 0, 1) + (0,) * (len(BOUNDS_US) - 2), 1_500)},
    received={"AppendEntries": 4},
    sent={"Written": 5},
    refused={"unauthenticated": 6},
    socket_errors={"send ENETUNREACH": 7},
)


class Served:
    """A server whose health state and clock are set by the test."""

    def __init__(self, host: str = "127.0.0.1") -> None:
        self.health = HealthState()
        self.now_us = 1_000
        self.server = serve_health(HostPort(host, 0), self.health, lambda: self.now_us)
        self.port = self.server.server_address[1]

    def get(self, path: str) -> tuple[int, str]:
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=60)
        with closing(connection):
            connection.request("GET", path)
            response = connection.getresponse()
            return response.status, response.read().decode()

    def close(self) -> None:
        self.server.shutdown()
        self.server.server_close()


@pytest.fixture(scope="module")
def server() -> Iterator[Served]:
    with closing(Served()) as server:
        yield server


@pytest.fixture
def served(server: Served) -> Served:
    """The only replica, just after its start."""
    server.health.snapshot = None
    server.now_us = 1_000
    return server


@pytest.mark.parametrize("host", ["", "::", "0.0.0.0", "127.0.0.1", "localhost"])
def test_serving_needs_no_reverse_look_up(monkeypatch: pytest.MonkeyPatch, host: str) -> None:
    """It would delay the start while DNS does not answer."""

    def refuse(*_: object) -> str:
        raise AssertionError("DNS was asked")

    for function in ("getfqdn", "gethostbyaddr", "gethostbyname", "gethostname"):
        monkeypatch.setattr(socket, function, refuse)
    with closing(Served(host)) as served:
        is_ipv6 = served.server.address_family == socket.AF_INET6 and has_ipv6()
        here = "::1" if is_ipv6 else "127.0.0.1"
        socket.create_connection((here, served.port), timeout=60).close()


def test_live_needs_a_recent_iteration(served: Served) -> None:
    """It is false before the first iteration, and some time after the last one."""
    for page in ("/livez", "/readyz"):
        status, text = served.get(page)
        assert status == 503
        assert "starting" in text
    served.health.publish(PICTURE)
    assert served.get("/livez")[0] == 200
    served.now_us = PICTURE.iteration_us + LIVE_WITHIN_US
    assert served.get("/livez")[0] == 200
    served.now_us += 1
    assert served.get("/livez")[0] == 503
    assert served.get("/readyz")[0] == 503


def test_ready_says_why_not(served: Served) -> None:
    """The body names the state and what it lacks."""
    served.health.publish(PICTURE._replace(state="no-quorum", what_to_do="wait for it"))
    assert served.get("/readyz") == (503, "no-quorum: wait for it\n")


def test_ready_is_ready(served: Served) -> None:
    """In the state `ready`, the status is 200, even if there is advice."""
    served.health.publish(PICTURE)
    assert served.get("/readyz") == (200, "ready\n")
    served.health.publish(PICTURE._replace(what_to_do="the marker is damaged"))
    assert served.get("/readyz") == (200, "ready: the marker is damaged\n")


def test_metrics_have_all_published_values(served: Served) -> None:
    """Each one has its name and label."""
    served.health.publish(PICTURE)
    status, body = served.get("/metrics")
    assert status == 200
    for line in (
        'raftudp_role{role="leader"} 1.0',
        'raftudp_role{role="follower"} 0.0',
        f'raftudp_build_info{{version="{__version__}"}} 1.0',
        "raftudp_ready 1.0",
        "raftudp_term 3.0",
        "raftudp_kernel_drops_total 2.0",
        'raftudp_messages_received_total{type="AppendEntries"} 4.0',
        'raftudp_messages_sent_total{type="Written"} 5.0',
        'raftudp_refused_total{reason="unauthenticated"} 6.0',
        'raftudp_socket_errors_total{error="send ENETUNREACH"} 7.0',
        "raftudp_longest_turn_us 2500.0",
        "raftudp_event_loop_iteration_longest_seconds 0.0025",
        'raftudp_request_duration_seconds_bucket{kind="write",le="0.00025"} 2.0',
        'raftudp_request_duration_seconds_bucket{kind="write",le="0.0005"} 2.0',
        'raftudp_request_duration_seconds_bucket{kind="write",le="0.001"} 3.0',
        'raftudp_request_duration_seconds_bucket{kind="write",le="+Inf"} 3.0',
        'raftudp_request_duration_seconds_sum{kind="write"} 0.0015',
    ):
        assert line in body.splitlines()
    assert GAUGES["term"] in body
    assert "process_resident_memory_bytes" in body


def test_metrics_have_the_requested_format(served: Served) -> None:
    """A scraper that accepts OpenMetrics gets it, with its content type. Others get plain text."""
    served.health.publish(PICTURE)
    connection = http.client.HTTPConnection("127.0.0.1", served.port, timeout=60)
    with closing(connection):
        for accept, expected, end in (
            (
                "application/openmetrics-text; version=1.0.0",
                "application/openmetrics-text",
                "# EOF",
            ),
            ("text/plain", "text/plain", ""),
        ):
            connection.request("GET", "/metrics", headers={"Accept": accept})
            response = connection.getresponse()
            content_type = response.getheader("Content-Type", "")
            body = response.read().decode()
            assert content_type.startswith(expected)
            assert body.rstrip().endswith(end)
            assert ("# EOF" in body) == bool(end)


def test_other_pages_are_not_found(served: Served) -> None:
    """Their status is 404."""
    assert served.get("/")[0] == 404


def test_idle_connections_do_not_pile_up(monkeypatch: pytest.MonkeyPatch) -> None:
    """There is a limit for simultaneous requests. Those beyond it are closed, and do not delay
    others.
    """
    monkeypatch.setattr("raftudp.server.runtime.status.health_server._Handler.timeout", None)
    # On the shared server, the thread of an earlier request may end in between.
    with closing(Served()) as served, ExitStack() as idle, DefaultSelector() as selector:
        for _ in range(REQUESTS_AT_A_TIME_MAXIMUM + 1):
            connection = socket.create_connection(("127.0.0.1", served.port), timeout=60)
            selector.register(idle.enter_context(connection), EVENT_READ)
        ((closed, _),) = selector.select(60)
        assert closed.fileobj.recv(1) == b""
