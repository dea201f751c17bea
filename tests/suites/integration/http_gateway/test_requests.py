"""Keys, transactions, locks, state machines and status through a real gateway."""

import asyncio
import gc
import json
from concurrent.futures import ThreadPoolExecutor
from queue import SimpleQueue
from urllib.parse import quote

import pytest
import uvloop

from raftudp import Client, LocalCluster, LockHeld
from raftudp.gateways.http.local_gateway import LocalGateway
from raftudp.limits import KEY_BYTES_MAXIMUM, VALUE_BYTES_MAXIMUM
from tests.suites.integration.http_gateway.callers import Http, answer_of, until

NOTES = "tests.suites.integration.http_gateway.notes:Notes"
pytestmark = pytest.mark.local_cluster(replicas=1, machine=NOTES)


@pytest.mark.parametrize(
    "key", [b"colour", b"a//b/", b"..", b"a b+c%2F?#", b"a\nb\n", b"\xff\0", "ü".encode()]
)
def test_keys_are_exact_bytes(http: Http, client: Client, key: bytes) -> None:
    """A path, a parameter and the Python client name the same key."""
    written = http(f"PUT /v1/keys/{quote(key)}", key)
    assert client.get(key) == (key, key, written["revision"])
    read = http(f"GET /v1/keys?key={quote(key)}")
    assert (read.body, read.headers["ETag"]) == (key, written.headers["ETag"])
    assert http(f"DELETE /v1/keys?key={quote(key)}")["found"] is True
    assert http(f"GET /v1/keys/{quote(key)}").status == 404


@pytest.mark.parametrize(
    ("value", "kind"),
    [
        (b"<script>alert(1)</script>", "text/plain"),
        (b"\xef\xbb\xbfa=1&b\r\n", "text/plain"),
        (b"", "text/plain"),
        pytest.param(b"\xff" * VALUE_BYTES_MAXIMUM, "application/octet-stream", id="largest"),
    ],
)
def test_a_value_never_runs_as_a_page(http: Http, value: bytes, kind: str) -> None:
    """It comes back unchanged, whatever type it was written with."""
    http("PUT /v1/keys/page.html", value, {"Content-Type": "text/html"})
    read = http("GET /v1/keys/page.html")
    assert (read.body, read.headers.get_content_type()) == (value, kind)
    assert read.headers["X-Content-Type-Options"] == "nosniff"


def test_conditions(http: Http) -> None:
    """If-Match and If-None-Match work as HTTP defines them."""
    put, delete, get = (f"{method} /v1/keys/c" for method in ("PUT", "DELETE", "GET"))
    assert http(put, b"0", {"If-Match": "*"}).status == 412
    first = http(put, b"1", {"If-None-Match": "*"}).headers["ETag"]
    assert http(put, b"0", {"If-None-Match": "*"}).status == 412
    assert http(get, None, {"If-None-Match": first}).status == 304
    second = http(put, b"2", {"If-Match": f'"x", {first}'}).headers["ETag"]
    for wrong in (first, "", "7", f'"{"0" * 32}{second[33:]}'):
        assert http(put, b"0", {"If-Match": wrong}).status == 412
        assert http(delete, None, {"If-Match": wrong}).status == 412
    assert http(get).body == b"2"
    assert http(delete, None, {"If-Match": second})["found"] is True


def test_conditional_writes_lose_no_update(http: Http) -> None:
    """Four callers count to 40."""

    def increment(_: int) -> None:
        while True:
            read = http("GET /v1/keys/n")
            condition = {"If-Match": read.headers["ETag"]}
            if http("PUT /v1/keys/n", str(int(read.body) + 1), condition).status == 200:
                return

    http("PUT /v1/keys/n", b"0")
    with ThreadPoolExecutor(4) as threads:
        list(threads.map(increment, range(40)))
    assert http("GET /v1/keys/n").body == b"40"


def test_time_to_live(http: Http, client: Client) -> None:
    """It works with and without a condition."""
    http("PUT /v1/keys/t1?ttl=600", b"")
    http("PUT /v1/keys/t2?ttl=10m", b"", {"If-None-Match": "*"})
    assert client.lifetime("t1") and client.lifetime("t2")


