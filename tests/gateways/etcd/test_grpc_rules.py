"""The rules of gRPC's documents on HTTP/2 and on compression, and JSON over HTTP/2."""

import asyncio
import gzip
import tracemalloc
import zlib
from urllib.parse import unquote

import pytest

from raftudp.core.store.commands import Put
from raftudp.gateways.etcd.etcd_settings import EtcdSettings
from raftudp.gateways.etcd.loading import etcd_api
from raftudp.gateways.etcd.protocol.messages import pb
from raftudp.gateways.etcd.transport.http2_request import DISCARD_S
from raftudp.limits import ETCD_HEAD_BYTES_MAXIMUM, ETCD_MESSAGE_BYTES_MAXIMUM, MIB
from tests.gateways.etcd.raw_http2 import (
    CREATE,
    DATA,
    END_STREAM,
    INITIAL_WINDOW,
    PUT,
    READ,
    WATCH,
    Error,
    RawClient,
    Response,
    frame,
    grpc_fields,
    json_fields,
    message,
    prefixed,
    put,
    reset,
)
from tests.gateways.http.world import GatewayWorld, Served
from tests.in_memory_async_client import Pause

PLAIN = pb.PutRequest(key=b"a", value=b"value" * 100).SerializeToString()
PACKED = gzip.compress(PLAIN)
GZIP = grpc_fields("KV/Put", {"grpc-encoding": "gzip"})
JSON_CREATE = b'{"create_request": {"key": "YQ=="}}'


def is_cancelled_in_time(response: Response) -> bool:
    return response.status == 4 or response.reset == Error.CANCEL


def test_the_form_of_an_answer(client: RawClient) -> None:
    """The status is in the trailers. An error before the first message needs only one block."""
    answer = client.call()
    error = client.call(PUT, put(b""))
    for response in (answer, error):
        assert response.headers[":status"] == "200" and response.is_complete
        assert response.headers["content-type"].startswith("application/grpc")
    assert answer.trailers["grpc-status"] == "0" and "grpc-status" not in answer.headers
    assert len(answer.messages(pb.RangeResponse)) == 1
    assert (error.status, error.body, error.trailers) == (3, b"", {})
    assert unquote(error.headers["grpc-message"]) == "etcdserver: key is not provided"


@pytest.mark.parametrize(
    "changes",
    [
        {"content-type": "application/grpc+proto"},
        {"content-type": "application/grpc; charset=utf-8"},
        {"te": None},
        {":scheme": "https", ":authority": "etcd-endpoints://0xc000/#initially=[a:1;b:2]"},
        {"grpc-encoding": "identity", "grpc-accept-encoding": "snappy,gzip"},
        {"trace-bin": "AAE,AAE=", "user-agent": "grpc-go/1.0", "grpc-message-type": "a.B"},
        *({"grpc-timeout": f"99999999{unit}"} for unit in "HMSmu"),
        *({"grpc-timeout": timeout} for timeout in ("1H", "1M", "00000060S")),
    ],
    ids=str,
)
def test_valid_headers(peer: RawClient, changes: dict[str, str | None]) -> None:
    """The call is answered."""
    assert peer.call(grpc_fields("KV/Range", changes)).status == 0


@pytest.mark.parametrize(
    "changes",
    [
        {":method": "GET"},
        {":method": "PUT"},
        {":path": "/etcdserverpb.KV/put"},
        {":path": "/etcdserverpb.KV/Put?a"},
        {"content-type": "text/plain"},
        {"content-type": None},
        {"content-type": "application/grpc-web"},
        *({"grpc-timeout": text} for text in ("", "S", "5", "5s", "-5S", "1.5S", "1_0S", "+5S")),
        {"grpc-timeout": "9" * 5_000 + "S"},
    ],
    ids=lambda changes: str(changes)[:50],
)
def test_invalid_headers(peer: RawClient, changes: dict[str, str | None]) -> None:
    """The call fails and is not executed. A client without gRPC sees that in the status of HTTP."""
    response = peer.call(grpc_fields("KV/Put", changes), put(b"a"))
    assert response.status != 0 and peer.world.store.value(b"a") is None
    assert "content-type" not in changes or int(response.headers[":status"]) >= 400
    assert peer.works()


