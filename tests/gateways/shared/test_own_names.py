"""The machine's own names, which a gateway on a loopback address accepts as `Host`."""

import socket
from pathlib import Path

import pytest

from raftudp.gateways.shared import foreign_pages
from tests.gateways.http.world import GatewayWorld

HOSTS = b"""\
127.0.0.1 localhost
127.0.1.1\tNode1.example.com node1 store # comment.example caf\xe9
# 127.0.1.1 node1 former.example
127.0.0.1 blocked.example node1.blocked.example
10.0.0.2 node2.example

"""


@pytest.fixture(autouse=True)
def hosts_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    path = tmp_path / "hosts"
    path.write_bytes(HOSTS)
    monkeypatch.setattr(foreign_pages, "HOSTS_FILE", path)
    monkeypatch.setattr(socket, "gethostname", lambda: "node1")
    return path


@pytest.mark.parametrize("machine", ["node1", "NODE1", "node1.example.com", "node1.internal"])
def test_the_names_on_the_own_line_are_accepted(
    world: GatewayWorld, monkeypatch: pytest.MonkeyPatch, machine: str
) -> None:
    monkeypatch.setattr(socket, "gethostname", lambda: machine)
    http = world.gateway()

    for host in ("node1:2379", "node1", "node1.EXAMPLE.com:2379", "store:2379"):
        assert http("PUT /v1/keys/a", headers={"Host": host}).status == 200


def test_other_names_are_refused(world: GatewayWorld) -> None:
    """Lists that block advertisements give the names of foreign sites a loopback address."""
    http = world.gateway()

    for name in ("blocked", "node1.blocked", "node2", "former", "comment"):
        assert http("PUT /v1/keys/a", headers={"Host": f"{name}.example"}).status == 403


def test_only_the_gateways_own_page_may_use_the_name(world: GatewayWorld) -> None:
    """Another web server on the same machine is another site."""
    http = world.gateway()

    for origin, status in [("http://node1:8080", 200), ("http://node1", 403)]:
        page = {"Host": "node1:8080", "Origin": origin}
        assert http("PUT /v1/keys/a", headers=page).status == status


def test_a_gateway_needs_no_hosts_file(world: GatewayWorld, hosts_file: Path) -> None:
    hosts_file.unlink()
    http = world.gateway()

    assert http("PUT /v1/keys/a", headers={"Host": "localhost"}).status == 200
    assert http("PUT /v1/keys/a", headers={"Host": "node1"}).status == 403
