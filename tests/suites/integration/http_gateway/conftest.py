"""One gateway for the tests of a module."""

from collections.abc import Iterator

import pytest

from raftudp import Client, LocalCluster
from raftudp.gateways.http.local_gateway import LocalGateway
from tests.suites.integration.http_gateway.callers import Http


@pytest.fixture(scope="module")
def client(local: LocalCluster) -> Client:
    return local.client(timeout=60)


@pytest.fixture(scope="module")
def gateway(local: LocalCluster) -> Iterator[LocalGateway]:
    with LocalGateway(local, port=0) as gateway:
        yield gateway
    assert not [line for line in gateway.log_file.read_text().splitlines() if "http_failed" in line]


@pytest.fixture(scope="module")
def http(gateway: LocalGateway) -> Http:
    """The administrator."""
    return Http(gateway.port, gateway.token)