@pytest.mark.parametrize("timeout", ["0S", "1n", "1000u", "5m"])
@pytest.mark.parametrize("phase", ["request", "cluster", "watch"])
def test_a_call_ends_at_its_deadline(
    served: Served, client: RawClient, timeout: str, phase: str
) -> None:
    """Whatever it waits for."""
    served.client.before = Pause(lambda operation: "held" in repr(operation))
    name, body = {
        "request": ("KV/Put", put(b"a")[:6]),
        "cluster": ("KV/Put", put(b"held")),
        "watch": ("Watch/Watch", CREATE),
    }[phase]
    fields = grpc_fields(name, {"grpc-timeout": timeout})
    assert is_cancelled_in_time(
        client.response(client.begin(fields, body, ends=phase == "cluster"))
    )
    assert client.works()


def test_a_deadline_in_the_middle_of_a_message(world: GatewayWorld, client: RawClient) -> None:
    """The call ends although its window stays closed."""
    world.store.write(Put(b"a", bytes(1_000)))
    assert client.works()
    client.change(INITIAL_WINDOW, 100)
    assert is_cancelled_in_time(client.call(grpc_fields("KV/Range", {"grpc-timeout": "50m"})))


@pytest.mark.parametrize(
    "body", [prefixed(PACKED, 1), prefixed(PLAIN)], ids=["compressed", "not compressed"]
)
def test_a_request_with_gzip(world: GatewayWorld, client: RawClient, body: bytes) -> None:
    """Each message says whether it is compressed."""
    assert client.call(GZIP, body).status == 0 and world.store.value(b"a") == b"value" * 100


def test_each_message_of_a_stream_is_compressed_by_itself(client: RawClient) -> None:
    """They may be cut anywhere."""
    body = 2 * (prefixed(gzip.compress(CREATE[5:]), 1) + CREATE)
    stream = client.begin(grpc_fields("Watch/Watch", {"grpc-encoding": "gzip"}), b"", ends=False)
    client.send(*(frame(DATA, 0, stream, body[at : at + 7]) for at in range(0, len(body), 7)))
    client.until(lambda: len(client.responses[stream].messages(pb.WatchResponse)) == 4)


@pytest.mark.parametrize(
    ("encoding", "body", "code"),
    [
        ("snappy", prefixed(PACKED, 1), 12),
        (None, prefixed(PACKED, 1), 13),
        ("identity", prefixed(PACKED, 1), 13),
        ("gzip", prefixed(PLAIN, 1), 13),
        ("gzip", prefixed(PACKED[:-1], 1), 13),
        ("gzip", prefixed(PACKED[:-8] + bytes(8), 1), 13),
        ("gzip", prefixed(PACKED + b"rest", 1), 13),
        ("gzip", prefixed(zlib.compress(PLAIN), 1), 13),
        ("gzip", prefixed(PACKED, 2), 13),
        (None, prefixed(PLAIN, 128), 13),
    ],
    ids=[
        *("unknown", "unnamed", "identity", "plain", "cut", "checksum", "rest", "zlib"),
        *("flag 2", "flag 128"),
    ],
)
def test_invalid_compression(peer: RawClient, encoding: str | None, body: bytes, code: int) -> None:
    """The answer to an unknown encoding names those that the gateway has."""
    response = peer.call(grpc_fields("KV/Put", {"grpc-encoding": encoding}), body)
    assert response.status == code and peer.world.store.value(b"a") is None
    assert code != 12 or "gzip" in response.headers["grpc-accept-encoding"].split(",")
    assert peer.works()


