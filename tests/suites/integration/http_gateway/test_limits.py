"""Foreign pages, and callers that send too much or stall."""

import json
import socket
from contextlib import suppress
from http.client import IncompleteRead

import pytest

from raftudp import Client, LocalCluster
from raftudp.gateways.http import shared_state
from raftudp.gateways.http.local_gateway import LocalGateway
from raftudp.gateways.shared import connections, requests
from raftudp.limits import HTTP_HEAD_BYTES_MAXIMUM
from tests.suites.integration.http_gateway.callers import TIMEOUT_S, Http, until

pytestmark = pytest.mark.local_cluster(replicas=1)


@pytest.mark.parametrize(
    ("headers", "status"),
    [
        ({"Host": "localhost:9", "Origin": "http://localhost:9"}, 200),
        ({"Host": "[::1]:9", "Sec-Fetch-Site": "same-origin"}, 200),
        ({"Host": "other.example:9", "Origin": "http://other.example:9"}, 403),
        ({"Host": "localhost:9", "Origin": "http://localhost:10"}, 403),
        ({"Origin": "null"}, 403),
        ({"Sec-Fetch-Site": "same-site"}, 403),
        ({"X-Long": "x" * HTTP_HEAD_BYTES_MAXIMUM}, 431),
    ],
)
def test_headers(http: Http, headers: dict[str, str], status: int) -> None:
    """A foreign page is refused even with a valid token."""
    assert http("GET /v1/keys", None, headers).status == status


def sent(http: Http, data: bytes) -> bytes:
    """All that the gateway answers until it closes the connection."""
    with (
        socket.create_connection(("127.0.0.1", http.port), TIMEOUT_S) as connection,
        suppress(ConnectionError),
    ):
        connection.sendall(data)
        return b"".join(iter(lambda: connection.recv(4_096), b""))
    return b""


def test_a_request_that_is_not_http(http: Http) -> None:
    """This error is JSON too."""
    assert b'{"error": "the request is not valid' in sent(http, b"GET /a b HTTP/1.1\r\n\r\n")


def test_stalled_requests_end(http: Http, monkeypatch: pytest.MonkeyPatch) -> None:
    """Half a body is not stored."""
    monkeypatch.setattr(requests, "HTTP_TRANSFER_TIMEOUT_S", 0.1)
    assert http("PUT /v1/keys/half", b"a", {"Content-Length": "2"}).status == 408
    assert http("GET /v1/keys/half").status == 404
    monkeypatch.setattr(connections, "HTTP_TRANSFER_TIMEOUT_S", 0.1)
    assert sent(http, b"GET /livez HTTP/1.1\r\nHo") == b""


def test_a_watcher_that_never_reads_is_disconnected(
    http: Http, client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Its memory is freed."""
    with http.watch("prefix=unread"):
        monkeypatch.setattr(connections, "HTTP_TRANSFER_TIMEOUT_S", 2)
        for _ in range(3):
            client.put("unread", bytes(1_000_000))
        until(lambda: http.gauge("watches") == 0)


def test_unread_answers_make_room(
    http: Http, client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The caller that has stalled loses its answer, and not the next one."""
    monkeypatch.setattr(connections, "HTTP_BUFFER_BYTES_MAXIMUM", 1)
    client.transact(put=dict.fromkeys(["large/a", "large/b"], bytes(1_000_000)))
    with http.open("GET /v1/keys?prefix=large/") as stalled:
        response = stalled.getresponse()
        with http.open("GET /v1/keys?prefix=large/") as second:
            waiting = second.getresponse()
            # An answer that is read while it is written may never need room.
            assert http("GET /livez").status == 200
            assert len(json.load(waiting)["items"]) == 2
        with pytest.raises((IncompleteRead, ConnectionError)):
            response.read()


def test_the_limit_of_connections(http: Http, monkeypatch: pytest.MonkeyPatch) -> None:
    """Idle connections make room, busy ones don't."""
    monkeypatch.setattr(connections, "HTTP_CONNECTIONS_MAXIMUM", 2)
    with (
        socket.create_connection(("127.0.0.1", http.port), TIMEOUT_S) as idle,
        http.watch("prefix=a"),
        http.watch("prefix=a"),
    ):
        assert idle.recv(1) == b""
        assert sent(http, b"").startswith(b"HTTP/1.1 429")


def test_the_limits_of_watches_and_waiting_locks(
    local: LocalCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A browser gets an event instead of the status, so that it tries again."""
    monkeypatch.setattr(shared_state, "HTTP_WATCHES_MAXIMUM", 1)
    monkeypatch.setattr(shared_state, "HTTP_LOCK_WAITS_MAXIMUM", 1)
    with LocalGateway(local, port=0) as gateway:
        http = Http(gateway.port, gateway.token)
        with http.watch("prefix=a") as first, http.watch("prefix=a") as second:
            assert (next(first).name, next(second).name) == ("ready", "unavailable")
            assert http("GET /v1/watch").status == 429
        http("POST /v1/locks/a?ttl=100")
        with http.open("POST /v1/locks/a?wait=100"):
            until(lambda: http.gauge("waiting_locks") == 1)
            assert http("POST /v1/locks/a?wait=100").status == 429
            assert http("POST /v1/locks/b").status == 200
