"""The blocking client in a program that gevent has patched."""

import subprocess
import sys
from importlib.util import find_spec
from pathlib import Path

import pytest

from tests.integration.replicas import RealCluster, clean_environment

pytestmark = pytest.mark.timeout(120)
PROGRAM = """
from gevent import monkey
monkey.patch_all()
import gevent, os, sys
from raftudp import Client

def count():
    with client.lock("n", ttl=600):
        client.put("count", client.get("count").value + b"+")

def hold():
    with client.lease(600), client.lock("n", ttl=600) as held, client.present("k", "", ttl=600):
        client.put("ready", "")
        held.lost.wait()

with Client(sys.argv[1], key_file=sys.argv[2], timeout=60) as client:
    client.put("count", "")
    gevent.joinall([gevent.spawn(count) for _ in range(5)], raise_error=True)
    assert client.get("count").value == b"+++++"

    holder = gevent.spawn(hold)
    with client.mirror("ready") as mirror:
        while "ready" not in mirror:
            gevent.sleep(0.01)
    holder.kill()
    assert not (client.get("k") or client.holder("n") or client.leases())

    with client.lock("n", ttl=600) as held, client.mirror("ready"):
        reader = gevent.spawn(client.get, "count")
        gevent.sleep(0)
        if not (child := os.fork()):
            reader.kill()
            gevent.sleep(0.3)  # the greenlets of the client survive the fork
            sys.exit(not held.lost.is_set())
        assert reader.get()
        assert os.waitpid(child, 0)[1] == 0
        assert client.holder("n").token == held.token
"""


@pytest.mark.skipif(find_spec("gevent") is None, reason="gevent is not installed")
def test_greenlets_share_a_client(tmp_path: Path) -> None:
    """They take turns. A killed one releases what it holds, and a forked child does not."""
    with RealCluster(tmp_path, 1) as cluster:
        command = [
            sys.executable,
            "-Wignore",
            "-c",
            PROGRAM,
            cluster.servers,
            str(cluster.key_file),
        ]
        ended = subprocess.run(command, env=clean_environment(), capture_output=True, check=False)
    assert (ended.returncode, ended.stderr) == (0, b"")
