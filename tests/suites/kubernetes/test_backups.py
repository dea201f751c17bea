"""Backups of a cluster on Kubernetes, made and restored from your own machine."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from raftudp.administration.backup_file import items, verify
from tests.suites.kubernetes.cluster import Cluster

pytestmark = pytest.mark.timeout(1200)


def test_a_backup_is_made_and_restored(cluster: Cluster, tmp_path: Path) -> None:
    """The pod's file system is read-only, so standard output and input are used."""

    def in_client(command: str, data: bytes = b"") -> subprocess.CompletedProcess[bytes]:
        words = ["kubectl", "-n", cluster.namespace, "exec", "-i", "c1", "--", *command.split()]
        return subprocess.run(words, input=data, capture_output=True, check=False)

    refused = in_client("raftudp backup monday")
    assert refused.returncode != 0
    assert b"-- raftudp backup - > FILE" in refused.stderr
    cluster.shell("submit write kept 1", "submit write removed 1")
    made = in_client("raftudp backup -")
    (tmp_path / "monday").write_bytes(made.stdout)
    facts = verify(tmp_path / "monday")
    cluster.shell("submit write kept 2", "submit delete removed")
    restore = f"raftudp restore - --yes {facts.cluster.cluster_id.hex()} --save-current -"
    done = in_client(restore, made.stdout)
    assert done.returncode == 0, done.stderr
    (tmp_path / "before").write_bytes(done.stdout)
    assert {item.key: item.value for item in items(tmp_path / "before")}[b"kept"] == b"2"
    kept, removed = cluster.shell("submit read kept", "submit read removed")
    assert (kept["value"], removed["value"]) == ("1", "1")
