"""A gateway with its store in memory, and a raw connection to it."""

import hashlib
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from raftudp.gateways.shared import password_checks
from raftudp.gateways.shared.access import passwords
from tests.gateways.etcd.logins import APP
from tests.gateways.etcd.raw_http2 import RawClient, serve
from tests.gateways.http.conftest import world as world  # noqa: PLC0414  # the fixture
from tests.gateways.http.world import GatewayWorld, Served


@pytest.fixture
def served(world: GatewayWorld) -> Served:
    return serve(world)


@pytest.fixture
def client(world: GatewayWorld, served: Served) -> RawClient:
    return RawClient(world, served)


@pytest.fixture(scope="module")
def shared(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[GatewayWorld, Served]]:
    with ExitStack() as stack:
        one = GatewayWorld(tmp_path_factory.mktemp("shared"), stack)
        yield one, serve(one)


@pytest.fixture
def peer(shared: tuple[GatewayWorld, Served]) -> Iterator[RawClient]:
    """A connection to a gateway that the cases of the tables share, because its start takes
    long.
    """
    peer = RawClient(*shared)
    yield peer
    peer.socket.close()
    assert not peer.world.lines("http_failed")


@pytest.fixture
def users(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The file. The slow hash is a quick one here."""
    for module in (passwords, password_checks):
        monkeypatch.setattr(module, "slow_hash", lambda a, b: hashlib.sha256(a + b).digest())
    (tmp_path / "password").write_text("hunter2\n")
    (tmp_path / "users").write_text(APP)
    return tmp_path / "users"
