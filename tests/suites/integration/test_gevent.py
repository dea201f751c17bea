"""The blocking client in a program that gevent has patched."""

import subprocess
import sys
from importlib.util import find_spec

import pytest

from tests.suites.integration.replicas import RealCluster, clean_environment

pytestmark = pytest.mark.skipif(find_spec("gevent") is None, reason="gevent is not installed")
PRELOAD = "from raftudp import *; import raftudp.client.locks.leader_loop"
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
    assert client.run_as_leader("n", lambda held: held.lost.wait(0.01), ttl=600) is False
    client.begin_anew()
    client.delete("ready")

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
EARLY_CLIENT = """
import sys
client = Client(sys.argv[1], key_file=sys.argv[2], timeout=600)
from gevent import monkey
monkey.patch_all()
with client.lock("early", ttl=600) as held, client.present("early", "", ttl=600):
    assert client.holder("early").token == held.token
    assert next(client.watch("early")).key == b"early"
"""


def run(program: str, cluster: RealCluster) -> None:
    servers = cluster.servers.replace("127.0.0.1", "localhost")  # another thread resolves it
    command = [sys.executable, "-Wignore", "-c", program, servers, str(cluster.key_file)]
    ended = subprocess.run(command, env=clean_environment(), capture_output=True, check=False)
    assert (ended.returncode, ended.stderr.decode()) == (0, "")


@pytest.mark.parametrize("first", ["", PRELOAD], ids=["patched first", "imported first"])
def test_greenlets_share_a_client(real: RealCluster, first: str) -> None:
    """They take turns. A killed one releases what it holds, and a forked child does not.

    `gunicorn --preload -k gevent` patches after the import.
    """
    run(first + PROGRAM, real)


def test_a_client_from_before_the_patch_works(real: RealCluster) -> None:
    """Its thread is a real one. It stays open: with gevent, such a thread ends with a KeyError."""
    run(PRELOAD + EARLY_CLIENT, real)
