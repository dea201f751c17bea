"""The memory of a real server while it answers large ranges."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from typing import Any

import pytest

from raftudp import LocalCluster
from raftudp.limits import MIB
from tests.suites.integration.etcd.clients import Grpc, Json
from tests.suites.integration.etcd.servers import OPEN, server_process, tcp_ports
from tests.suites.performance.measuring import peak_bytes, reset_peak, resident_bytes

pytestmark = [pytest.mark.usefixtures("real_commands"), pytest.mark.local_cluster(replicas=1)]

COUNT = 6_000
VALUE_BYTES = 10_000
SIZE_BYTES = COUNT * VALUE_BYTES
ALL = {"key": b"k", "range_end": b"l"}


@pytest.fixture(scope="module")
def local(local: LocalCluster) -> LocalCluster:
    with local.client() as client:
        for first in range(0, COUNT, 100):
            keys = [f"k{number:04}" for number in range(first, first + 100)]
            client.transact(put=dict.fromkeys(keys, bytes(VALUE_BYTES)))
    return local


@contextmanager
def growing_less_than(size_bytes: float, cluster: LocalCluster, *options: str) -> Iterator[int]:
    """A new server, whose port the block gets."""
    (port,) = tcp_ports(1)
    with server_process(cluster, port, *OPEN, *options) as process:
        with Grpc(port) as client:
            client("Range", key=b"k0000")
        reset_peak(process.pid)
        before = resident_bytes(process.pid)
        yield port
        assert 0 < peak_bytes(process.pid) - before < size_bytes


def test_a_range_takes_little_more_than_its_size(local: LocalCluster) -> None:
    """Also in a transaction."""
    with growing_less_than(1.3 * SIZE_BYTES, local) as port, Grpc(port) as client:
        assert len(client("Range", **ALL).kvs) == COUNT
        (step,) = client("Txn", success=[{"request_range": ALL}]).responses
        assert len(step.response_range.kvs) == COUNT


def test_a_range_in_json_takes_little_more_than_its_size(local: LocalCluster) -> None:
    """Base64 makes it a third larger."""
    with growing_less_than(1.3 * SIZE_BYTES * 4 / 3, local) as port:
        assert len(Json(port).fields("Range", **ALL)["kvs"]) == COUNT


def test_many_ranges_stay_within_the_maximum(local: LocalCluster) -> None:
    """Together they have three times its size. One that can never fit is refused."""

    def read(fields: dict[str, Any]) -> int:
        with Grpc(port) as client:
            return len(client("Range", **fields).kvs)

    with growing_less_than(1.3 * 50 * MIB, local, "--answer-bytes-maximum=50MiB") as port:
        with ThreadPoolExecutor(8) as pool:
            assert set(pool.map(read, [ALL | {"limit": 2_000}] * 8)) == {2_000}
        with Grpc(port) as client:
            assert "`limit`" in str(client.error("Range", **ALL))