def test_lists_come_in_pages(http: Http, client: Client) -> None:
    """A page ends at the limit, or after a megabyte."""
    client.transact(put={f"list/{number:04}": b"\xff" for number in range(1_002)})
    first = http("GET /v1/keys?prefix=list/&after=&limit=")
    assert (len(first["items"]), first["more"]) == (1_000, True)
    assert first["items"][0]["value"] == {"base64": "/w=="}
    assert first["items"][0]["etag"] == http("HEAD /v1/keys/list/0000").headers["ETag"]
    last = http("GET /v1/keys?prefix=list/&after=list/0999&limit=2")
    assert [item["key"] for item in last["items"]] == ["list/1000", "list/1001"]
    assert not last["more"]
    for name in "abc":
        client.put(f"large/{name}", "x" * 600_000)
    large = http("GET /v1/keys?prefix=large/")
    assert (len(large["items"]), large["more"]) == (2, True)


def test_transactions(http: Http, client: Client) -> None:
    """All changes are made, or none."""
    done = http("POST /v1/transaction", {"put": {"x": "1", "y": "2", "z": "3"}})
    expect = {"x": "1", "y": done["revision"], "z": {"etag": done["etag"]}, "absent": None}
    changes = {"put": [{"key": {"base64": "/g=="}, "value": "é"}], "delete": ["x"]}
    for key in expect:
        wrong = {"expect": {**expect, key: "other"}, **changes}
        assert http("POST /v1/transaction", wrong).status == 412
    body = json.dumps({"expect": expect, **changes}, ensure_ascii=False).encode("utf-16")
    assert http("POST /v1/transaction", body).status == 200
    assert (client.get("x"), client.get(b"\xfe").value) == (None, "é".encode())


@pytest.mark.parametrize(
    ("request_line", "body", "status", "words"),
    [
        ("PUT /v1/keys/bad?tll=3", b"", 400, "use key, ttl"),
        ("PUT /v1/keys/bad?ttl=nan", b"", 400, "seconds"),
        ("PUT /v1/keys/bad?key=b", b"", 400, "one key"),
        ("PUT /v1/keys?key=bad&key=b", b"", 400, "twice"),
        ("DELETE /v1/keys?prefix=", None, 400, "unknown"),
        (f"GET /v1/keys/{'k' * (KEY_BYTES_MAXIMUM + 1)}", None, 400, "4,096"),
        ("PUT /v1/keys/bad", bytes(VALUE_BYTES_MAXIMUM + 1), 413, "1,572,864"),
        ("PUT /v1/keys/bad", [bytes(VALUE_BYTES_MAXIMUM), b"x"], 413, "1,572,864"),
        ("GET /v1/keys?limit=1001", None, 400, "1,000"),
        ("GET /v1/watch?after=7", None, 400, "not a position"),
        ("POST /v1/keys/bad", b"", 405, "PUT"),
        ("GET /v2/keys", None, 404, "openapi"),
        ("POST /v1/transaction", b"[" * 200_000, 400, "not JSON"),
        ("POST /v1/transaction", {"put": {"bad": 1}}, 400, "TEXT"),
        ("POST /v1/transaction", {"put": {"bad": "\ud800"}}, 400, "TEXT"),
        ("POST /v1/transaction", {"put": {"bad": ""}, "expected": {}}, 400, "use expect"),
        ("POST /v1/transaction", {"put": {"bad": ""}, "lock": None}, 400, "write lock"),
        ("POST /v1/transaction", {"put": {"bad": ""}, "expect": {"a": 2**70}}, 400, "revision"),
        ("POST /v1/locks/bad", {"ttl": 60}, 400, "into the URL"),
        ("PUT /v1/locks/bad?token=1", None, 400, "ttl"),
        ("DELETE /v1/locks/bad", None, 400, "fencing token"),
    ],
    ids=lambda value: ascii(value)[:30],
)
def test_errors_say_what_to_do(
    http: Http, request_line: str, body: object, status: int, words: str
) -> None:
    """Nothing is changed."""
    answer = http(request_line, body)
    assert (answer.status, answer["outcome"]) == (status, "not done")
    assert words in answer["error"]
    assert http("GET /v1/keys/bad").status == 404


