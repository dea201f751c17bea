"""Other implementations of HTTP/2 as clients and proxies: Go, Node, grpcio, nghttp2, nginx and
HAProxy.
"""

import json
import os
import signal
import socket
import ssl
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

import grpc
import pytest

from raftudp import LocalCluster
from raftudp.gateways.etcd.protocol.messages import pb
from raftudp.limits import MIB
from tests.gateways.etcd import raw_http2 as raw
from tests.gateways.etcd.raw_http2 import message, put
from tests.gateways.shared.authority import Authority
from tests.suites.integration.etcd.clients import Grpc, Json
from tests.suites.integration.etcd.servers import (
    OPEN,
    accepts,
    etcdctl,
    etcdctl_command,
    program,
    running,
    server,
    tcp_ports,
)
from tests.suites.integration.http_gateway.callers import TIMEOUT_S, Http, until
from tests.suites.integration.replicas import clean_environment

GRPC_HEADERS = ("-H", "content-type: application/grpc", "-H", "te: trailers")
LARGE = bytes(range(256)) * 4_096


class Tls(NamedTuple):
    port: int
    authority: Path
    certificate: Path
    key: Path


@pytest.fixture(scope="module")
def tls(local: LocalCluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Tls]:
    """A second server, with TLS."""
    authority = Authority(tmp_path_factory.mktemp("tls"), "authority")
    certificate, key = authority.issue("server")
    with server(local, *OPEN, "--tls-certificate-file", certificate, "--tls-key-file", key) as port:
        yield Tls(port, authority.file, certificate, key)


def output(name: str, *words: object) -> bytes:
    command = [program(name), *map(str, words)]
    done = subprocess.run(
        command, capture_output=True, env=clean_environment(), timeout=TIMEOUT_S, check=False
    )
    assert done.returncode == 0, done.stderr
    return done.stdout


def node(port: int, case: str, request: bytes) -> list[dict[str, Any]]:
    script = Path(__file__).with_name("node_client.js")
    return json.loads(output("node", script, port, case, request.hex()))


def version(client: Grpc, key: bytes) -> int:
    return client("Range", key=key).kvs[0].version


def test_go_watches_large_values_slowly(port: int, client: Grpc, tmp_path: Path) -> None:
    """It names no window, and resets a stream that exceeds the default."""
    values = [b"%02d" % number * 50_000 for number in range(20)]
    first = client("Put", key=b"slow", value=b"first").header.revision
    command = etcdctl_command(port, "watch", f"--rev={first}", "slow")
    log_file = tmp_path / "log"
    environment = {**clean_environment(), "GODEBUG": "http2debug=2"}
    with (
        log_file.open("wb") as log,
        subprocess.Popen(command, stdout=subprocess.PIPE, stderr=log, env=environment) as watch,
    ):
        try:
            assert [watch.stdout.readline() for _ in range(3)][-1] == b"first\n"
            watch.send_signal(signal.SIGSTOP)
            for value in values:
                client("Put", key=b"slow", value=value)
            watch.send_signal(signal.SIGCONT)
            assert [watch.stdout.readline().strip() for _ in range(60)][2::3] == values
        finally:
            watch.kill()
    # It starts a broken watch again, so only its log of frames shows a reset.
    frames = log_file.read_text()
    assert "wrote WINDOW_UPDATE" in frames and "RST_STREAM" not in frames


def test_node_says_goaway_and_waits_for_its_puts(port: int, client: Grpc) -> None:
    """Each is answered, so npm's client repeats none."""
    assert [one.get("status") for one in node(port, "goaway", put(b"goaway"))] == ["0"] * 129
    assert version(client, b"goaway") == 129


def test_node_starts_with_more_calls_than_allowed(port: int, client: Grpc) -> None:
    """Each is answered, or refused and not executed."""
    results = node(port, "crowd", put(b"crowd"))
    assert all(one.get("status") == "0" or one.get("reset") == 7 for one in results)
    assert version(client, b"crowd") == sum("reset" not in one for one in results) >= 1_024


