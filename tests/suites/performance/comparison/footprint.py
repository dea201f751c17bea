"""The memory of a new cluster, and the time of a single command."""

from __future__ import annotations

import sys
import time
from collections.abc import Sequence
from contextlib import nullcontext
from pathlib import Path
from statistics import median

from tests.suites.integration.etcd.servers import OPEN, tcp_ports
from tests.suites.performance.comparison.group import Group, Pair, Values
from tests.suites.performance.measuring import resident_bytes
from tests.suites.performance.sides import Etcd, Raftudp, output_of
from tests.suites.performance.start_up import CACHED, KEY


def _command_ms(words: Sequence[str], **settings: str) -> float:
    """The median of three, because the first run fills the caches."""
    times_ms = []
    for _ in range(3):
        began_s = time.monotonic()
        output_of(words, **settings)
        times_ms.append((time.monotonic() - began_s) * 1e3)
    return median(times_ms)


def _raftudp() -> Values:
    with Raftudp(on_disk=True) as side, side.cluster.client() as client:
        client.put(KEY, "v" * 64)
        gateway = side.start_server("etcd", *tcp_ports(1), *OPEN)
        server_bytes = max(map(resident_bytes, side.processes()))
        get = [str(Path(sys.executable).with_name("raftudp")), "get", KEY]
        _, servers, _, key_file = side.where
        return {
            "get_ms": _command_ms(
                get, RAFTUDP_SERVERS=servers, RAFTUDP_KEY_FILE=key_file, **CACHED
            ),
            "server_bytes": server_bytes,
            "with_gateway_bytes": server_bytes + resident_bytes(gateway),
        }


def _etcd() -> Values:
    with Etcd() as side:
        server_bytes = max(map(resident_bytes, side.processes()))
        return {
            "get_ms": _command_ms(side.etcdctl("get", KEY)),
            "server_bytes": server_bytes,
            "with_gateway_bytes": server_bytes,
        }


GROUP = Group(lambda _: nullcontext(Pair(_raftudp, _etcd)), {"footprint": lambda side, _: side()})
