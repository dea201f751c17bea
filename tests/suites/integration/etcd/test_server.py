"""What random requests don't reach: time, sizes, slow callers, invalid input, and stopping."""

import json
import socket
import sys
from contextlib import ExitStack
from typing import Any

import grpc
import pytest

from raftudp import LocalCluster
from raftudp.limits import MIB
from tests.child_programs import run_program
from tests.suites.integration.etcd.clients import Grpc, Json
from tests.suites.integration.etcd.servers import OPEN, server, server_process, tcp_ports
from tests.suites.integration.http_gateway.callers import TIMEOUT_S, Http, until


def below(prefix: bytes) -> dict[str, Any]:
    return {"key": prefix + b"/", "range_end": prefix + b"0"}


def test_a_lease_ends_with_all_its_keys_at_one_revision(client: Grpc) -> None:
    """After that, it can't be renewed."""
    with client.stream("Watch") as watch, client.stream("LeaseKeepAlive") as renewals:
        watch.ask(create_request={**below(b"lease"), "filters": ["NOPUT"]})
        lease = client("LeaseGrant", TTL=5).ID
        puts = [{"request_put": {"key": b"lease/%d" % one, "lease": lease}} for one in range(3)]
        client("Txn", success=puts)
        events = watch.receive().events
        assert [event.kv.key for event in events] == [b"lease/0", b"lease/1", b"lease/2"]
        assert len({event.kv.mod_revision for event in events}) == 1
        assert renewals.ask(ID=lease).TTL == 0


def test_large_values_and_a_slow_watcher(client: Grpc, port: int) -> None:
    """A caller that reads late gets every event, and does not hold up another one."""
    values = [bytes([number]) * (MIB if number < 2 else 100_000) for number in range(30)]
    with Grpc(port) as other, other.stream("Watch") as slow, client.stream("Watch") as fast:
        for stream in (slow, fast):
            stream.ask(create_request=below(b"large"))
        for number, value in enumerate(values):
            client("Put", key=b"large/%02d" % number, value=value)
            assert fast.events(1)[0].kv.value == value
        assert [event.kv.value for event in slow.events(len(values))] == values
        assert [item.value for item in client("Range", **below(b"large")).kvs] == values

        slow.ask(cancel_request={})
        slow.ask(create_request={**below(b"large"), "prev_kv": True, "fragment": True})
        assert len(client("DeleteRange", **below(b"large"), prev_kv=True).prev_kvs) == len(values)
        parts = [slow.receive()]
        while parts[-1].fragment:
            parts.append(slow.receive())
        assert len(parts) > 2
        assert [event.prev_kv.value for part in parts for event in part.events] == values


def test_watches_count_for_the_limit_until_they_end(local: LocalCluster) -> None:
    """One more is refused, and its stream goes on."""
    most = 2_000
    options = (*OPEN, "--watches-per-token", f"administrator={most}")
    with server(local, *options) as port, Grpc(port) as client:
        with client.stream("Watch") as stream:
            for number in range(most + 1):
                stream.send(create_request={"key": b"many/%d" % number})
            *created, refused = (stream.receive() for _ in range(most + 1))
            assert [response.watch_id for response in created] == list(range(most))
            assert "too many requests" in refused.cancel_reason
            client("Put", key=b"many/700")
            assert stream.receive().watch_id == 700
        until(lambda: Http(port).gauge("watches") == 0)
        with Json(port).open("/v3/watch", '{"create_request": {"key": "YQ=="}}') as response:
            response.readline()
            until(lambda: Http(port).gauge("watches") == 1)
        until(lambda: Http(port).gauge("watches") == 0)


def test_many_watches_resume_and_get_the_next_event(client: Grpc) -> None:
    """Each gets both events once and in order, although they are large for one stream."""
    count = 1_500
    values = [bytes(300), bytes(2_000)]
    first = client("Put", key=b"crowd/a", value=values[0]).header.revision
    got: dict[int, list[bytes]] = {number: [] for number in range(count)}
    with client.stream("Watch") as stream:
        for _ in range(count):
            stream.send(create_request={**below(b"crowd"), "start_revision": first})
        for number in range(3 * count):
            if number == count:  # some have caught up by now
                client("Put", key=b"crowd/b", value=values[1])
            response = stream.receive()
            got[response.watch_id] += [event.kv.value for event in response.events]
            if sum(map(len, got.values())) == 2 * count:
                break
    assert all(each == values for each in got.values())


