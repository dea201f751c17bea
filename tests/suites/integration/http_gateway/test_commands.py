"""`raftudp http`, and the gateway of `raftudp up`."""

import re
import signal
import socket
import subprocess
import sys
from pathlib import Path

import pytest
from click.testing import CliRunner

from raftudp import LocalCluster
from raftudp.cli.http import http as command
from raftudp.cli.keygen import keygen
from raftudp.formats.wire.keys import application_key_text
from raftudp.gateways.http.local_gateway import LocalGateway
from raftudp.gateways.shared.access.token_file import read_token_file
from tests.child_programs import run_program
from tests.suites.integration.http_gateway.callers import (
    TIMEOUT_S,
    Http,
    answer_of,
    cluster_options,
    gateway_process,
    https,
    until,
    write_certificate,
)
from tests.suites.integration.replicas import free_ports
from tests.suites.integration.up_process import environment, free_base_port, started_up

pytestmark = pytest.mark.local_cluster(replicas=1)


def test_a_changed_token_file_and_a_stop(local: LocalCluster, tmp_path: Path) -> None:
    """The file may come from Windows. SIGTERM tells waiting callers to try again."""
    file = tmp_path / "token"
    file.write_text(f"{'a' * 16}\r\n{'b' * 16}\r\n", "utf-16")
    options = ("--token-file", str(file), "--allow-host", "Store.example")
    with gateway_process(local, *options) as ((port, _), process):
        old = Http(port, "a" * 16)
        new = Http(port, "b" * 16)
        assert old("POST /v1/locks/a?ttl=100", None, {"Host": "store.example"}).status == 200
        file.write_text("b" * 16, "utf-8-sig")
        until(lambda: old("GET /v1/keys").status == 401)
        with new.watch("after=now") as events, new.open("POST /v1/locks/a?wait=100") as waiting:
            until(lambda: new.gauge("waiting_locks") == 1)
            process.terminate()
            assert [event.name for event in events] == ["ready", "unavailable"]
            assert answer_of(waiting).status == 503
        process.wait(TIMEOUT_S)


def test_keygen_makes_a_token_file(tmp_path: Path) -> None:
    """The manual and the errors recommend it. The token is its last line."""
    text = CliRunner().invoke(keygen).stdout
    (tmp_path / "token").write_text(text)
    assert read_token_file(tmp_path / "token") == text.splitlines()[-1:]


def test_https_and_a_new_certificate(local: LocalCluster, tmp_path: Path) -> None:
    """It is used with or without SIGHUP, unless it is damaged. The cookie is for HTTPS only."""
    file = tmp_path / "tls.pem"
    old = write_certificate(file)
    options = ("--tls-certificate-file", str(file), "--tls-key-file", str(file))
    with gateway_process(local, *options) as ((port, token), process):
        log = local.directory / f"gateway-{port}.jsonl"
        with https(port, token, old).open("POST /v1/session") as connection:
            assert "Secure" in answer_of(connection).headers["Set-Cookie"]
            file.write_text(file.read_text()[:-100])
            process.send_signal(signal.SIGHUP)
            until(lambda: "certificate_invalid" in log.read_text())
            assert https(port, token, old)("GET /livez").status == 200
            new = write_certificate(file)
            process.send_signal(signal.SIGHUP)
            until(lambda: "reloaded" in log.read_text())
            assert https(port, token, new)("GET /livez").status == 200
            new = write_certificate(file)
            until(lambda: log.read_text().count("certificate_changed") == 2)
            assert https(port, token, new)("PUT /v1/keys/a", bytes(16_000_000)).status == 413
            connection.request("GET", "/livez")
            assert answer_of(connection).status == 200


@pytest.mark.parametrize(
    ("options", "words"),
    [
        ("", "--token-file is missing"),
        ("--token-file {token}.absent", "can't be read"),
        ("--token-file {token} --key-file {application}", "cluster key"),
        ("--token-file /dev/null", "16 to 1,024"),
        ("--token-file {token} --listen 127.0.0.1:{taken}", "another address"),
        ("--token-file {token} --tls-key-file {token}", "needs both"),
        ("--token-file {token} --trusted-proxies nginx", "10.0.0.0/8"),
        ("--token-file {token} --watches-per-token many", "NAME=NUMBER"),
        ("--token-file {token} --tls-key-file {token} --tls-certificate-file {token}", "PEM"),
    ],
)
def test_wrong_settings(
    local: LocalCluster, gateway: LocalGateway, options: str, words: str
) -> None:
    """The exit status is 2, and the error says what to do."""
    listen = f"--listen=127.0.0.1:{free_ports(1, socket.SOCK_STREAM)[0]}"
    application = local.directory / "application-key"
    application.touch(0o600)
    application.write_text(application_key_text(local.key_file.read_text()))
    given = options.format(
        application=application, token=gateway.token_file, taken=gateway.port
    ).split()
    result = CliRunner().invoke(command, [listen, *cluster_options(local), *given])
    assert result.exit_code == 2 and words in result.stderr


def test_up_prints_a_link_also_if_the_port_is_taken(tmp_path: Path) -> None:
    """The link works once. `access sign-in` finds the gateway without options."""
    with socket.create_server(("127.0.0.1", 0)) as taken:
        options = ("--replicas", "1", "--gateway-port", str(taken.getsockname()[1]))
        with started_up(tmp_path, *options) as process:
            link = re.compile(r"http://127\.0\.0\.1:(\d+)/#code=(\w+)")
            port, code = next(filter(None, map(link.search, process.stderr))).groups()
            answers = [Http(int(port))("POST /v1/session", {"code": code}) for _ in range(2)]
            assert [answer.status for answer in answers] == [200, 401]
            sign_in = [sys.executable, "-m", "raftudp", "access", "sign-in"]
            printed = subprocess.check_output(sign_in, env=environment(tmp_path), text=True)
            assert (
                Http(int(port))("POST /v1/session", {"code": link.search(printed)[2]}).status == 200
            )
            process.communicate("exit\n", TIMEOUT_S)
            assert process.returncode == 0


def test_up_works_without_the_extra(tmp_path: Path) -> None:
    """It says how to install it."""
    program = (
        "import sys; sys.modules['starlette'] = sys.modules['uvloop'] = None;"
        "import raftudp.cli.access, raftudp.cli.http, raftudp.cli.main as main; main.program()"
    )
    done = run_program(
        [sys.executable, "-c", program, "up", "--replicas=1", f"--base-port={free_base_port()}"],
        input="put a 1\n",
        env=environment(tmp_path),
        check=True,
    )
    assert "pip install '" in done.stderr and "[http]" in done.stderr and "done" in done.stdout
