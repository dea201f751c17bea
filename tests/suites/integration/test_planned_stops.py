"""The logs of the other replicas tell a planned stop from a failure, and when all are back."""

import json
import signal
import subprocess
import sys
import time
from pathlib import Path
from typing import Any

from raftudp.operations.local.local_cluster import LocalCluster, processes_of
from raftudp.operations.local.ports import ReservedPorts


class Logs:
    """The lines of all replicas, in parts."""

    def __init__(self, cluster: LocalCluster) -> None:
        self._files = [replica.log_file for replica in processes_of(cluster).replicas]
        self._taken = dict.fromkeys(self._files, 0)

    def until(self, event: str) -> list[dict[str, Any]]:
        """Wait for this event. Returns the lines since the previous call."""
        lines: list[dict[str, Any]] = []
        while not any(line["event"] == event for line in lines):
            time.sleep(0.05)
            for file in self._files:
                new = file.read_text().split("\n")[self._taken[file] : -1]
                self._taken[file] += len(new)
                lines += map(json.loads, new)
        return lines


def messages(lines: list[dict[str, Any]], *events: str) -> list[str]:
    return [line["message"] for line in lines if line["event"] in events]


def test_a_stop_and_a_crash_read_differently() -> None:
    with LocalCluster(has_disks=True) as cluster:
        logs = Logs(cluster)
        logs.until("cluster_whole")

        old = cluster.leader()
        cluster.client().stop(old)
        lines = logs.until("stopped")
        assert processes_of(cluster).wait_until_ended(old, 30)
        cluster.start(old)
        lines += logs.until("member_restarted")
        planned = {one["server"] for one in lines if one["message"].startswith("Planned handover")}
        assert planned >= set(cluster.names) - {old}
        assert f"Planned stop: {old} was told" in messages(lines, "member_stopping")[0]
        assert f"{old} is back after its planned stop" in messages(lines, "member_restarted")[0]
        assert not messages(lines, "member_silent")
        if not messages(lines, "cluster_whole"):
            logs.until("cluster_whole")

        old = cluster.leader()
        cluster.kill(old)
        lines = logs.until("member_silent")
        assert f"No message from the leader {old}." in " ".join(messages(lines, "pre_campaign"))
        assert not any(line["message"].startswith("Planned") for line in lines)
        assert not messages(lines, "cluster_whole")
        cluster.start(old)
        logs.until("cluster_whole")


def test_replicas_that_end_together_hand_nothing_over(tmp_path: Path) -> None:
    """As at the end of `raftudp up`."""
    cluster = LocalCluster(directory=tmp_path / "cluster").__enter__()
    try:
        logs = Logs(cluster)
        logs.until("cluster_whole")
    finally:
        processes_of(cluster).end()
    lines = logs.until("stopped")
    assert len(messages(lines, "stops_at_once")) == len(cluster.names)
    assert not messages(lines, "transfer", "stop_timeout_over")


def test_the_signal_of_up_is_no_planned_stop_for_other_replicas() -> None:
    """After the exit status 0, systemd would not start the replica again."""
    ports = ReservedPorts(1)
    address = f"127.0.0.1:{ports.ports[0]}"
    ports.release()
    options = ["--name", "ss-0", "--listen", address, "--servers", f"ss-0={address}"]
    command = [sys.executable, "-m", "raftudp", "serve", *options]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as replica:
        try:
            assert replica.stdout is not None
            assert any(json.loads(line)["event"] == "state" for line in replica.stdout)
            replica.send_signal(signal.SIGUSR1)
            assert replica.wait(30) == -signal.SIGUSR1
        finally:
            replica.kill()