def test_a_lock_belongs_to_no_gateway(http: Http, local: LocalCluster, client: Client) -> None:
    """It outlives the gateway that took it, and excludes Python clients."""
    with LocalGateway(local, port=0) as other:
        token = Http(other.port, other.token)("POST /v1/locks/job?ttl=100&owner=me")["token"]
    assert http("GET /v1/locks?prefix=job")["locks"] == [
        {"name": "job", "owner": "me", "token": token}
    ]
    with pytest.raises(LockHeld), client.lock("job", wait=False):
        pass
    assert http("POST /v1/locks/job").status == 409
    assert http(f"DELETE /v1/locks/job?token={token + 1}").status == 409
    assert http(f"PUT /v1/locks/job?token={token}&ttl=1h").status == 200
    before_s = client.lifetime("raftudp/lock/job")
    assert http(f"PUT /v1/locks/job?token={token}&ttl=2").status == 200
    assert client.lifetime("raftudp/lock/job") == pytest.approx(before_s, abs=120)
    assert before_s > 3_000
    guarded = {"put": {"result": "1"}, "lock": {"name": "job", "token": token}}
    assert http("POST /v1/transaction", guarded).status == 200
    assert http("POST /v1/transaction", {**guarded, "expect": {"result": None}}).status == 412
    with http.open("POST /v1/locks/job?wait=60&ttl=100") as waiting:
        until(lambda: http.gauge("waiting_locks") == 1)
        assert http(f"DELETE /v1/locks/job?token={token}").status == 200
        assert answer_of(waiting)["token"] > token
    assert http("POST /v1/transaction", guarded).status == 409
    assert http(f"PUT /v1/locks/job?token={token}&ttl=5").status == 409


def test_the_gateway_does_not_renew_a_lock(http: Http) -> None:
    """The lock of a caller that has gone ends."""
    token = http("POST /v1/locks/short?ttl=1")["token"]
    assert http("POST /v1/locks/short?wait=50")["token"] > token


def test_a_caller_that_disconnects_stops_waiting(http: Http, client: Client) -> None:
    """It does not get the lock later."""
    with client.lock("left", ttl=100):
        with http.open("POST /v1/locks/left?wait=600&ttl=600"):
            until(lambda: http.gauge("waiting_locks") == 1)
        until(lambda: http.gauge("waiting_locks") == 0)
    assert http("POST /v1/locks/left?wait=50").status == 200


def test_own_state_machine(http: Http) -> None:
    """A rejected command is not a failure of the cluster."""
    assert http("POST /v1/call", b"note").status == 200
    assert http("POST /v1/ask").body == b"note"
    rejected = http("POST /v1/call", b"")
    assert (rejected.status, rejected["error"]) == (422, "a note can't be empty")


def test_status_and_health(http: Http) -> None:
    """Probes need no token, and metrics name no key."""
    (server,) = http("GET /v1/status")["servers"]
    assert (server["name"], server["role"]) == ("ss-0", "leader")
    assert http("GET /v1/why")["cause"] == "none"
    http("GET /v1/keys/private")
    anybody = Http(http.port)
    until(lambda: anybody("GET /readyz").status == anybody("GET /livez").status == 200)
    metrics = anybody("GET /metrics").body
    assert b'route="/v1/keys/{key}",status="404"' in metrics and b"private" not in metrics


def test_a_local_server_runs_as_the_commands_do(gateway: LocalGateway) -> None:
    """`raftudp up` has the same event loop as `raftudp http`, and collects garbage as rarely."""
    loops: SimpleQueue[asyncio.AbstractEventLoop] = SimpleQueue()
    gateway._call(lambda _: loops.put(asyncio.get_running_loop()))
    assert isinstance(loops.get(), uvloop.Loop)
    assert gc.get_threshold()[0] >= 10_000
