"""The loads for `raftudp etcd` and `raftudp http`. etcd gets the same ones."""

from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

from raftudp.gateways.shared.access.management import add_token, rights_from
from tests.suites.integration.etcd.servers import OPEN, tcp_ports
from tests.suites.performance import api_loads as loads
from tests.suites.performance.api_loads import EtcdTarget, Generated, Target
from tests.suites.performance.comparison.group import Group, Pair, Values
from tests.suites.performance.figures import ROOT
from tests.suites.performance.http_load import http_load
from tests.suites.performance.release import released_source
from tests.suites.performance.sides import Raftudp

PUT = ("put", "--key-size=16", "--val-size=64", "--key-space-size=10000")
RANGE_KEYS = 100
RANGE = Generated(("range", loads.key(0).decode(), loads.key(RANGE_KEYS).decode()), 16, 16)


@contextmanager
def with_gateways(source: Path = ROOT) -> Iterator[Target]:
    with Raftudp(on_disk=True, source=source) as side:
        with side.cluster.client() as client:
            client.put("benchmark-000000", loads.VALUE)
            token = add_token(client, "load", rights_from([""], [""], []))
        grpc_port, http_port = tcp_ports(2)
        servers = [
            side.start_server("etcd", grpc_port, *OPEN),
            side.start_server("http", http_port),
        ]
        yield Target(lambda: grpc_port, servers, side.processes(), (http_port, token))


def _pair(ours: Target, theirs: Target) -> Pair:
    return Pair(ours, theirs, [*ours.servers, *ours.replicas, *theirs.servers, *theirs.replicas])


@contextmanager
def start(_scale: float) -> Iterator[Pair]:
    with EtcdTarget() as etcd, with_gateways() as ours:
        yield _pair(ours, etcd.target)


@contextmanager
def _with_release(_scale: float) -> Iterator[Pair]:
    with released_source() as source, with_gateways(source) as theirs, with_gateways() as ours:
        yield _pair(ours, theirs)


def _read_range(target: Target, seconds: float) -> Values:
    loads.fill(target, RANGE_KEYS)
    return RANGE(target, seconds)


GROUP = Group(
    start,
    {
        "api-write-one": Generated(PUT, 1, 1),
        "api-write-64": Generated(PUT, 64, 64),
        "api-read-different": loads.read_keys,
        "api-range": _read_range,
        "http-write": partial(http_load, 32),
    },
)
RELEASE_GROUP = Group(_with_release, {f"release-{name}": GROUP.loads[name] for name in GROUP.loads})
