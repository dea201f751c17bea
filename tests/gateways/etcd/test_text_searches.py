"""Scripts for etcd search its answers as text, with `grep` or a comparison of strings."""

import json
import re
from base64 import b64encode
from functools import partial

import pytest

from raftudp import AsyncClient, NoAnswer
from raftudp.core.store.commands import Put
from tests.gateways.http.world import ADMINISTRATOR_TOKEN, GatewayWorld, Served
from tests.in_memory_async_client import failing

TOKEN = {"Authorization": ADMINISTRATOR_TOKEN}
PREFIX = {"key": "YQ==", "range_end": "Yg=="}
TAKE_LOCK = {
    "compare": [{"key": "bG9jaw==", "target": "CREATE", "create_revision": 0}],
    "success": [{"request_put": {"key": "bG9jaw=="}}, {"request_range": PREFIX}],
}


def assert_compact(body: bytes) -> None:
    """Each line is a JSON object without spaces between its parts."""
    lines = body.decode().splitlines()
    assert body.endswith(b"}\n")
    assert lines == [json.dumps(json.loads(line), separators=(",", ":")) for line in lines]


def put_keys(world: GatewayWorld, size_bytes: int) -> None:
    for key in (b"a1", b"a2"):
        world.store.write(Put(key, bytes(size_bytes)))


def test_probes_can_be_compared_whole(served: Served) -> None:
    assert served("GET /health").body == b'{"health":"true","reason":""}'
    assert re.fullmatch(
        rb'{"etcdserver":"[\d.]+","etcdcluster":"[\d.]+"}', served("GET /version").body
    )


def test_health_without_a_leader(served: Served) -> None:
    served.client.before = failing(NoAnswer("no answer", "silent"), lambda _: True)
    answer = served("GET /health")
    assert (answer.status, answer.body) == (503, b'{"health":"false","reason":"RAFT NO LEADER"}')


@pytest.mark.parametrize("size_bytes", [1, 5_000, 100_000], ids=["small", "in steps", "large"])
@pytest.mark.parametrize(
    ("path", "fields", "searched"),
    [
        ("kv/txn", TAKE_LOCK, b'"succeeded":true'),
        ("kv/range", PREFIX, b'"count":"2"'),
        ("kv/deleterange", {**PREFIX, "prev_kv": True}, b'"deleted":"2"'),
    ],
)
def test_an_answer_has_no_spaces(
    world: GatewayWorld, served: Served, path: str, fields: object, searched: bytes, size_bytes: int
) -> None:
    put_keys(world, size_bytes)
    body = served(f"POST /v3/{path}", fields, TOKEN).body

    assert searched in body
    assert b'"value":"%b"' % b64encode(bytes(size_bytes)) in body
    assert_compact(body)


def test_a_stream_has_no_spaces(world: GatewayWorld, served: Served) -> None:
    """Its last object is the error with which the gateway stops."""
    put_keys(world, 1)
    watch = served.begin("POST /v3/watch", {"create_request": PREFIX}, TOKEN)
    watch.until(lambda: watch.answers and b"created" in watch.answers[0].body)

    served("POST /v3/kv/deleterange", PREFIX, TOKEN)
    watch.until(lambda: b"DELETE" in watch.answers[0].body)
    served.gateway.stopping.set()
    body = watch.answer().body

    assert b'"created":true' in body and b'"type":"DELETE"' in body and b'{"error":{' in body
    assert_compact(body)


def test_an_error_has_no_spaces(served: Served) -> None:
    """That also holds for a wrong method, and for bytes that are no HTTP."""
    assert b'"code":11,' in served("POST /v3/kv/range", {**PREFIX, "revision": 2**60}, TOKEN).body
    for answer in (
        served("POST /v3/kv/put", b"{", TOKEN),
        served("GET /v3/kv/put"),
        served.connect(b"GET / HTTP/1.1\r\nno header\r\n\r\n").answer(),
    ):
        assert answer.status >= 400
        assert_compact(answer.body)


def test_metrics_of_etcd_have_whole_numbers(world: GatewayWorld, served: Served) -> None:
    served.client.status = partial(AsyncClient.status, served.client)
    world.skip(3)
    lines = served("GET /metrics").body.decode().splitlines()

    assert "etcd_server_has_leader 1" in lines
    assert "etcd_server_leader_changes_seen_total 1" in lines
    assert "raftudp_http_ready 1.0" in lines