@pytest.mark.parametrize("name", ["KV/Put", "Cluster/MemberList", "Watch/Watch"])
def test_a_compression_bomb(client: RawClient, name: str) -> None:
    """The limit of a message also holds after its decompression, which stops there."""
    bomb = prefixed(gzip.compress(bytes(15 * MIB)), 1)
    tracemalloc.start()
    try:
        assert client.call(grpc_fields(name, {"grpc-encoding": "gzip"}), bomb).status == 8
        assert tracemalloc.get_traced_memory()[1] < 3 * ETCD_MESSAGE_BYTES_MAXIMUM
    finally:
        tracemalloc.stop()


def test_a_message_beyond_the_limit_is_refused_by_its_prefix(client: RawClient) -> None:
    """The gateway then asks the client to stop sending (RFC 9113, 8.1)."""
    response = client.response(client.begin(PUT, b"\0\xff\xff\xff\xff", ends=False))
    client.until(lambda: response.reset is not None)
    assert (response.status, response.reset) == (8, Error.NONE)


def test_a_watch_goes_on_after_its_last_request(world: GatewayWorld, client: RawClient) -> None:
    """As in etcd."""
    response = client.responses[client.begin(WATCH, CREATE)]
    client.until(lambda: response.body)
    world.store.write(Put(b"a", b""))
    client.until(lambda: len(response.messages(pb.WatchResponse)) == 2)


def test_renewals_end_after_their_last_request(client: RawClient) -> None:
    """Each is answered before that."""
    renewal = message(pb.LeaseKeepAliveRequest(ID=5))
    response = client.call(grpc_fields("Lease/LeaseKeepAlive"), 3 * renewal)
    assert response.status == 0 and len(response.messages(pb.LeaseKeepAliveResponse)) == 3


@pytest.mark.parametrize("ending", ["reset", "close"])
@pytest.mark.parametrize(
    ("fields", "body"),
    [
        (WATCH, CREATE),
        (json_fields("POST /v3/watch"), JSON_CREATE),
        (PUT, put(b"a")[:6]),
        (json_fields("POST /v3/kv/put"), b"{"),
    ],
    ids=["watch", "JSON watch", "put", "JSON put"],
)
def test_a_cancelled_call_leaves_no_task(
    world: GatewayWorld, client: RawClient, fields: list[tuple[str, str]], body: bytes, ending: str
) -> None:
    """Also if its connection just ends."""
    first = client.begin(WATCH, CREATE, ends=False)  # it starts the tasks that all watches share
    client.until(lambda: client.responses[first].body)
    assert client.works()
    tasks = asyncio.all_tasks(world.loop)
    stream = client.begin(fields, body, ends=False)
    assert client.works() and not client.responses[stream].has_ended
    if ending == "reset":
        client.send(reset(stream))
    else:
        client.socket.close()
    world.until(lambda: len(asyncio.all_tasks(world.loop)) <= len(tasks))


@pytest.mark.parametrize(
    "request_line", ["GET /version", "GET /health", "GET /livez?a=b", "GET /v3/kv/put", "GET /a"]
)
def test_other_paths_answer_as_with_http_1(
    served: Served, client: RawClient, request_line: str
) -> None:
    """Also with an error."""
    response = client.call(json_fields(request_line), b"")
    wanted = served(request_line)
    assert (int(response.headers[":status"]), response.body) == (wanted.status, wanted.body)
    assert response.headers["content-type"] == wanted.headers["content-type"]
    assert int(response.headers.get("content-length", len(wanted.body))) == len(wanted.body)


def test_head_has_no_body(client: RawClient) -> None:
    """RFC 9110, 9.3.2."""
    response = client.call(json_fields("HEAD /version"), b"")
    assert response.is_complete and not response.body


def test_json_and_grpc_share_a_connection(client: RawClient) -> None:
    """The metrics count both."""
    fields = json_fields("POST /v3/kv/put", {"content-type": "application/json"})
    assert client.call(fields, b'{"key": "YQ==", "value": "Yg=="}').headers[":status"] == "200"
    assert client.call(body=READ).messages(pb.RangeResponse)[0].kvs[0].value == b"b"
    metrics = client.call(json_fields("GET /metrics"), b"").body
    for name in (b"Put", b"Range"):
        assert b'route="/etcdserverpb.KV/%s",status="200"} 1' % name in metrics