def test_node_reads_large_values(port: int, client: Grpc) -> None:
    """Its windows stay at the default size."""
    client("Put", key=b"node", value=LARGE)
    results = node(port, "read", message(pb.RangeRequest(key=b"node")))
    assert [(one.get("status"), one["bytes"] // MIB) for one in results] == [("0", 1)] * 8


def test_grpcio_compresses_its_requests(client: Grpc) -> None:
    """The limit holds for the size after decompression."""
    call = client.channel.unary_unary("/etcdserverpb.KV/Put", pb.PutRequest.SerializeToString)
    options = {"timeout": TIMEOUT_S, "compression": grpc.Compression.Gzip}
    call(pb.PutRequest(key=b"gzip", value=LARGE), **options)
    assert client("Range", key=b"gzip").kvs[0].value == LARGE
    with pytest.raises(grpc.RpcError) as error:
        call(pb.PutRequest(key=b"gzip", value=3 * LARGE), **options)
    assert error.value.code() is grpc.StatusCode.RESOURCE_EXHAUSTED


def test_grpcio_goes_on_after_many_deadlines(client: Grpc, port: int) -> None:
    """Both sides end each call at about the same time."""
    watch = client.channel.unary_stream("/etcdserverpb.Watch/Watch")
    request = pb.WatchRequest(create_request={"key": b"quiet"}).SerializeToString()
    for call in [watch(request, 0.5) for _ in range(200)]:
        with pytest.raises(grpc.RpcError):
            list(call)
        assert call.code() is grpc.StatusCode.DEADLINE_EXCEEDED
    assert client.error("Range", key=b"a") is None
    until(lambda: Http(port).gauge("watches") == 0)


@pytest.mark.parametrize(
    "options",
    [
        (),
        ("--window-bits=10", "--connection-window-bits=16"),
        ("--padding=200", "--header-table-size=0", "--trailer=a: b"),
    ],
    ids=["plain", "windows", "padding"],
)
def test_nghttp_writes_and_reads(port: int, tmp_path: Path, options: tuple[str, ...]) -> None:
    """nghttp2 checks each frame strictly."""
    file = tmp_path / "request"
    url = f"http://127.0.0.1:{port}/etcdserverpb.KV/"
    value = os.urandom(300_000)
    for name, request in (
        ("Put", put(b"nghttp", value)),
        ("Range", message(pb.RangeRequest(key=b"nghttp"))),
    ):
        file.write_bytes(request)
        answer = output("nghttp", *options, *GRPC_HEADERS, "-d", file, url + name)
    assert pb.RangeResponse.FromString(answer[5:]).kvs[0].value == value


def test_h2load_puts(port: int, client: Grpc, tmp_path: Path) -> None:
    """Each of them once."""
    file = tmp_path / "request"
    file.write_bytes(put(b"h2load"))
    url = f"http://127.0.0.1:{port}/etcdserverpb.KV/Put"
    report = output("h2load", "-n2000", "-c4", "-m100", *GRPC_HEADERS, "-d", file, url)
    assert b"2000 succeeded" in report and version(client, b"h2load") == 2_000


@pytest.mark.parametrize(
    ("offered", "chosen"),
    [("h2,http/1.1", "h2"), ("http/1.1,h2", "h2"), ("h2", "h2"), ("http/1.1", "http/1.1")],
)
def test_tls_chooses_http_2(tls: Tls, offered: str, chosen: str) -> None:
    """A proxy offers both, and needs HTTP/2 for gRPC."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.load_verify_locations(tls.authority)
    context.set_alpn_protocols(offered.split(","))
    with (
        socket.create_connection(("127.0.0.1", tls.port), TIMEOUT_S) as plain,
        context.wrap_socket(plain, server_hostname="127.0.0.1") as connection,
    ):
        assert connection.selected_alpn_protocol() == chosen


@pytest.mark.parametrize(
    ("scheme", "option", "used"),
    [
        ("https", "--http2", b"2"),
        ("https", "--http1.1", b"1.1"),
        ("http", "--http2-prior-knowledge", b"2"),
        ("http", "--http2", b"1.1"),
    ],
)
def test_curl_sends_json(port: int, tls: Tls, scheme: str, option: str, used: bytes) -> None:
    """A request to upgrade from HTTP/1.1 is answered in HTTP/1.1."""
    url = f"{scheme}://127.0.0.1:{tls.port if scheme == 'https' else port}"
    options = ["-sSf", "--noproxy", "*", "--cacert", tls.authority, option, "-w", "%{http_version}"]
    for words, wanted, end in (
        ((f"{url}/v3/kv/put", "-d", '{"key": "Y3VybA=="}'), b'"revision"', b"}\n"),
        ((f"{url}/v3/lease/keepalive", "-d", '{"ID": 5}'), b'"result"', b"}\n"),
        ((f"{url}/health",), b'"true"', b"}"),
    ):
        answer = output("curl", *options, *words)
        assert wanted in answer and answer.endswith(end + used)


def test_curl_shows_an_error_that_came_before_its_body(port: int, tmp_path: Path) -> None:
    """It would report only a reset of the stream."""
    file = tmp_path / "body"
    file.write_bytes(LARGE)
    options = ["-sS", "--noproxy", "*", "--http2-prior-knowledge", "-H", "Authorization: raftudp_x"]
    url = f"http://127.0.0.1:{port}/v3/kv/put"
    assert b"invalid auth token" in output("curl", *options, "--data-binary", f"@{file}", url)


def test_the_last_answer_arrives_whole_with_tls(tls: Tls, client: Grpc) -> None:
    """The client still sends frames while it reads. They must not make the server reset TCP."""
    client("Put", key=b"a", value=LARGE)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.load_verify_locations(tls.authority)
    fields = raw.grpc_fields(changes={"token": None})
    received = bytearray()
    with context.wrap_socket(socket.socket(), server_hostname="127.0.0.1") as connection:
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 32_768)
        connection.settimeout(TIMEOUT_S)
        connection.connect(("127.0.0.1", tls.port))
        windows = raw.settings((raw.INITIAL_WINDOW, 2 * MIB)) + raw.window_update(0, 2 * MIB)
        connection.sendall(raw.PREFACE + windows + raw.request(1, fields) + raw.goaway())
        while b"grpc-status" not in received[-100:]:
            data = connection.recv(MIB)
            assert data
            received += data
            connection.sendall(raw.window_update(0, len(data)))
            time.sleep(0.002)
    assert len(received) > MIB


def check_calls_through(port: int) -> None:
    """Small and large calls, an error, and both kinds of stream."""
    with Grpc(port) as client, client.stream("Watch") as watch:
        assert watch.ask(create_request={"key": b"proxy"}).created
        values = [b"small", LARGE, b""] * 2
        for value in values:
            client("Put", key=b"proxy", value=value)
            assert client("Range", key=b"proxy").kvs[0].value == value
        assert [event.kv.value for event in watch.events(len(values))] == values
        assert client.error("Put") == "etcdserver: key is not provided"
        assert client.error("Put", key=b"proxy", value=3 * LARGE)  # refused while it is sent
        lease = client("LeaseGrant", TTL=600).ID
        with client.stream("LeaseKeepAlive") as renewals:
            assert [renewals.ask(ID=lease).TTL for _ in range(3)] == [600] * 3
    assert etcdctl(port, "put", "proxy", "go").stdout == "OK\n"


@pytest.mark.parametrize("scheme", ["grpc", "grpcs"])
def test_behind_nginx(port: int, tls: Tls, tmp_path: Path, scheme: str) -> None:
    """It keeps its connections, and uses each for one call at a time."""
    (own_port,) = tcp_ports(1)
    kinds = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
    paths = "".join(f"{kind}_temp_path {tmp_path}/{kind};" for kind in kinds)
    target = tls.port if scheme == "grpcs" else port
    (tmp_path / "conf").write_text(f"""
        daemon off; master_process off; pid {tmp_path}/pid; events {{}}
        http {{
            access_log off; client_max_body_size 0; {paths}
            upstream etcd {{ server 127.0.0.1:{target}; keepalive 4; }}
            server {{
                listen 127.0.0.1:{own_port} http2;
                location / {{ grpc_pass {scheme}://etcd; }}
            }}
        }}""")
    errors = tmp_path / "errors"
    command = [program("nginx"), "-p", tmp_path, "-c", tmp_path / "conf", "-e", errors]
    with running(command, tmp_path / "nginx.log"):
        until(lambda: accepts(own_port))
        check_calls_through(own_port)
    assert "upstream" not in errors.read_text()


@pytest.mark.parametrize("has_tls", [False, True], ids=["plain", "ALPN"])
def test_behind_haproxy(port: int, tls: Tls, tmp_path: Path, has_tls: bool) -> None:
    """It sends the gRPC and the JSON of all its callers over shared connections with HTTP/2."""
    (own_port,) = tcp_ports(1)
    with_tls = f"{tls.port} ssl ca-file {tls.authority} alpn h2,http/1.1"
    (tmp_path / "conf").write_text(f"""
        global
            maxconn 100
            nbthread 1
        listen etcd
            mode http
            timeout connect {TIMEOUT_S}s
            timeout client {TIMEOUT_S}s
            timeout server {TIMEOUT_S}s
            http-reuse always
            bind 127.0.0.1:{own_port}
            server one 127.0.0.1:{with_tls if has_tls else f"{port} proto h2"}
""")
    with running([program("haproxy"), "-db", "-f", "conf"], tmp_path / "haproxy.log"):
        until(lambda: accepts(own_port))
        check_calls_through(own_port)
        assert Json(own_port).fields("Range", key=b"proxy")["kvs"][0]["value"] == "Z28="
        with Json(own_port).open("/v3/watch", '{"create_request": {"key": "YQ=="}}') as response:
            assert json.loads(response.readline())["result"]["created"]
