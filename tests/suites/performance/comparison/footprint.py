"""The memory of a new cluster, and the time of a single command."""

import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, nullcontext
from functools import partial
from pathlib import Path
from statistics import median

from tests.suites.integration.etcd.servers import OPEN, tcp_ports
from tests.suites.integration.replicas import ROOT
from tests.suites.performance.comparison.group import Group, Pair, Values
from tests.suites.performance.measuring import resident_bytes
from tests.suites.performance.release import with_release
from tests.suites.performance.sides import Etcd, Raftudp, output_of

RAFTUDP = str(Path(sys.executable).with_name("raftudp"))
KEY = "benchmark-000000"
CACHED = {"PYTHONDONTWRITEBYTECODE": ""}
"""This setting lets the first run save the bytecode of libraries, which tox does not compile."""


def _command_ms(words: Sequence[str], source: Path = ROOT, /, **settings: str) -> float:
    """The median of three, because the first run fills the caches."""
    times_ms = []
    for _ in range(3):
        began_s = time.monotonic()
        output_of(words, source, **settings)
        times_ms.append((time.monotonic() - began_s) * 1e3)
    return median(times_ms)


def _get_ms(side: Raftudp, *program: str) -> float:
    with side.cluster.client() as client:
        client.put(KEY, "v" * 64)
    _, servers, _, key_file = side.where
    settings = {"RAFTUDP_SERVERS": servers, "RAFTUDP_KEY_FILE": key_file, **CACHED}
    return _command_ms([*program, "get", KEY], side.source, **settings)


def _raftudp() -> Values:
    with Raftudp(on_disk=True) as side:
        gateway = side.start_server("etcd", *tcp_ports(1), *OPEN)
        get_ms = _get_ms(side, RAFTUDP)
        server_bytes = max(map(resident_bytes, side.processes()))
        return {
            "get_ms": get_ms,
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


def _released_get(side: Raftudp, _seconds: float) -> Values:
    """The release is not installed, so both sides run as `python -m raftudp`."""
    return {"get_ms": _get_ms(side, sys.executable, "-m", "raftudp")}


@contextmanager
def _with_python(_scale: float) -> Iterator[Pair]:
    with Raftudp(on_disk=True) as side:
        python = partial(_command_ms, [sys.executable, "-c", "pass"])
        yield Pair(partial(_get_ms, side, RAFTUDP), python, side.processes())


GROUPS = (
    Group(lambda _: nullcontext(Pair(_raftudp, _etcd)), {"footprint": lambda side, _: side()}),
    Group(_with_python, {"start": lambda side, _: {"get_ms": side()}}),
    Group(with_release, {"release-footprint": _released_get}),
)