def test_a_large_request_in_json(world: GatewayWorld, client: RawClient) -> None:
    """It needs no content-length, and is larger than the window."""
    body = b'{"key": "YQ==", "value": "%s"}' % (b"AAAA" * 100_000)
    assert client.call(json_fields("POST /v3/kv/put"), body).headers[":status"] == "200"
    assert world.store.value(b"a") == bytes(300_000)


@pytest.mark.parametrize("is_sent", [True, False])
def test_an_early_error_in_json_waits_for_the_body(client: RawClient, is_sent: bool) -> None:
    """curl shows no answer that is followed by a reset. The gateway does not wait for long."""
    fields = json_fields("POST /v3/kv/put", {"authorization": "wrong", "content-length": "200000"})
    stream = client.begin(fields, bytes(200_000 if is_sent else 1), ends=is_sent)
    assert client.works()
    client.world.skip(DISCARD_S)
    response = client.response(stream)
    assert response.headers[":status"] == "401" and response.objects()[0]["code"] == 16
    assert client.works() and response.reset == (None if is_sent else Error.NONE)


def test_an_error_in_a_stream_of_json_does_not_wait(client: RawClient) -> None:
    """Its request has no announced end."""
    fields = json_fields("POST /v3/watch", {"authorization": "wrong"})
    response = client.responses[client.begin(fields, JSON_CREATE, ends=False)]
    assert client.works() and client.works() and response.is_complete


def test_a_stream_of_json_goes_both_ways(world: GatewayWorld, client: RawClient) -> None:
    """Each object arrives at once, and the next request may follow later."""
    stream = client.begin(json_fields("POST /v3/watch"), JSON_CREATE, ends=False)
    response = client.responses[stream]
    client.until(response.objects)
    client.send(frame(DATA, END_STREAM, stream, JSON_CREATE))
    client.until(lambda: len(response.objects()) == 2)
    world.store.write(Put(b"a", b""))
    client.until(lambda: len(response.objects()) == 4)
    assert ["events" in one["result"] for one in response.objects()] == [False, False, True, True]


def test_a_stream_of_json_ends(client: RawClient) -> None:
    """After the answer to its last request."""
    response = client.call(json_fields("POST /v3/lease/keepalive"), b'{"ID": 5} {"ID": 6}')
    assert [one["result"]["ID"] for one in response.objects()] == ["5", "6"]
    assert response.is_complete


@pytest.mark.parametrize(
    ("changes", "status"),
    [
        ({}, "200"),
        ({"origin": "http://other.test"}, "403"),
        ({":authority": "other.test"}, "403"),
        ({":authority": "other.test", "host": "localhost"}, "403"),
    ],
    ids=str,
)
def test_pages_of_other_sites_are_refused(
    world: GatewayWorld, changes: dict[str, str], status: str
) -> None:
    """A browser speaks HTTP/2 too, and could use the rights of callers without a token."""
    client = RawClient(
        world, world.gateway(api=etcd_api(EtcdSettings(anonymous_token="administrator")))
    )
    fields = json_fields("POST /v3/kv/put", {"authorization": None, **changes})
    response = client.call(fields, b'{"key": "YQ=="}')
    if "host" not in changes:  # two different names may count as malformed
        assert response.headers[":status"] == status
    assert (world.store.value(b"a") is not None) == (status == "200")


def test_a_request_without_a_token_must_be_small(client: RawClient) -> None:
    """A login is read before its caller is known. It is refused for its announced size."""
    fields = grpc_fields("Auth/Authenticate", {"token": None})
    only_the_prefix = b"\0" + (ETCD_HEAD_BYTES_MAXIMUM + 1).to_bytes(4)

    response = client.call(fields, only_the_prefix)

    assert response.status == 8
    assert str(ETCD_HEAD_BYTES_MAXIMUM) in response.headers["grpc-message"]