def test_each_renewal_of_a_stream_is_answered_in_order(client: Grpc) -> None:
    """Also a repeated one, and one of a lease that does not exist."""
    leases = [client("LeaseGrant", TTL=600 + number).ID for number in range(3)]
    asked = list(zip([*leases, 5], [600, 601, 602, 0], strict=True)) * 300
    with client.stream("LeaseKeepAlive") as stream:
        for lease, _ in asked:
            stream.send(ID=lease)
        assert [(one.ID, one.TTL) for one in (stream.receive() for _ in asked)] == asked


def test_a_large_nested_transaction_gets_its_answer(client: Grpc) -> None:
    """Each count sees the puts before it. One with too many parts is refused."""

    def nested(count: int) -> list[dict[str, Any]]:
        counting = {"request_range": {**below(b"nested"), "count_only": True}}
        puts = [
            [{"request_put": {"key": b"nested/%d-%d" % (outer, inner)}} for inner in range(32)]
            for outer in range(count)
        ]
        return [
            {"request_txn": {"success": [part for put in some for part in (put, counting)]}}
            for some in puts
        ]

    last = client("Txn", success=nested(60)).responses[-1].response_txn.responses[-1]
    assert last.response_range.count == 1_920
    assert client.error("Txn", success=nested(64)) == "etcdserver: request is too large"


def test_a_quiet_watch_is_told_its_progress(client: Grpc) -> None:
    """A watch that starts in the future gets nothing before that."""
    with client.stream("Watch") as stream:
        stream.ask(create_request={"key": b"a", "progress_notify": True, "start_revision": 2**50})
        watch_id = stream.ask(create_request={"key": b"quiet", "progress_notify": True}).watch_id
        revision = client("Put", key=b"a").header.revision
        response = stream.receive()
        assert (response.watch_id, response.header.revision) == (watch_id, revision)
        assert not response.events


def test_json_streams_take_several_requests(port: int) -> None:
    """Names may be in camel case, and numbers need no quotes."""
    client = Json(port)
    lease = client.answer("/v3/lease/grant", '{"TTL": 600}')[1]["ID"]
    with client.open("/v3/lease/keepalive", f'{{"ID": {lease}}}\n{{"ID": "5"}}') as response:
        assert [json.loads(line)["result"].get("TTL") for line in response] == ["600", None]
    body = '{"key": "AA==", "rangeEnd": "AA==", "sortOrder": "DESCEND", "unknown": 1}'
    assert client.answer("/v3beta/kv/range", body)[0] == 200


@pytest.mark.parametrize("path", ["/v3/kv/txn", "/v3/watch"])
@pytest.mark.parametrize(
    "body",
    [b"{", b"[]", b"\xff", b"[" * 50_000, b'{"compare": 1, "create_request": {"key": 1}}'],
    ids=["cut", "list", "bytes", "deep", "types"],
)
def test_invalid_json_is_refused(port: int, path: str, body: bytes) -> None:
    """The error has the form of etcd."""
    status, fields = Json(port).answer(path, body)
    assert (status, fields["code"]) == (400, 3)


def test_invalid_grpc_is_refused(client: Grpc, port: int) -> None:
    """An invalid message ends its call, and an invalid frame ends its connection."""
    with pytest.raises(grpc.RpcError, match="unmarshalling"):
        client.channel.unary_unary("/etcdserverpb.KV/Put")(b"\xff\xff", TIMEOUT_S)
    assert client.error("Put", key=b"k" * 4_097) == "etcdserver: request is too large"
    with socket.create_connection(("127.0.0.1", port), TIMEOUT_S) as connection:
        connection.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + bytes(9))
        while connection.recv(1_000):
            pass
    assert client.error("Range", key=b"a") is None


def test_invalid_requests_are_explained(client: Grpc) -> None:
    """A stream goes on after a watch was refused."""
    for order in ({"sort_order": 3}, {"sort_target": -1}):
        assert client.error("Range", key=b"a", **order) == "etcdserver: invalid sort option"
    for comparison in ({"target": 9}, {"result": -1}):
        assert "unknown kind" in client.error("Txn", compare=[{"key": b"a", **comparison}])
    assert "begin and end by themselves" in client.error("Alarm", action="ACTIVATE")
    with client.stream("Watch") as stream:
        assert "too large" in stream.ask(create_request={"key": b"k" * 4_097}).cancel_reason
        assert not stream.ask(create_request={"key": b"k" * 4_096}).canceled


