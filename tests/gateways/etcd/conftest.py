"""A gateway with its store in memory, and a raw connection to it."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack

import pytest

from tests.gateways.etcd.raw_http2 import RawClient, serve
from tests.gateways.http.conftest import world as world  # noqa: PLC0414  # the fixture
from tests.gateways.http.world import Served, World


@pytest.fixture
def served(world: World) -> Served:
    return serve(world)


@pytest.fixture
def client(world: World, served: Served) -> RawClient:
    return RawClient(world, served)


@pytest.fixture(scope="module")
def shared(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[World, Served]]:
    with ExitStack() as stack:
        one = World(tmp_path_factory.mktemp("shared"), stack)
        yield one, serve(one)


@pytest.fixture
def peer(shared: tuple[World, Served]) -> Iterator[RawClient]:
    """A connection to a gateway that the cases of the tables share, because its start takes
    long.
    """
    peer = RawClient(*shared)
    yield peer
    peer.socket.close()
    assert not peer.world.lines("http_failed")
