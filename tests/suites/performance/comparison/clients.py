"""Writes and reads with each system's own protocol: by load generators, and by Python programs."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import cache, partial
from typing import Any

from tests.suites.performance.api_loads import EtcdTarget, Generated
from tests.suites.performance.comparison.group import Group, Measure, Pair, Values, pair_of
from tests.suites.performance.figures import ROOT
from tests.suites.performance.release import with_release
from tests.suites.performance.sides import (
    Etcd,
    Load,
    PySyncObj,
    Raftudp,
    figure_of,
    generator_options,
    package_version,
)

LOADS = {
    "write-one": Load("write", 1, 1),
    "read-one": Load("read", 1, 1),
    "write-clients": Load("write", 64, 64),
    "read-clients": Load("read", 64, 64),
    "write-crowd": Load("write", 1_000, 1_000),
    "write-64B": Load("write", 1, 64),
    "read-64B": Load("read", 1, 64),
    "read-1MB": Load("read", 1, 2, 1_000_000),
    # These come last, so that their data is not in the store for the others.
    "write-4kB": Load("write", 16, 16, 4_000),
    "write-20kB": Load("write", 16, 16, 20_000),
    "write-1MB": Load("write", 4, 4, 1_000_000),
}
on_disk = partial(Raftudp, on_disk=True)


@cache
def _etcd_generator(load: Load) -> Generated:
    words = ["range", "benchmark-000000"]
    if load.kind == "write":
        words = ["put", "--key-size=16", f"--val-size={load.value_bytes}"]
        words.append(f"--key-space-size={load.keys}")
    return Generated(words, load.outstanding, load.clients)


def _by_generator(load: Load, side: Any, seconds: float) -> Values:
    if not isinstance(side, EtcdTarget):
        return side.measure(load, seconds).values()
    if load.kind == "read":
        side.put_key_to_read(load.value_bytes)
    return _etcd_generator(load)(side.target, seconds)


def _by_program(
    style: str, load: Load, side: Raftudp | Etcd, seconds: float, options: Sequence[str] = ()
) -> Values:
    system, source = ("etcd", ROOT) if isinstance(side, Etcd) else ("raftudp", side.source)
    words = [f"--system={system}", f"--style={style}", *generator_options(side, load, seconds)]
    return figure_of("python_program", source, *words, *options).values()


@contextmanager
def _with_and_without_mirror(_scale: float) -> Iterator[Pair]:
    """Each side is a `Round`. They share a cluster, because two clusters differ in speed."""
    with on_disk() as cluster:
        read = partial(_by_program, "threads", LOADS["read-one"], cluster)
        yield Pair(partial(read, options=["--mirror=settings/"]), read, cluster.processes())


def _generated(prefix: str, *names: str) -> dict[str, Measure]:
    return {f"{prefix}-{name}": partial(_by_generator, LOADS[name]) for name in names}


OWN = (
    "write-one",
    "read-one",
    "write-clients",
    "read-clients",
    "write-crowd",
    "write-4kB",
    "write-20kB",
    "write-1MB",
)
GROUPS = (
    Group(lambda _: pair_of(on_disk(), EtcdTarget()), _generated("own", *OWN)),
    Group(
        lambda _: pair_of(on_disk(), EtcdTarget(), package_version("grpcio")),
        {
            "asyncio-write-64B": partial(_by_program, "asyncio", LOADS["write-64B"]),
            "threads-read-1MB": partial(_by_program, "threads", LOADS["read-1MB"]),
        },
    ),
    Group(_with_and_without_mirror, {"mirror-read": lambda read, seconds: read(seconds)}),
    Group(
        lambda _: pair_of(Raftudp(), PySyncObj(), package_version("PySyncObj")),
        _generated("pysyncobj", "write-64B"),
    ),
    Group(
        with_release,
        {
            "release-steady": lambda side, seconds: side.run_program("steady_writers", 2 * seconds),
            "release-serial": lambda side, seconds: side.run_program("serial_writer", seconds),
            "release-watch": lambda side, seconds: side.run_program("many_watches", seconds),
            "release-write-few": partial(_by_generator, Load("write", 8, 8)),
            "release-threads-read-1MB": partial(_by_program, "threads", LOADS["read-1MB"]),
            **_generated("release", *LOADS),
        },
    ),
    Group(lambda _: pair_of(on_disk(), on_disk()), _generated("same-code", "write-one")),
)
