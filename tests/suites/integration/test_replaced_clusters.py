"""A lost site is restored at the same addresses, while programs of the old cluster still run.

Their clients must not use the new cluster, and no loop may hide that.
"""

import asyncio
import logging
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import pytest

from raftudp import AsyncClient, ClientError, NoAnswer
from tests.suites.integration.commands import call, raftudp
from tests.suites.integration.replicas import TIMEOUT_S, RealCluster, clean_environment, wait_until

MISMATCH = "cluster ID mismatch.* create a new client"


def restore_site(cluster: RealCluster, backup: Path) -> None:
    """The marker file is lost too, so no replica can report a total loss."""
    cluster.kill(*cluster.names)
    cluster.marker_file.unlink()
    cluster.start(*cluster.names)
    done = raftudp(cluster, "restore", "--in-memory", str(backup))
    assert done.returncode == 0, done.stderr


def test_loops_raise_or_say_once_that_waiting_does_not_help(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    async def stand_by() -> None:
        async with AsyncClient(
            list(cluster.addresses.values()), key_file=cluster.key_file
        ) as other:
            await other.put("async", "ready")
            leading = other.run_as_leader("lock", lambda _: asyncio.sleep(0))
            await asyncio.wait_for(leading, TIMEOUT_S)

    def warnings(subject: str) -> int:
        return sum(subject in line and "does not help" in line for line in caplog.messages)

    caplog.set_level(logging.WARNING)
    with ThreadPoolExecutor() as pool, RealCluster(tmp_path, 1) as cluster, ExitStack() as stack:
        client = stack.enter_context(cluster.client())
        places = ("--servers", cluster.addresses["ss-0"], "--key-file", str(cluster.key_file))
        client.put("k", "old")
        assert call("backup", *places, str(tmp_path / "backup")).returncode == 0
        stack.enter_context(client.lock("lock", ttl=600))
        stack.enter_context(client.present("present", "1", ttl=1))
        mirror = stack.enter_context(client.mirror("k"))
        loops = [pool.submit(client.run_as_leader, "lock", print)]
        loops.append(pool.submit(asyncio.run, stand_by()))
        loops.append(pool.submit(client.queue("jobs/", int).work, print))
        wait_until(lambda: client.get("async") is not None)

        restore_site(cluster, tmp_path / "backup")
        new = stack.enter_context(cluster.client())
        new.put("k", "new")

        for loop in loops:
            with pytest.raises(ClientError, match=MISMATCH):
                loop.result(TIMEOUT_S)
        wait_until(lambda: warnings("a mirror") > 0 and warnings("b'present'") > 0)
        with pytest.raises(NoAnswer, match=MISMATCH):
            mirror.sync()
        assert mirror["k"] == b"old"
        assert (new.holder("lock"), new.get("present")) == (None, None)
        assert (warnings("a mirror"), warnings("b'present'")) == (1, 1)


@pytest.mark.skipif(sys.platform != "linux", reason="`raftudp lock` needs Linux")
@pytest.mark.timeout(120)
def test_a_service_that_lost_its_lock_reports_the_new_cluster(tmp_path: Path) -> None:
    """`lock --forever` has a new client for each run of its command."""
    with RealCluster(tmp_path, 1) as cluster:
        places = ("--servers", cluster.addresses["ss-0"], "--key-file", str(cluster.key_file))
        assert call("backup", *places, str(tmp_path / "backup")).returncode == 0
        words = [sys.executable, "-m", "raftudp", "lock", *places, "--forever", "--ttl", "5"]
        ran = tmp_path / "ran"
        words += ["lock", "--", "sh", "-c", f"test -e {ran} || (touch {ran}; exec sleep 600)"]
        with subprocess.Popen(
            words, stderr=subprocess.PIPE, text=True, env=clean_environment()
        ) as service:
            try:
                wait_until(ran.exists)
                restore_site(cluster, tmp_path / "backup")
                _, said = service.communicate(timeout=TIMEOUT_S)
            finally:
                service.terminate()
    assert service.returncode == 0
    assert said.count("the servers belong to a new cluster") == 1
