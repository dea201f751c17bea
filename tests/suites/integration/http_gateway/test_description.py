"""The OpenAPI description and the manual's programs agree with a real gateway."""

import os
import re
import shutil
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from raftudp import Client, LocalCluster
from raftudp.gateways.http.app import ROUTES
from raftudp.gateways.http.local_gateway import LocalGateway
from tests.child_programs import run_program
from tests.suites.integration.http_gateway.callers import Http, until
from tests.suites.integration.http_gateway.notes import Notes
from tests.suites.integration.replicas import free_ports
from tests.suites.manual import DOCS, block

# Without a state machine, the routes for its commands and queries answer with 503.
pytestmark = pytest.mark.local_cluster(replicas=1, machine=f"{Notes.__module__}:Notes")
CHECKS = (
    "not_a_server_error,status_code_conformance,content_type_conformance,"
    "response_headers_conformance,response_schema_conformance,unsupported_method"
)
needs_node = pytest.mark.skipif(not shutil.which("node"), reason="Node.js is not installed")


def environment(gateway: LocalGateway) -> dict[str, str]:
    return {**os.environ, "GATEWAY": gateway.url, "TOKEN": gateway.token, "no_proxy": "*"}


def node(program: str, gateway: LocalGateway) -> subprocess.Popen[str]:
    command = ["node", "--input-type=module", "--eval", program]
    return subprocess.Popen(command, env=environment(gateway), stdout=subprocess.PIPE, text=True)


@needs_node
def test_the_watched_setting(local: LocalCluster, client: Client) -> None:
    """The program misses no change while its gateway restarts."""
    client.put("settings/level", "info")
    first = LocalGateway(local, port=free_ports(1, socket.SOCK_STREAM)[0])
    with node(block("guides/use/http.md", "function follow").text, first) as program:
        try:
            with first:
                assert program.stdout.readline() == "level: info\n"
            client.put("settings/level", "debug")
            client.delete("settings/level")
            with LocalGateway(local, port=first.port):
                assert program.stdout.readline() == "level: debug\n"
                assert program.stdout.readline() == "level: not set\n"
        finally:
            program.kill()


@needs_node
def test_the_lock(gateway: LocalGateway, http: Http, client: Client) -> None:
    """The program waits for the lock, writes, and releases it."""
    with client.lock("reports/nightly", ttl=100):
        program = node(block("guides/use/http.md", "reports/nightly").text, gateway)
        until(lambda: http.gauge("waiting_locks") == 1)
        assert not client.list("reports/")
    program.communicate()
    assert (program.returncode, len(client.list("reports/"))) == (0, 3)
    assert client.holder("reports/nightly") is None


@pytest.mark.skipif(not shutil.which("curl"), reason="curl is not installed")
def test_the_first_steps(gateway: LocalGateway) -> None:
    """curl alone writes, reads, locks and watches."""
    command = ["sh", "-ec", block("guides/use/http.md", "api()").text]
    with subprocess.Popen(
        command, env=environment(gateway), stdout=subprocess.PIPE, text=True, process_group=0
    ) as shell:
        printed = ""
        for line in shell.stdout:
            printed += line
            if line == "event: ready\n":
                os.killpg(shell.pid, 9)
    assert '\nred{"items"' in printed and '"token": ' in printed and "error" not in printed
    assert 'data: {"key": "colour", "value": "red"' in printed


def test_each_route_and_metric_is_described(http: Http) -> None:
    """And nothing else is."""
    served = {
        route.path_format: {method.lower() for method in route.methods - {"HEAD"}}
        for route in ROUTES
        if route.path != "/v1/openapi.json"
    }
    assert served == {
        path: set(each) for path, each in http("GET /v1/openapi.json")["paths"].items()
    }
    metrics = re.findall(r"# TYPE (raftudp_\w+)", http("GET /metrics").body.decode())
    page = (DOCS / "reference/gateways.md").read_text()
    assert not [name for name in metrics if name not in page and not name.endswith("_created")]


@pytest.mark.timeout(600)
@pytest.mark.release
def test_generated_requests(gateway: LocalGateway, tmp_path: Path) -> None:
    """schemathesis finds no failure and no answer that differs from the description. Watches and
    waiting locks would not end, so they have tests of their own.
    """
    (tmp_path / "schemathesis.toml").write_text('[parameters]\n"query.wait" = 0\n')
    done = run_program(
        [
            *(Path(sys.executable).with_name("schemathesis"), "run"),
            f"{gateway.url}/v1/openapi.json",
            *("--header", f"Authorization: Bearer {gateway.token}", "--checks", CHECKS),
            *("--exclude-path", "/v1/watch", "--phases", "coverage,fuzzing"),
            *("--max-examples", "8", "--generation-deterministic"),
            *("--suppress-health-check", "all"),
        ],
        cwd=tmp_path,
        env=environment(gateway),
    )
    assert done.returncode == 0, done.stdout + done.stderr
