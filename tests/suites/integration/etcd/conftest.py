"""One open server for the tests of a module."""

from collections.abc import Iterator

import pytest

from raftudp import LocalCluster
from tests.suites.integration.etcd.clients import Grpc
from tests.suites.integration.etcd.servers import OPEN, server_process, tcp_ports


@pytest.fixture(scope="module")
def port(local: LocalCluster) -> Iterator[int]:
    """It announces no address, so only the tests change the revision."""
    (port,) = tcp_ports(1)
    with server_process(local, port, *OPEN, "--advertise-urls", f"http://127.0.0.1:{port}"):
        yield port


@pytest.fixture
def client(port: int) -> Iterator[Grpc]:
    with Grpc(port) as client:
        yield client
