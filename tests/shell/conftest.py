"""Settings for the tests of the shell."""

from collections.abc import Iterator

import pytest

from raftudp import Client
from raftudp.client import methods
from raftudp.client.inspection import explanation
from raftudp.core.store.keys.commands import GrantLease
from raftudp_shell.running import findings
from tests.in_memory_blocking_client import connect
from tests.in_memory_cluster import one_replica
from tests.shell.clusters import three_replicas, with_keys


@pytest.fixture(autouse=True)
def _no_probes(monkeypatch: pytest.MonkeyPatch) -> None:
    """The servers of these tests have no ports, and other programs may use their addresses."""
    monkeypatch.setattr(explanation, "listening", lambda servers: dict.fromkeys(servers, False))


@pytest.fixture(autouse=True)
def _no_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    """A cluster in memory does not change while the shell sleeps."""
    monkeypatch.setattr(explanation, "ELECTION_S", 0)
    monkeypatch.setattr(findings, "LOSS_TIMEOUT_S", 0)
    monkeypatch.setattr(methods, "PAUSE_S", 0)


@pytest.fixture
def client() -> Iterator[Client]:
    """A client of one new replica."""
    with connect(one_replica()) as client:
        yield client


@pytest.fixture(scope="module")
def idle() -> Iterator[Client]:
    """A client of three replicas, which all tests of a file share. No test may change them.

    They have a few keys, and the lease 1f.
    """
    keys = {b"alpha": b"1", b"alpine": b"2", b"my key": b"3", b"it's": b"4"}
    cluster = three_replicas()
    cluster.write(GrantLease(0x1F, 600_000))
    with connect(with_keys(keys, cluster)) as client:
        yield client
