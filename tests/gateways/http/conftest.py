"""A new store and gateway for each test."""

from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.gateways.http.world import GatewayWorld, Served


@pytest.fixture
def world(tmp_path: Path) -> Iterator[GatewayWorld]:
    with ExitStack() as stack:
        world = GatewayWorld(tmp_path, stack)
        yield world
    assert not world.lines("http_failed")


@pytest.fixture
def http(world: GatewayWorld) -> Served:
    return world.gateway()
