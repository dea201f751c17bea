"""The manual's configuration for nginx, with two gateways."""

import json
import shutil
import signal
import socket
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple

import pytest

from raftudp import Client, LocalCluster
from tests.suites.fork_server import StartedProcess
from tests.suites.integration.http_gateway.callers import (
    Http,
    gateway_process,
    https,
    until,
    write_certificate,
)
from tests.suites.integration.replicas import free_ports
from tests.suites.manual import block

NGINX = shutil.which("nginx") or shutil.which("nginx", path="/usr/sbin")
pytestmark = [
    pytest.mark.skipif(NGINX is None, reason="nginx is not installed"),
    pytest.mark.local_cluster(replicas=1),
]
PAGE = {"Host": "store.example:8443", "Origin": "https://store.example:8443"}


class Site(NamedTuple):
    http: Http
    logs: list[Path]
    error_log: Path

    def audit(self) -> list[dict[str, object]]:
        lines = (json.loads(line) for log in self.logs for line in log.read_text().splitlines())
        return [line for line in lines if line["event"] == "audit"]


def configuration(directory: Path, port: int, gateways: list[int], read_timeout: str) -> str:
    text = block("guides/hosts/gateways.md", "upstream").text
    for old, new in {
        "10.0.0.1:8080": f"127.0.0.1:{gateways[0]}",
        "10.0.0.2:8080": f"127.0.0.1:{gateways[1]}",
        "listen 8443": f"listen 127.0.0.1:{port}",
        "/etc/ssl/store.pem": f"{directory}/tls.pem",
        "/etc/ssl/store.key": f"{directory}/tls.pem",
        "proxy_read_timeout 75s": f"proxy_bind 127.0.0.2; proxy_read_timeout {read_timeout}",
    }.items():
        assert old in text
        text = text.replace(old, new)
    kinds = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
    paths = "".join(f"{kind}_temp_path {directory}/{kind};\n" for kind in kinds)
    process = f"daemon off; master_process off; pid {directory}/pid; events {{}}"
    return f"{process}\nhttp {{\naccess_log off;\n{paths}{text}}}\n"


@pytest.fixture(scope="module")
def gateways(local: LocalCluster) -> Iterator[list[tuple[Http, StartedProcess]]]:
    options = ("--allow-host", "store.example:8443", "--trusted-proxies", "127.0.0.2")
    with ExitStack() as stack:
        yield [stack.enter_context(gateway_process(local, *options)) for _ in range(2)]


@pytest.fixture
def site(
    local: LocalCluster,
    gateways: list[tuple[Http, StartedProcess]],
    tmp_path: Path,
    request: pytest.FixtureRequest,
) -> Iterator[Site]:
    """A new nginx, which sends its first request to the first gateway."""
    (port,) = free_ports(1, socket.SOCK_STREAM)
    context = write_certificate(tmp_path / "tls.pem")
    ports = [http.port for http, _ in gateways]
    file = tmp_path / "conf"
    errors = tmp_path / "errors"
    file.write_text(configuration(tmp_path, port, ports, getattr(request, "param", "75s")))
    with subprocess.Popen([NGINX, "-p", tmp_path, "-c", file, "-e", errors]) as nginx:
        try:
            until(lambda: (tmp_path / "pid").exists() or nginx.poll() is not None)
            assert nginx.poll() is None, errors.read_text()
            logs = [local.directory / f"gateway-{each}.jsonl" for each in ports]
            http = https(port, gateways[0][0].token, context)
            yield Site(http, logs, errors)
        finally:
            nginx.kill()


def test_keys_and_watches(site: Site, client: Client) -> None:
    """Keys stay exact, events are not held back, and the log has the caller's address."""
    with site.http.open("GET /store/v1/watch?prefix=a/") as connection:
        stream = connection.getresponse()
        assert any(line == b"event: ready\n" for line in stream)
        headers = {"X-Forwarded-For": "192.0.2.1"}
        assert site.http("PUT /store/v1/keys/a//b%3F%FF", b"exact", headers).status == 200
        assert any(b"exact" in line for line in stream)
    assert client.get(b"a//b?\xff").value == b"exact"
    assert {line["address"] for line in site.audit()} == {"127.0.0.1"}


def test_a_browser_signs_in(site: Site) -> None:
    """The link has scheme, port and path, and the cookie works at both gateways."""
    link, _, code = site.http("POST /store/v1/codes", None, PAGE)["url"].partition("#code=")
    assert link == "https://store.example:8443/store/"
    browser = site.http._replace(token=None)
    assert b"<html" in browser("GET /store/", None, PAGE).body
    cookie = browser("POST /store/v1/session", {"code": code}, PAGE).headers["Set-Cookie"]
    assert "Path=/store;" in cookie and "Secure" in cookie
    for _ in range(2):
        assert browser("GET /store/v1/session", None, {**PAGE, "Cookie": cookie}).status == 200


def test_a_refused_upload_takes_no_gateway_out(site: Site) -> None:
    """nginx sees no failure of a gateway."""
    for _ in range(4):
        assert site.http("PUT /store/v1/keys/a", bytes(4_000_000)).status == 413
        assert site.http._replace(token="x")("PUT /store/v1/keys/a", bytes(1_000_000)).status == 401
    assert "upstream" not in site.error_log.read_text()


@pytest.mark.parametrize("site", ["3s"], indirect=True)
def test_a_repeated_put_does_not_undo_a_newer_one(
    site: Site, client: Client, gateways: list[tuple[Http, StartedProcess]]
) -> None:
    """The first gateway stands still, and gets to the request later."""
    first, process = gateways[0]

    def attempts() -> bytes:
        metrics = first("GET /metrics").body.splitlines()
        return b"".join(line for line in metrics if b'_total{method="PUT"' in line)

    before = attempts()
    process.send_signal(signal.SIGSTOP)
    try:
        assert site.http("PUT /store/v1/keys/late", b"old").status == 200
        client.put("late", "new")
    finally:
        process.send_signal(signal.SIGCONT)
    until(lambda: attempts() != before or '"late"' in site.logs[0].read_text())
    assert client.get("late").value == b"new"
