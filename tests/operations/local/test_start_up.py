"""A new cluster waits for no timeout, and its processes load only what they need."""

import subprocess
import sys

import pytest

from raftudp.formats.wire.admin_messages import CreateCluster
from tests.in_memory_cluster import CLUSTER, InMemoryClient, InMemoryCluster
from tests.marks import thorough


@pytest.mark.parametrize("size", [1, 3])
def test_the_first_election_needs_no_timeout(size: int) -> None:
    """The clock stands still in this test."""
    cluster = InMemoryCluster(size)
    for node in cluster.nodes.values():
        InMemoryClient(cluster).command(node, CreateCluster(CLUSTER, cluster.membership))
    assert cluster.leader().name == f"ss-{size - 1}"


@pytest.mark.parametrize(
    ("module", "unused"),
    [
        ("raftudp.cli.serve", {"rich", "pygments", "prometheus_client", "importlib.metadata"}),
        *thorough(
            (
                "raftudp.cli.main",
                {"importlib.metadata", "raftudp.client", "raftudp.server.runtime"},
            ),
            (
                "raftudp.cli.backup",
                {"ssl", "raftudp.core.store.state_machine", "raftudp.core.consensus.outputs"},
            ),
            ("raftudp.operations.local.local_cluster", {"rich", "structlog"}),
        ),
    ],
)
def test_unused_packages_are_not_loaded(module: str, unused: set[str]) -> None:
    """A user's state machine can still import them."""
    program = f"import sys, {module}; print(*sys.modules); import rich.console"
    loaded = subprocess.check_output([sys.executable, "-c", program], text=True).split()
    assert not unused.intersection(loaded)


def test_rich_is_not_hidden_from_another_thread() -> None:
    """`raftudp up` loads structlog in the gateway's thread, while its shell may be loading rich."""
    program = """
import importlib, sys
from concurrent.futures import ThreadPoolExecutor

def while_structlog_loads(event, arguments):
    if event == "import" and arguments[0] == "structlog":
        other.submit(importlib.import_module, "rich.console").result()
        print("loaded")

with ThreadPoolExecutor(1) as other:
    other.submit(int).result()  # starts the thread
    sys.addaudithook(while_structlog_loads)
    import raftudp.server.runtime.log.plain_structlog
"""
    assert subprocess.check_output([sys.executable, "-c", program], text=True) == "loaded\n"
