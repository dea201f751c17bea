"""A majority that was declared gone runs again, and can't reach the recovered cluster."""

import shutil
from pathlib import Path

import pytest

from raftudp import Client, LocalCluster, RaftudpError
from tests.suites.integration.replicas import until_timeout
from tests.suites.integration.up_process import run_command
from tests.suites.manual import block

RECOVER = block("guides/operate/recover.md", "--gone ss-1").text.strip()
CHECK = block("guides/operate/recover.md", "raftudp why").text.strip()
INSPECT = block("guides/operate/recover.md", "raftudp inspect data-1").text.strip()


def test_a_split_is_reported_and_ends_when_the_link_returns(tmp_path: Path) -> None:
    """The recovered side wins, and the other one keeps its writes in a folder."""
    with LocalCluster(3, has_disks=True) as cluster:
        both = cluster.client()
        addresses = cluster.addresses
        old_site = ("ss-1", "ss-2")
        both.put("k", "before")
        cluster.wait_until_ready()
        try:
            cluster.partition("ss-0")
        except RaftudpError as error:
            pytest.skip(str(error))
        for name in old_site:
            cluster.pause(name)
        marker = shutil.copy(cluster.marker_file, tmp_path)  # the old site does not see this copy
        servers = ",".join(f"{name}={address}" for name, address in addresses.items())
        options = f"--servers {servers} --key-file {cluster.key_file} --marker {marker}"
        recover = f"{RECOVER} {options}"
        done = run_command(tmp_path, recover, "--yes", both.cluster_id.hex())
        print(done.stderr, done.stdout)
        assert done.returncode == 0, done.stderr
        for part in (done.stderr + done.stdout).split("recovering from"):
            assert "Keep ss-1 and ss-2 switched off until they can reach ss-0" in part
        for name in old_site:
            cluster.resume(name)
        # Only the replicas are partitioned. A client that has to wait would ask ss-0 too.
        for _ in until_timeout():
            leaders = [
                r.answer.name for r in both.status() if r.answer and r.answer.role == "leader"
            ]
            if old_leaders := [addresses[name] for name in old_site if name in leaders]:
                break
        with Client(old_leaders, key_file=cluster.key_file) as old:
            old.put("k", "old-site", timeout=30)
            assert old.epoch == 1

        why = run_command(tmp_path, f"{CHECK} {options}")
        print(why.stdout, why.stderr)
        assert why.returncode == 1
        for text in (why.stdout, run_command(tmp_path, f"raftudp status {options}").stdout):
            assert "recovered on ss-0" in text and "Stop ss-1 and ss-2 now" in text
        assert both.explain().cause == "split-brain"
        both.put("k", "new-site")
        assert (both.epoch, both.get("k", stale=True).value) == (2, b"new-site")

        cluster.heal()
        for _ in until_timeout():
            epochs = [
                r.answer and r.answer.cluster and r.answer.cluster.epoch for r in both.status()
            ]
            if epochs == [2, 2, 2]:
                break
        cluster.wait_until_ready()
        assert both.explain().cause != "split-brain"
        assert both.get("k").value == b"new-site"
        folder = next(cluster.directory.rglob("set-aside-*"))
        inspect = INSPECT.replace("data-1", str(folder.parent))
        assert "old-site" in run_command(tmp_path, inspect).stdout
