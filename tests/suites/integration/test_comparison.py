"""`client.compare()` and `compare`, with real processes."""

import asyncio
import subprocess
import sys
from pathlib import Path
from threading import Event, Thread

import pytest

from raftudp import AsyncClient, LocalCluster
from tests.child_programs import run_program
from tests.suites.integration.up_process import DEADLINE_S

DIFFERENT = "ss-1"
DAMAGE = f"""
import sys

if "{DIFFERENT}" in sys.orig_argv:
    from raftudp.core.store.keys.key_value_store import KeyValueStore

    KeyValueStore.delete = lambda *_: False
"""
"""Python runs it when it starts: this replica does not delete keys."""


def test_a_replica_that_differs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """It is found, also while others write. With the data of the others, it is equal again."""
    (tmp_path / "sitecustomize.py").write_text(DAMAGE)
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    with LocalCluster() as cluster, cluster.client() as client:
        monkeypatch.delenv("PYTHONPATH")
        for number in range(50):
            client.put(f"key-{number}", "value")
        comparison = client.compare()
        assert (comparison.equal, comparison.different) == (True, ())
        client.delete("key-7")
        is_over = Event()
        writer = Thread(target=write, args=(cluster, is_over))
        writer.start()
        try:
            comparison = client.compare()
        finally:
            is_over.set()
            writer.join()
        assert (comparison.equal, comparison.different) == (False, (DIFFERENT,))
        assert shell(cluster).stdout.startswith("Different data at index ")
        cluster.wipe(DIFFERENT)
        cluster.wait_until_ready()
        assert asyncio.run(compare(cluster)) is True
        cluster.kill(DIFFERENT)
        comparison = client.compare()
        assert comparison.equal is None
        assert [server.name for server in comparison.servers if server.error] == [DIFFERENT]


def write(cluster: LocalCluster, is_over: Event) -> None:
    """Write until the end."""
    with cluster.client() as client:
        while not is_over.is_set():
            client.put("counter", "value")


def shell(cluster: LocalCluster) -> subprocess.CompletedProcess[str]:
    """The command of the shell."""
    servers = ",".join(cluster.addresses.values())
    command = (sys.executable, "-m", "raftudp_shell", "--servers", servers)
    return run_program(
        [*command, "--key-file", str(cluster.key_file), "-c", "compare"], timeout=DEADLINE_S
    )


async def compare(cluster: LocalCluster) -> bool | None:
    """With asyncio."""
    servers = list(cluster.addresses.values())
    async with AsyncClient(servers, key_file=cluster.key_file) as client:
        return (await client.compare()).equal
