"""`raftudp.LocalCluster`: the cluster that users run in their own tests."""

import signal
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from raftudp import ConfigurationError, LocalCluster, RaftudpError
from raftudp.operations.local.local_cluster import processes_of
from tests.suites.integration.replicas import wait_until
from tests.suites.integration.up_process import environment, replicas_of, wait_until_gone

pytestmark = pytest.mark.usefixtures("real_commands")

pytest_plugins = ["raftudp.testing"]

PROGRAM = """
import sys
from threading import Thread
from raftudp import LocalCluster

cluster = LocalCluster(replicas=1)
thread = Thread(target=cluster.__enter__)
thread.start()
thread.join()
with cluster.client() as client:
    print(client.put("a", "1"), flush=True)
sys.stdin.read()
"""


def test_failures(raftudp_cluster: LocalCluster, tmp_path: Path) -> None:
    """The cluster continues while one replica at a time is killed, isolated, paused or wiped.

    The isolated leader hears nothing from the others, and they elect another one.
    """
    cluster = raftudp_cluster
    with cluster.client(timeout=30) as client:
        client.put("a", "0")
        killed = cluster.leader()
        cluster.kill(killed)
        client.put("a", "1")
        cluster.start(killed)
        cluster.wait_until_ready()

        isolated = cluster.leader()
        cluster.partition(isolated)
        client.put("a", "2")
        assert cluster.leader() != isolated
        cluster.heal()
        cluster.wait_until_ready()

        paused = cluster.leader()
        cluster.pause(paused)
        client.put("a", "3")
        cluster.resume(paused)
        cluster.wipe(paused)
        cluster.wait_until_ready(paused)
        assert [item.value for item in client.store(paused).items] == [b"3"]
    assert (tmp_path / "raftudp" / f"{killed}.log").exists()


def test_replicas_end_with_the_process(tmp_path: Path) -> None:
    """Not with the thread that started them, but with the process, even if that is killed."""
    command = [sys.executable, "-c", PROGRAM]
    pipe = subprocess.PIPE
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, env=environment(tmp_path)) as process:
        assert process.stdout is not None
        assert process.stdout.readline().startswith(b"Written")
        replicas = replicas_of(process.pid)
        assert len(replicas) == 1
        process.send_signal(signal.SIGKILL)
        assert not wait_until_gone(replicas)


def test_a_directory_is_used_once(tmp_path: Path) -> None:
    """The files of another cluster are not changed, and the error says what to do."""
    (tmp_path / "marker").write_text("{}")
    cluster = LocalCluster(directory=tmp_path)
    with pytest.raises(ConfigurationError, match="use an empty directory"):
        cluster.__enter__()
    assert [path.name for path in tmp_path.iterdir()] == ["marker"]


def test_a_partition_ends_also_for_a_paused_replica(raftudp_cluster: LocalCluster) -> None:
    """It hears the others again when it continues."""
    cluster = raftudp_cluster
    cluster.partition("ss-0")
    cluster.pause("ss-0")
    cluster.heal()
    cluster.resume("ss-0")
    with cluster.client(timeout=30) as client:
        client.put("a", "1")
        wait_until(lambda: bool(client.store("ss-0").items))


def test_what_cannot_be_done_is_refused(tmp_path: Path) -> None:
    """The errors say why."""
    for replicas in (0, 8):
        with pytest.raises(ConfigurationError, match="use 1 to 7"):
            LocalCluster(replicas)
    with pytest.raises(ConfigurationError, match=r"directory: .* contains a variable"):
        LocalCluster(directory=tmp_path / "$DATA")
    with LocalCluster(1) as cluster:
        with pytest.raises(ConfigurationError, match="no replica 'ss-1'; use one of ss-0"):
            cluster.kill("ss-1")
        with pytest.raises(RaftudpError, match="ss-0 is already running"):
            cluster.start("ss-0")
        cluster.kill("ss-0")
        with pytest.raises(RaftudpError, match="ss-0 is not running; start it first"):
            cluster.pause("ss-0")
        with pytest.raises(RaftudpError, match="for a leader; see the logs"):
            cluster.leader(timeout=0.01)


def test_a_shared_cluster_that_does_not_work_is_replaced(
    raftudp_cluster_source: Callable[[], LocalCluster], monkeypatch: pytest.MonkeyPatch
) -> None:
    """All its replicas run, but a test has wiped them."""
    monkeypatch.setattr("raftudp.testing.READY_TIMEOUT_S", 0.1)
    lost = raftudp_cluster_source()
    lost.wipe(*lost.names)
    with raftudp_cluster_source().client(timeout=30) as client:
        assert client.put("a", "1")
    assert not processes_of(lost).running()
