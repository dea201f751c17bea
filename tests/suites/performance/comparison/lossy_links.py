"""Small writes and a backup between test hosts, on links with delay and loss."""

from __future__ import annotations

import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from statistics import fmean
from subprocess import Popen
from typing import NamedTuple

from tests.suites.performance.comparison.group import Group, Pair, Values
from tests.suites.performance.etcd_members import member_command
from tests.suites.performance.links.hosts import Hosts, Link, address_of, build_emulator
from tests.suites.performance.links.measurements import (
    ETCD_MEMBERS,
    HOSTS,
    MB,
    SECOND_CLIENT,
    Cluster,
    tcp_time_s,
)

LINK = Link(30, 100)
CLIENTS = 16
LENGTH = 4
"""A round is so many times as long as usual, to have enough writes that lose a packet."""
BACKUP_BYTES = 20 * MB
LIMIT_S = 86_400
"""For all rounds together. Each round has a limit of its own."""


class Writers(NamedTuple):
    hosts: Hosts
    begin: Callable[[], Popen[bytes]]


@contextmanager
def _hosts() -> Iterator[Hosts]:
    with (
        tempfile.TemporaryDirectory(prefix="raftudp-links-") as name,
        Hosts(build_emulator(Path(name)), HOSTS, Path(name), LIMIT_S) as hosts,
    ):
        yield hosts


@contextmanager
def _with_etcd(_scale: float) -> Iterator[Pair]:
    peers = [f"{address_of(host)}:2380" for host in ETCD_MEMBERS]
    members = [f"{address_of(host)}:2379" for host in ETCD_MEMBERS]

    def theirs() -> Popen[bytes]:
        begin = partial(hosts.begin_task, SECOND_CLIENT)
        leader = hosts.result_of(begin("etcd_leader", servers=members))
        return begin("small_writes", system="etcd", place={"leader": leader}, clients=CLIENTS)

    with _hosts() as hosts:
        for place, host in enumerate(ETCD_MEMBERS):
            hosts.start(host, *member_command(place, members, peers, hosts.directory))
        cluster = Cluster(hosts, on_disk=True)
        ours = partial(cluster.begin, "small_writes", system="raftudp", clients=CLIENTS)
        yield Pair(Writers(hosts, ours), Writers(hosts, theirs))


def _write(loss_percent: float, writers: Writers, seconds: float) -> Values:
    """The clients connect without loss, so that a lost handshake does not set their timeouts."""
    hosts = writers.hosts
    hosts.set_links(LINK)
    hosts.result_of(task := writers.begin())
    hosts.set_links(LINK._replace(loss_percent=loss_percent))
    hosts.tell(task)
    time.sleep(LENGTH * seconds)
    hosts.tell(task)
    sorted_s = hosts.result_of(task)
    values = {f"p{share}_ms": sorted_s[len(sorted_s) * share // 100] * 1e3 for share in (50, 99)}
    # At 1% loss, about 1% of the writes wait for a timeout. So p99 jumps between two values.
    return values | {"slowest_ms": fmean(sorted_s[len(sorted_s) * 95 // 100 :]) * 1e3}


@contextmanager
def _with_tcp(scale: float) -> Iterator[Pair]:
    size_bytes = round(BACKUP_BYTES * scale)

    def back_up() -> float:
        (file := hosts.directory / "backup").unlink(missing_ok=True)
        return cluster.run("backup", file=str(file))

    with _hosts() as hosts:
        cluster = Cluster(hosts)
        cluster.fill(size_bytes, LINK)
        yield Pair(back_up, partial(tcp_time_s, hosts, size_bytes))


GROUPS = (
    Group(_with_etcd, {"loss-1": partial(_write, 1), "loss-5": partial(_write, 5)}),
    Group(_with_tcp, {"distant-backup": lambda side, _: {"time_s": side()}}),
)
