"""A cluster works on a kernel that loses batches of datagrams, and names that cause."""

import os
import socket
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

import pytest

from raftudp.system.network.udp import SOL_UDP, UDP_SEGMENT, UdpSocket
from tests.suites.integration.relay import DrawnFaults
from tests.suites.integration.replicas import RealCluster, wait_until

FAULTY_KERNEL = f"""
import socket

def sendmsg(self, buffers, ancillary=(), *rest, send=socket.socket.sendmsg):
    if any(option[:2] == ({SOL_UDP}, {UDP_SEGMENT}) for option in ancillary):
        return sum(map(len, buffers))
    return send(self, buffers, ancillary, *rest)

socket.socket.sendmsg = sendmsg
"""
LOSSY_ETHERNET = DrawnFaults(loss=0.08, datagram_bytes=1_472)


@pytest.mark.timeout(300)
def test_calls_work_and_the_cause_is_named(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with closing(UdpSocket("127.0.0.1", 0)) as udp_socket:
        if not udp_socket.has_gso:
            pytest.skip("the kernel has no segmentation offload")

    monkeypatch.setattr(socket.socket, "sendmsg", socket.socket.sendmsg)  # restores it afterwards
    exec(FAULTY_KERNEL, {})  # the client gets the same kernel
    (tmp_path / "sitecustomize.py").write_text(FAULTY_KERNEL)
    cluster = RealCluster(tmp_path, 3, LOSSY_ETHERNET)
    cluster.environment["PYTHONPATH"] = str(tmp_path)

    with cluster, cluster.client(timeout=60) as client:
        for size in (1, 4_000, 1_000_000):
            value = os.urandom(size)
            client.put(f"value/{size}", value)
            assert client.get(f"value/{size}").value == value
        with ThreadPoolExecutor(60) as pool:
            items = list(pool.map(client.get, ["value/4000"] * 60))
        assert {len(item.value) for item in items} == {4_000}

        wait_until(lambda: cluster.lines(cluster.leader(client), "batches_lost"))
        wait_until(lambda: "Batches of datagrams from" in str(client.explain()))