def test_progress_is_reported_after_all_earlier_events(client: Grpc) -> None:
    """The watch begins in the past, and the requests arrive together with it."""
    first = client("Put", key=b"past", value=bytes(MIB)).header.revision
    last = [client("Put", key=b"past", value=bytes(MIB)) for _ in range(3)][-1].header.revision
    with client.stream("Watch") as stream:
        stream.send(create_request={"key": b"past", "start_revision": first})
        for _ in range(20):
            stream.send(progress_request={})
        events = []
        while (response := stream.receive()).watch_id != -1:
            events += response.events
        assert len(events) == 4 and response.header.revision >= last


def test_probes_and_metrics(client: Grpc, port: int) -> None:
    """The server has etcd's and the gateway's, but not the gateway's other paths."""
    client("Range", key=b"a")
    assert Json(port).answer("/version")[1]["etcdserver"] == client("Status").version
    assert Json(port).answer("/health") == (200, {"health": "true", "reason": ""})
    until(lambda: Http(port)("GET /readyz").status == 200)
    assert b'route="/etcdserverpb.KV/Range",status="200"' in Http(port)("GET /metrics").body
    assert Json(port).answer("/v1/keys/a")[0] == 501


def test_a_server_that_stops_sends_its_callers_elsewhere(local: LocalCluster) -> None:
    """They know the other servers from the list of members."""
    (port,) = tcp_ports(1)
    urls = ["http://one.test:2379", "http://two.test:2379"]
    with ExitStack() as stack:
        options = (*OPEN, "--advertise-urls", ",".join(urls))
        process = stack.enter_context(server_process(local, port, *options))
        client = stack.enter_context(Grpc(port))
        assert client("MemberList").members[0].clientURLs == urls
        stream = stack.enter_context(client.stream("Watch"))
        stream.ask(create_request={"key": b"a"})
        process.terminate()
        with pytest.raises(grpc.RpcError, match="server stopped") as error:
            stream.receive()
        assert error.value.code() is grpc.StatusCode.UNAVAILABLE
        assert process.wait(TIMEOUT_S) == 0


def test_without_a_quorum() -> None:
    """Serializable reads and ordinary watches go on. A watch that requires a leader ends."""
    with LocalCluster(3) as cluster, ExitStack() as stack:
        port = stack.enter_context(server(cluster, *OPEN, "--timeout", 2))
        with Grpc(port) as client, Grpc(port) as strict:
            until(lambda: client.error("Put", key=b"a", value=b"1") is None)
            strict.metadata.append(("hasleader", "true"))
            streams = [stack.enter_context(each.stream("Watch")) for each in (client, strict)]
            for stream in streams:
                stream.ask(create_request={"key": b"b"})
            followers = set(cluster.names) - {cluster.leader()}
            for name in followers:
                cluster.pause(name)
            with pytest.raises(grpc.RpcError) as error:
                streams[1].receive()
            assert error.value.code() is grpc.StatusCode.UNAVAILABLE
            assert Json(port).answer("/health")[0] == 503
            until(lambda: client.fields("Status").get("errors") == ["etcdserver: no leader"])
            until(lambda: client.fields("Range", key=b"a", serializable=True).get("count") == "1")
            new = streams[0].ask(create_request={"key": b"c"})
            assert new.created and not new.canceled
            assert streams[0].ask(cancel_request={"watch_id": new.watch_id}).canceled
            assert streams[0].ask(progress_request={}).watch_id == -1
            for name in followers:
                cluster.resume(name)
            until(lambda: client.error("Put", key=b"b") is None)
            assert streams[0].events(1)[0].kv.key == b"b"


@pytest.mark.parametrize(
    ("options", "text"),
    [
        (("--anonymous-token", "raftudp_app_" + "0" * 64), "not the token itself"),
        (("--advertise-urls", "localhost:2379"), "scheme, host and port"),
        (("--tls-client-ca-file", "ca"), "needs --tls-certificate-file"),
        (("--client-cert-auth",), "needs --tls-client-ca-file"),
        ((), "--token-file is missing"),
    ],
)
def test_wrong_settings_are_explained(options: tuple[str, ...], text: str) -> None:
    """The server does not start."""
    command = [sys.executable, "-m", "raftudp", "etcd", "--servers", "127.0.0.1:1", *options]
    done = run_program(command)
    assert done.returncode == 2 and text in done.stderr
