"""Calls, watches, locks and a backup between test hosts, on links with delay and loss."""

import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from math import ceil
from pathlib import Path
from statistics import fmean, median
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
LOCAL = Link(0, 1_000)
CLIENTS = 16
LENGTH = 4
"""A round is so many times as long as usual, to have enough writes that lose a packet."""
BACKUP_BYTES = 20 * MB
LIMIT_S = 86_400
"""For all rounds together. Each round has a limit of its own."""


class Callers(NamedTuple):
    hosts: Hosts
    begin: Callable[..., Popen[bytes]]
    """Starts a task for this system."""


@contextmanager
def _hosts() -> Iterator[Hosts]:
    with (
        tempfile.TemporaryDirectory(prefix="raftudp-links-") as name,
        Hosts(build_emulator(Path(name)), HOSTS, Path(name), LIMIT_S) as hosts,
    ):
        yield hosts


@contextmanager
def _with_etcd(_scale: float, *, lacks_follower: bool = False) -> Iterator[Pair]:
    peers = [f"{address_of(host)}:2380" for host in ETCD_MEMBERS]
    members = [f"{address_of(host)}:2379" for host in ETCD_MEMBERS]

    def etcd_leader() -> str:
        return hosts.result_of(hosts.begin_task(SECOND_CLIENT, "etcd_leader", servers=members))

    def theirs(task: str, **arguments: object) -> Popen[bytes]:
        place = {"leader": etcd_leader()}
        return hosts.begin_task(SECOND_CLIENT, task, system="etcd", place=place, **arguments)

    with _hosts() as hosts:
        processes = [
            hosts.start(host, *member_command(place, members, peers, hosts.directory))
            for place, host in enumerate(ETCD_MEMBERS)
        ]
        cluster = Cluster(hosts, on_disk=True)
        if lacks_follower:
            cluster.processes[cluster.run("leader") - 1].kill()
            processes[members.index(etcd_leader()) - 1].kill()
        yield Pair(Callers(hosts, partial(cluster.begin, system="raftudp")), Callers(hosts, theirs))


def _write(loss_percent: float, writers: Callers, seconds: float) -> Values:
    """The clients connect without loss, so that a lost handshake does not set their timeouts."""
    hosts = writers.hosts
    hosts.set_links(LINK)
    task = writers.begin("small_writes", clients=CLIENTS)
    hosts.result_of(task)
    hosts.set_links(LINK._replace(loss_percent=loss_percent))
    hosts.tell(task)
    time.sleep(LENGTH * seconds)
    hosts.tell(task)
    sorted_s = hosts.result_of(task)
    values = {f"p{share}_ms": sorted_s[len(sorted_s) * share // 100] * 1e3 for share in (50, 99)}
    # At 1% loss, about 1% of the writes wait for a timeout. So p99 jumps between two values.
    return values | {"slowest_ms": fmean(sorted_s[len(sorted_s) * 95 // 100 :]) * 1e3}


def _one_caller(
    operation: str,
    link: Link,
    times: int,
    callers: Callers,
    seconds: float,
    loss_percent: float = 1,
) -> Values:
    """Both sides make equally many operations, so that they meet about as many losses."""
    hosts = callers.hosts
    hosts.set_links(link)
    task = callers.begin("one_caller", operation=operation, times=ceil(times * seconds))
    hosts.result_of(task)
    hosts.set_links(link._replace(loss_percent=loss_percent))
    hosts.tell(task)
    sorted_s = hosts.result_of(task)
    slowest_s = sorted_s[len(sorted_s) * 98 // 100 :]
    return {"p50_ms": median(sorted_s) * 1e3, "slowest_ms": fmean(slowest_s) * 1e3}


@contextmanager
def _with_tcp(scale: float) -> Iterator[Pair]:
    size_bytes = round(BACKUP_BYTES * scale)

    def back_up() -> float:
        file = hosts.directory / "backup"
        file.unlink(missing_ok=True)
        return cluster.run("backup", file=str(file))

    with _hosts() as hosts:
        cluster = Cluster(hosts)
        cluster.fill(size_bytes, LINK)
        yield Pair(back_up, partial(tcp_time_s, hosts, size_bytes))


GROUPS = (
    Group(
        _with_etcd,
        {
            "loss-1": partial(_write, 1),
            "loss-5": partial(_write, 5),
            "loss-put": partial(_one_caller, "put", LOCAL, 400),
            "loss-get": partial(_one_caller, "get", LOCAL, 400),
            "loss-watch": partial(_one_caller, "watch", LOCAL, 200),
            "loss-lock": partial(_one_caller, "lock", LOCAL, 100),
            "loss-distant-watch": partial(_one_caller, "watch", LINK, 100),
            "heavy-loss-put": partial(_one_caller, "put", LOCAL, 400, loss_percent=5),
            "heavy-loss-get": partial(_one_caller, "get", LOCAL, 400, loss_percent=5),
            "heavy-loss-watch": partial(_one_caller, "watch", LOCAL, 200, loss_percent=5),
            "heavy-loss-lock": partial(_one_caller, "lock", LOCAL, 100, loss_percent=5),
        },
    ),
    Group(
        partial(_with_etcd, lacks_follower=True),
        {"loss-follower-down": partial(_one_caller, "put", LOCAL, 400)},
    ),
    Group(_with_tcp, {"distant-backup": lambda side, _: {"time_s": side()}}),
)
