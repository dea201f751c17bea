"""The fixture `local`, and the fork servers from which all replicas and gateways start."""

import atexit
import os
from collections.abc import Iterator

import pytest

from raftudp import LocalCluster
from raftudp.operations.local import replica_processes
from tests.suites.fork_server import LAUNCHER


@pytest.fixture(scope="session", autouse=True)
def _fork_servers() -> None:
    # `killed_processes` saves the coverage of commands only.
    LAUNCHER.may_fork = "COVERAGE_RUN" not in os.environ
    atexit.register(LAUNCHER.close)  # the shared cluster of `raftudp.testing` outlives all fixtures


@pytest.fixture(scope="module", autouse=True)
def _forked_local_clusters() -> Iterator[pytest.MonkeyPatch]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(replica_processes, "start_process", LAUNCHER.start)
        yield patch


@pytest.fixture(scope="module")
def real_commands(_forked_local_clusters: pytest.MonkeyPatch) -> None:
    """No forks in this file: it tests the start of a process, or measures its memory."""
    _forked_local_clusters.undo()
    _forked_local_clusters.setattr(LAUNCHER, "may_fork", False)


@pytest.fixture(scope="module")
def local(request: pytest.FixtureRequest) -> Iterator[LocalCluster]:
    """One cluster for the tests of a file. By default it is empty, and has three replicas.

    The mark `local_cluster` in the file's `pytestmark` has arguments of `LocalCluster`, and the
    `keys` to begin with.
    """
    mark = request.node.get_closest_marker("local_cluster")
    options = dict(mark.kwargs) if mark else {}
    keys = options.pop("keys", None)

    with LocalCluster(**options) as cluster:
        if keys:
            with cluster.client(timeout=60) as client:
                client.transact(put=keys)
        yield cluster
