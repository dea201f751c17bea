"""One replica for all tests that leave it as it is, and both clients for it."""

from collections.abc import Iterator
from contextlib import suppress
from typing import Any

import pytest

from raftudp import AsyncClient, Client, LeaseNotFound
from tests.suites.features.both_clients import NOTES
from tests.suites.integration.replicas import TIMEOUT_S, RealCluster


@pytest.fixture(scope="package")
def real(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RealCluster]:
    with RealCluster(tmp_path_factory.mktemp("shared"), 1, options=["--machine", NOTES]) as cluster:
        yield cluster


@pytest.fixture
def other(real: RealCluster) -> Iterator[Client]:
    """A blocking client. The cluster has no keys and no leases of earlier tests."""
    with real.client(timeout=TIMEOUT_S) as client:
        for lease in client.leases():
            with suppress(LeaseNotFound):  # it has just expired
                client.revoke_lease(lease)
        client.delete_prefix("")
        yield client


@pytest.fixture(params=[Client, AsyncClient])
def client(request: Any, real: RealCluster, other: Client, done: Any) -> Iterator[Any]:
    client = request.param(real.servers, key_file=real.key_file, timeout=TIMEOUT_S)
    yield client
    done(client.close())
