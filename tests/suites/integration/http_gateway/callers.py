"""HTTP callers and gateway processes for tests."""

import json
import os
import socket
import ssl
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import closing, contextmanager, suppress
from datetime import datetime
from http.client import HTTPConnection, HTTPMessage, HTTPResponse, HTTPSConnection
from ipaddress import ip_address
from pathlib import Path
from typing import Any, NamedTuple

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from raftudp import LocalCluster
from raftudp.gateways.shared.access.token_file import create_token_file, read_token_file
from tests.suites.fork_server import LAUNCHER, StartedProcess
from tests.suites.integration.replicas import free_ports

TIMEOUT_S = 60


class Answer(NamedTuple):
    status: int
    headers: HTTPMessage
    body: bytes

    def __getitem__(self, field: Any) -> Any:
        return json.loads(self.body)[field]


class Event(NamedTuple):
    name: str | None
    id: str | None
    data: Any


class Http(NamedTuple):
    """Sends requests to a gateway with one token. Paths are sent exactly as they are given."""

    port: int
    token: str | None = None

    def connect(self) -> HTTPConnection:
        return HTTPConnection("127.0.0.1", self.port, timeout=TIMEOUT_S)

    @contextmanager
    def open(
        self, request: str, body: Any = None, headers: Mapping[str, str] | None = None
    ) -> Iterator[HTTPConnection]:
        method, path = request.split(" ")
        token = {} if self.token is None else {"Authorization": f"Bearer {self.token}"}
        with closing(self.connect()) as connection:
            data = json.dumps(body) if isinstance(body, dict) else body
            connection.request(method, path, data, {**token, **(headers or {})})
            yield connection

    def __call__(
        self, request: str, body: Any = None, headers: Mapping[str, str] | None = None
    ) -> Answer:
        with self.open(request, body, headers) as connection:
            return answer_of(connection)

    @contextmanager
    def watch(self, query: str, last_id: str | None = None) -> Iterator[Iterator[Event]]:
        headers = {"Accept": "text/event-stream", **({"Last-Event-ID": last_id} if last_id else {})}
        with self.open(f"GET /v1/watch?{query}", None, headers) as connection:
            response = connection.getresponse()
            assert response.status == 200, response.read()
            yield _events(response)

    def gauge(self, name: str) -> float:
        return float(
            self("GET /metrics").body.split(f"\nraftudp_http_{name} ".encode())[1].split()[0]
        )


def https(port: int, token: str | None, context: ssl.SSLContext) -> Http:
    """A caller that uses TLS."""

    class Https(Http):
        def connect(self) -> HTTPConnection:
            return HTTPSConnection("127.0.0.1", self.port, timeout=TIMEOUT_S, context=context)

    return Https(port, token)


def write_certificate(file: Path) -> ssl.SSLContext:
    """Write a new certificate with its key. The result trusts only this one."""
    key = Ed25519PrivateKey.generate()
    name = x509.Name.from_rfc4514_string("CN=test")
    validity = datetime(2000, 1, 1), datetime(2100, 1, 1)
    address = x509.SubjectAlternativeName([x509.IPAddress(ip_address("127.0.0.1"))])
    builder = x509.CertificateBuilder(name, name, key.public_key(), 1, *validity)
    file.write_bytes(
        builder.add_extension(address, False).sign(key, None).public_bytes(Encoding.PEM)
        + key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    )
    return ssl.create_default_context(cafile=file)


def answer_of(connection: HTTPConnection) -> Answer:
    response = connection.getresponse()
    return Answer(response.status, response.headers, response.read())


def _events(response: HTTPResponse) -> Iterator[Event]:
    """All events except heartbeats."""
    fields: dict[str, str] = {}
    deadline = time.monotonic() + TIMEOUT_S
    for line in response:
        assert time.monotonic() < deadline, "only heartbeats arrive"
        name, _, value = line.decode().rstrip("\n").partition(": ")
        fields[name] = value
        if not name:
            if "data" in fields and fields.get("event") != "position":
                yield Event(fields.get("event"), fields.get("id"), json.loads(fields["data"]))
                deadline = time.monotonic() + TIMEOUT_S
            fields = {}


def until(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + TIMEOUT_S
    while not condition():
        assert time.monotonic() < deadline, "the condition was never met"
        time.sleep(0.02)


def cluster_options(cluster: LocalCluster) -> list[str]:
    return ["--servers", ",".join(cluster.addresses.values()), "--key-file", str(cluster.key_file)]


@contextmanager
def gateway_process(cluster: LocalCluster, *options: str) -> Iterator[tuple[Http, StartedProcess]]:
    """`raftudp http`, with the administrator as its caller. It must stop without an error."""
    token_file = cluster.directory / "token"
    create_token_file(token_file)
    (port,) = free_ports(1, socket.SOCK_STREAM)
    command = [sys.executable, "-m", "raftudp", "http", "--listen", f"127.0.0.1:{port}"]
    command += [*cluster_options(cluster), "--token-file", str(token_file), *options]
    log_file = cluster.directory / f"gateway-{port}.jsonl"
    with log_file.open("wb") as log, LAUNCHER.start(command, log, os.environ) as process:
        try:
            until(lambda: process.poll() is not None or log_file.read_text())
            yield Http(port, read_token_file(token_file)[0]), process
        finally:
            process.terminate()
            with suppress(subprocess.TimeoutExpired):
                process.wait(TIMEOUT_S)
            process.kill()
    text = log_file.read_text()
    assert process.returncode == 0, text
    assert all(json.loads(line)["level"] != "error" for line in text.splitlines()), text
