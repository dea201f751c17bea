"""Each system is the store of three of Kubernetes' API servers."""

import secrets
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, ExitStack, contextmanager
from functools import partial
from itertools import cycle
from operator import call
from pathlib import Path

from tests.suites.integration.etcd.servers import OPEN, tcp_ports
from tests.suites.performance.api_loads import EtcdTarget, Meter, Target
from tests.suites.performance.comparison.group import Group, Pair, Round, Values
from tests.suites.performance.etcd_members import program
from tests.suites.performance.figures import ROOT
from tests.suites.performance.release import released_source
from tests.suites.performance.sides import Raftudp, output_of
from tests.suites.programs.kubernetes import ON_LOOPBACK, Api, ApiServerAlone
from tests.suites.programs.workloads import CONFIG_MAPS, new_object

CALLERS = 48
OBJECTS = 5_000
LENGTH = 3
"""A round is so many times as long as usual, because the API servers allow only a low rate. In
longer rounds, the speed of a virtual machine changes between the two sides."""


def new_data() -> dict[str, object]:
    """An API server does not store a patch that changes nothing."""
    return {"data": {"text": secrets.token_hex(1_000)}}


class Caller:
    """Has its own connection and its own objects. A failed request ends the benchmark."""

    def __init__(self, api: Api, numbers: range) -> None:
        self._api = api
        self._names = [f"load-{number}" for number in numbers]
        self._paths = cycle(f"{CONFIG_MAPS}/{name}" for name in self._names)

    def create(self) -> None:
        for name in self._names:
            self._api.text("POST", CONFIG_MAPS, new_object(CONFIG_MAPS, name) | new_data())

    def patch(self, seconds: float) -> int:
        count = 0
        deadline = time.monotonic() + seconds
        while time.monotonic() < deadline:
            self._api.text("PATCH", next(self._paths), new_data())
            count += 1
        return count


@contextmanager
def api_servers(
    directory: Path, urls: Sequence[str], store: Target, objects: int
) -> Iterator[Round]:
    """Start them, and create the objects."""
    servers = [ApiServerAlone(directory / f"node-{number}") for number in range(3)]

    def patch(seconds: float) -> int:
        return sum(pool.map(lambda caller: caller.patch(seconds), callers))

    def measure(seconds: float) -> Values:
        for api in connections:  # an API server closes those that were idle for long
            api.close()
        patch(seconds)  # the warm-up
        meter = Meter(store)
        return meter.result(patch(LENGTH * seconds))

    with ThreadPoolExecutor(CALLERS) as pool, ExitStack() as stack:
        connections = [stack.enter_context(servers[n % 3].connect()) for n in range(CALLERS)]
        for server in servers:
            stack.callback(server.end)
            server.start(",".join(urls), ON_LOOPBACK)
            stack.callback(server.stop_api_server)
        callers = [Caller(api, range(n, objects, CALLERS)) for n, api in enumerate(connections)]
        list(pool.map(Caller.create, callers))
        yield measure


@contextmanager
def _on_raftudp(objects: int, source: Path = ROOT) -> Iterator[Round]:
    with Raftudp(on_disk=True, source=source) as side:
        ports = tcp_ports(3)
        gateways = [side.start_server("etcd", port, *OPEN) for port in ports]
        urls = [f"http://127.0.0.1:{port}" for port in ports]
        store = Target(lambda: ports[0], gateways, side.processes())
        with api_servers(side.directory, urls, store, objects) as measure:
            yield measure


@contextmanager
def _on_release(objects: int) -> Iterator[Round]:
    with released_source() as source, _on_raftudp(objects, source) as measure:
        yield measure


@contextmanager
def _on_etcd(objects: int) -> Iterator[Round]:
    with (
        EtcdTarget() as etcd,
        api_servers(etcd.directory, etcd.urls(), etcd.target, objects) as measure,
    ):
        yield measure


@contextmanager
def start(other: Callable[[int], AbstractContextManager[Round]], scale: float) -> Iterator[Pair]:
    api_server = program("kube-apiserver", advice="install conda-forge's `kubernetes-server`")
    objects = max(CALLERS, round(OBJECTS * scale))
    with other(objects) as theirs, _on_raftudp(objects) as ours:
        yield Pair(ours, theirs, version=output_of([api_server, "--version"]).strip())


GROUPS = (
    Group(partial(start, _on_etcd), {"kubernetes": call}),
    Group(partial(start, _on_release), {"release-kubernetes": call}),
)
