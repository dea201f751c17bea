"""etcd gateways run with the settings and the unit of `raftudp setup --etcd`."""

import json
import ssl
from collections.abc import Iterator
from contextlib import closing, suppress
from functools import partial
from http.client import HTTPSConnection
from pathlib import Path
from typing import Any

import pytest

from tests.suites.integration.etcd.clients import Json
from tests.suites.integration.etcd.servers import accepts, tcp_ports
from tests.suites.integration.http_gateway.callers import TIMEOUT_S, until
from tests.suites.integration.systemd_machines import NAMES, Machines
from tests.system.kubernetes.api_server import write_certificate

UNIT = "raftudp-etcd"
PUT = json.dumps({"key": "L3NlcnZpY2UvYQ==", "value": "MQ=="})
"""The key is /service/a."""
USERS = '[users.patroni]\nread = ["/service/"]\nwrite = ["/service/"]\n'


@pytest.fixture(scope="module")
def ports() -> dict[str, int]:
    return dict(zip(NAMES, tcp_ports(len(NAMES)), strict=True))


@pytest.fixture(scope="module")
def machines(tmp_path_factory: pytest.TempPathFactory, ports: dict[str, int]) -> Iterator[Machines]:
    """As in the manual, all services start before the cluster is created."""
    found = Machines(tmp_path_factory.mktemp("machines"))
    try:
        for name, port in ports.items():
            found.set_up(name, "--etcd", "--etcd-port", str(port))
            found.start(name, UNIT)
        until(lambda: all(map(accepts, ports.values())))
        found.run("ss-0", "init")
        yield found
    finally:
        found.kill(*found.processes)


def test_a_program_learns_of_all_servers_and_needs_a_password(
    machines: Machines, ports: dict[str, int]
) -> None:
    """One login works at each of them."""

    def urls(port: int) -> set[str]:
        members = Json(port).answer("/v3/cluster/member/list", "{}")[1].get("members", [])
        return {url for member in members for url in member["clientURLs"]}

    token = machines.run("ss-0", "access add app --write /service/").split()[0]
    _, login = Json(ports["ss-0"]).answer(
        "/v3/auth/authenticate", json.dumps({"name": "app", "password": token})
    )
    for port in ports.values():
        assert Json(port, login["token"]).answer("/v3/kv/put", PUT)[0] == 200
        assert "error" in Json(port).answer("/v3/kv/put", PUT)[1]
    everyone = {f"http://127.0.0.1:{port}" for port in ports.values()}
    until(lambda: all(urls(port) == everyone for port in ports.values()))


def put_with_tls(port: int, authority: Path, client: tuple[Path, Path] | None) -> Any:
    """The answer; None if the server is not trusted, or does not listen."""
    context = ssl.create_default_context(cafile=authority)
    if client is not None:
        context.load_cert_chain(*client)
    connection = HTTPSConnection("127.0.0.1", port, timeout=TIMEOUT_S, context=context)
    with suppress(OSError), closing(connection):
        connection.request("POST", "/v3/kv/put", PUT)
        return json.load(connection.getresponse())
    return None


def test_the_prepared_settings_add_certificates_and_users(
    machines: Machines, ports: dict[str, int], tmp_path: Path
) -> None:
    """The administrator only removes the comment signs. A renewal needs no restart."""
    settings = machines.directory / "ss-2/etc/raftudp"
    (settings / "tls").mkdir()
    certificate, _ = write_certificate(settings / "tls", "server")
    client = write_certificate(tmp_path, "patroni")
    (settings / "tls/ca.crt").write_text(client[0].read_text())
    (settings / "users.toml").write_text(USERS)
    file = settings / "etcd-api.env"
    file.write_text(file.read_text().replace("#RAFTUDP_", "RAFTUDP_"))
    machines.kill(f"ss-2/{UNIT}")
    machines.start("ss-2", UNIT)

    put = partial(put_with_tls, ports["ss-2"], certificate)
    until(lambda: "header" in (put(client) or {}))
    assert "error" in put(None)
    (settings / "users.toml").write_text(USERS.replace("/service/", "/other/"))
    write_certificate(settings / "tls", "server")
    until(lambda: "permission denied" in (put(client) or {}).get("error", ""))
