"""The fixtures of `raftudp.testing`, in a project of a user."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

from tests.suites.integration.replicas import TIMEOUT_S, clean_environment

TESTS = """
from raftudp import Client

def test_a_default_client_uses_the_shared_cluster(raftudp_client):
    with Client() as client:
        client.put("a", "1", timeout=30)
    assert raftudp_client.get("a", timeout=30).value == b"1"

def test_the_next_test_finds_no_keys(raftudp_client):
    assert raftudp_client.list(timeout=30) == []

def test_a_cluster_of_its_own(raftudp_cluster, raftudp_shared_cluster):
    assert raftudp_cluster.leader() in raftudp_cluster.names
    assert raftudp_cluster.addresses != raftudp_shared_cluster.addresses
"""


def test_each_fixture(tmp_path: Path) -> None:
    (tmp_path / "test_shop.py").write_text(TESTS)
    done = subprocess.run(
        [sys.executable, "-m", "pytest", "-p", "raftudp.testing", "--basetemp", "temporary"],
        cwd=tmp_path,
        env=clean_environment() | {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"},
        capture_output=True,
        text=True,
        timeout=4 * TIMEOUT_S,
        check=False,
    )
    assert "3 passed" in done.stdout, done.stdout + done.stderr
