"""Loads for a server with etcd's API."""

import re
from collections.abc import Sequence
from math import ceil
from pathlib import Path
from typing import Any

from raftudp.gateways.etcd.protocol.messages import pb
from tests.suites.performance.etcd_members import etcd_generator
from tests.suites.performance.measuring import AbsentError, Throughput, processor_s
from tests.suites.performance.sides import KEY, Etcd, Gateways, output_of

RESERVE = 1.2
"""A run gets so many times the calls that the last rate predicts. Few runs are then too short."""


class Generated:
    """A load by etcd's generator, which takes a number of calls instead of a time."""

    def __init__(self, kind: str, clients: int, value_bytes: int = 64, keys: int = 10_000) -> None:
        """`kind` is `read` or `write`."""
        self._words: Sequence[str] = ["range", KEY]
        if kind == "write":
            sizes = ["--key-size=16", f"--val-size={value_bytes}", f"--key-space-size={keys}"]
            self._words = ["put", *sizes]
        self._clients = clients
        self._rates: dict[tuple[str, Path], float] = {}

    def __call__(self, side: Etcd | Gateways, seconds: float) -> float:
        return self.throughput(side, seconds).rate_per_s

    def throughput(self, side: Etcd | Gateways, seconds: float) -> Throughput:
        """The result of the first run that lasts at least so long."""
        system = (side.system, side.source)
        while True:
            calls = max(ceil(self._rates.get(system, 0) * seconds * RESERVE), 2 * self._clients)
            port = side.grpc_port
            before_s = processor_s(side.processes())
            rate_per_s = self._run(port, calls)
            used_s = processor_s(side.processes()) - before_s

            self._rates[system] = rate_per_s
            if calls / rate_per_s >= seconds:
                return Throughput(rate_per_s, used_s / calls * 1e6)

    def _run(self, port: int, calls: int) -> float:
        """The generator's own rate, which is without the time to start and to connect."""
        command = [etcd_generator(), f"--endpoints=127.0.0.1:{port}", *self._words]
        command += [f"--clients={self._clients}", f"--conns={self._clients}", f"--total={calls}"]
        told = output_of(command)

        if errors := told.partition("Error distribution:")[2]:
            raise AbsentError(f"calls of the load generator failed: {' '.join(errors.split())}")
        return float(re.findall(r"Requests/sec:\s+(\S+)", told)[0])


def kubernetes_update(name: bytes, revision: int, value: bytes) -> Any:
    """Write the key if it still has this revision, or else read it."""
    return pb.TxnRequest(
        compare=[{"key": name, "target": "MOD", "result": "EQUAL", "mod_revision": revision}],
        success=[{"request_put": {"key": name, "value": value}}],
        failure=[{"request_range": {"key": name}}],
    )
