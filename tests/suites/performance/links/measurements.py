"""What is measured on the links. Each function returns lines of the table."""

from __future__ import annotations

import secrets
import statistics
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

from tests.suites.performance.links.hosts import FAST, Hosts, Link, address_of

REPLICAS = (0, 1, 2)
CLIENT = 3
ETCD_MEMBERS = (4, 5, 6)
SECOND_CLIENT = 7
HOSTS = 8
PORT = 6000
MB = 1_000_000
OUTSTANDING = 64
OVERHEAD = 1.15
"""The bytes on a link for each byte of a large value: headers of IP, UDP and raftudp."""


class Line(NamedTuple):
    """One result."""

    task: str
    result: str
    yardstick: str
    goal: str
    is_reached: bool


class Sources(NamedTuple):
    """The folders with the version of raftudp that each side runs."""

    replicas: Path
    client: Path


class Cluster:
    """Three replicas with default settings, and a client on a fourth host."""

    def __init__(self, hosts: Hosts, sources: Sources, *, on_disk: bool = False) -> None:
        self.hosts, self._sources, self._on_disk = hosts, sources, on_disk
        key_file = hosts.directory / "key"
        key_file.write_text(secrets.token_hex(32))
        key_file.chmod(0o600)
        self.servers = [f"{address_of(host)}:{PORT}" for host in REPLICAS]
        self._place = {"servers": self.servers, "key_file": str(key_file)}
        named = ",".join(f"ss-{host}={self.servers[host]}" for host in REPLICAS)
        marker = hosts.directory / "marker"
        self._options = (f"--servers={named}", f"--key-file={key_file}", f"--marker={marker}")
        self._replicas = [self._start(host) for host in REPLICAS]
        hosts.start(CLIENT, sys.executable, "-m", "raftudp", "init", *self._options)
        self.leader: int = self.run("leader")

    def _start(self, host: int) -> subprocess.Popen[bytes]:
        words = ["serve", f"--name=ss-{host}", f"--listen={self.servers[host]}", *self._options]
        if self._on_disk:
            words.append(f"--data-directory={self.hosts.directory / f'data-{host}'}")
        return self.hosts.start(
            host, sys.executable, "-m", "raftudp", *words, cwd=self._sources.replicas
        )

    def begin(self, task: str, host: int = CLIENT, **arguments: Any) -> subprocess.Popen[bytes]:
        """Start a task that uses this cluster."""
        source = self._sources.client
        return self.hosts.begin_task(host, task, source=source, place=self._place, **arguments)

    def run(self, task: str, **arguments: Any) -> Any:
        """The first result of a task."""
        return self.hosts.result_of(self.begin(task, **arguments))

    def fill(self, size_bytes: int, link: Link, **arguments: Any) -> None:
        """Write data on fast links, and then change to this link."""
        self.hosts.set_links(FAST)
        self.run("fill", size_bytes=size_bytes, **arguments)
        self.leader = self.run("leader")
        self.hosts.set_links(link)

    def restart_follower(self) -> float:
        """Kill a follower, which loses its data. Returns the time from its start until it is
        ready.
        """
        host = (self.leader + 1) % len(REPLICAS)
        self._replicas[host].kill()
        observer = self.begin("ready", host, server=self.servers[host])
        self.hosts.result_of(observer)
        began_s = time.monotonic()
        self._replicas[host] = self._start(host)
        return float(self.hosts.result_of(observer)) - began_s

    def elections(self) -> int:
        """How often a replica has become the leader."""
        logs = (self.hosts.directory / f"host-{host}.log" for host in REPLICAS)
        return sum(log.read_text().count('"event": "become_leader"') for log in logs)


def _begin_tcp(hosts: Hosts, sender: int, size_bytes: int) -> subprocess.Popen[bytes]:
    hosts.result_of(hosts.begin_task(sender, "tcp_sender"))
    where = address_of(sender)
    return hosts.begin_task(SECOND_CLIENT, "tcp_receiver", sender=where, size_bytes=size_bytes)


def tcp_time_s(hosts: Hosts, size_bytes: int) -> float:
    """The time of one TCP stream with so many bytes."""
    return float(hosts.result_of(_begin_tcp(hosts, ETCD_MEMBERS[0], size_bytes))[0])


def _against_tcp(task: str, time_s: float, tcp_s: float, factor: float) -> Line:
    goal = f"{factor:g} times TCP"
    return Line(task, f"{time_s:.2f} s", f"TCP {tcp_s:.2f} s", goal, time_s <= factor * tcp_s)


def _rate(cluster: Cluster, link: Link, value_bytes: int) -> float:
    warm_s = 0.3 + link.round_trip_ms / 100
    arguments = {"value_bytes": value_bytes, "outstanding": OUTSTANDING, "warm_s": warm_s}
    return float(cluster.run("writes", seconds=1.5, **arguments))


def near_writes(hosts: Hosts, sources: Sources, link: Link) -> Iterator[Line]:
    """On a short and fast link the processor is the limit, so small values are the yardstick."""
    cluster = Cluster(hosts, sources)
    hosts.set_links(link)
    small, large = _rate(cluster, link, 200), _rate(cluster, link, 2_000)
    task, yardstick = f"{OUTSTANDING} writes of 2 kB at a time", f"{small:,.0f}/s with 200 bytes"
    yield Line(task, f"{large:,.0f}/s", yardstick, "50%", large >= small / 2)


def far_writes(hosts: Hosts, sources: Sources, link: Link) -> Iterator[Line]:
    """A write takes two round trips, and the leader's uplink carries it to two followers."""
    cluster = Cluster(hosts, sources)
    hosts.set_links(link)
    for value_bytes in (2_000, 20_000):
        by_delay = OUTSTANDING / (2 * link.round_trip_ms / 1000)
        limit = min(by_delay, link.mbit * MB / 8 / (2 * value_bytes * OVERHEAD))
        rate = _rate(cluster, link, value_bytes)
        task = f"{OUTSTANDING} writes of {value_bytes // 1000} kB at a time"
        yardstick = f"the links allow {limit:,.0f}/s"
        yield Line(task, f"{rate:,.0f}/s", yardstick, "80%", rate >= 0.8 * limit)


def large_value(hosts: Hosts, sources: Sources, link: Link) -> Iterator[Line]:
    cluster = Cluster(hosts, sources)
    hosts.set_links(link)
    tcp_s = tcp_time_s(hosts, 1 << 20)
    task = cluster.begin("put_and_get", value_bytes=1 << 20)
    yield _against_tcp("`put` of 1 MiB", hosts.result_of(task), tcp_s, 3)
    yield _against_tcp("`get` of 1 MiB", hosts.result_of(task), tcp_s, 1.2)


def backup(
    hosts: Hosts, sources: Sources, link: Link, size_mb: int, factor: float = 1.3
) -> Iterator[Line]:
    cluster = Cluster(hosts, sources)
    cluster.fill(size_mb * MB, link)
    tcp_s = tcp_time_s(hosts, size_mb * MB)
    time_s = cluster.run("backup", file=str(hosts.directory / "backup"))
    yield _against_tcp(f"`backup` of {size_mb} MB", time_s, tcp_s, factor)


def long_list(hosts: Hosts, sources: Sources, link: Link, size_mb: int) -> Iterator[Line]:
    cluster = Cluster(hosts, sources)
    cluster.fill(size_mb * MB, link, value_bytes=500)
    tcp_s = tcp_time_s(hosts, size_mb * MB)
    task = f"`list` of {size_mb} MB, 500 bytes each"
    yield _against_tcp(task, cluster.run("list_all"), tcp_s, 1.5)


def catch_up(
    hosts: Hosts, sources: Sources, link: Link, size_mb: int, factor: float = 1.3
) -> Iterator[Line]:
    """The start is the time that the same replica needs if the cluster has no data."""
    cluster = Cluster(hosts, sources)
    hosts.set_links(link)
    start_s = cluster.restart_follower()
    cluster.fill(size_mb * MB, link)
    tcp_s = tcp_time_s(hosts, size_mb * MB)
    before = hosts.set_links(link)[cluster.leader]
    time_s = cluster.restart_follower()
    share = (hosts.set_links(link)[cluster.leader] - before) / (size_mb * MB)
    factor, share_maximum = (2, 1.3) if link.loss_percent else (factor, 1.2)
    yield Line(
        f"an empty replica gets {size_mb} MB",
        f"{time_s:.2f} s, {share:.0%} of the bytes",
        f"TCP {tcp_s:.2f} s; start {start_s:.2f} s",
        f"{factor:g} times TCP and the start; {share_maximum:.0%}",
        time_s <= factor * tcp_s + start_s and share <= share_maximum,
    )


def beside(hosts: Hosts, sources: Sources, link: Link, size_mb: int) -> Iterator[Line]:
    """What a backup and a catch-up do to small writes, and to a TCP stream from the leader."""
    cluster = Cluster(hosts, sources)
    cluster.fill(size_mb * MB, link)
    loads = {
        "": lambda: time.sleep(1),
        "backup": lambda: cluster.run("backup", file=str(hosts.directory / "backup")),
        "catch-up": cluster.restart_follower,
    }
    medians_ms = {}
    for name, load in loads.items():
        elections = cluster.elections()
        writer = cluster.begin("small_writes", SECOND_CLIENT, system="raftudp", clients=1)
        hosts.result_of(writer)
        hosts.tell(writer)
        load()
        hosts.tell(writer)
        median_ms = medians_ms[name] = 1000 * statistics.median(hosts.result_of(writer))
        elections = cluster.elections() - elections
        if name:
            yield Line(
                f"median of small writes during a {name}",
                f"{median_ms:.0f} ms, {elections} elections",
                f"{medians_ms['']:.0f} ms before",
                "2 times; no election",
                median_ms <= 2 * medians_ms[""] and not elections,
            )


def beside_tcp(hosts: Hosts, sources: Sources, link: Link, size_mb: int) -> Iterator[Line]:
    """The share of the leader's uplink that a backup leaves to a TCP stream."""
    cluster = Cluster(hosts, sources)
    cluster.fill(size_mb * MB, link)
    stream = _begin_tcp(hosts, cluster.leader, 1 << 40)
    time_s = cluster.run("backup", file=str(hosts.directory / "backup"))
    hosts.tell(stream)
    tcp_s, tcp_bytes = hosts.result_of(stream)
    share = tcp_bytes * 8 / tcp_s / (link.mbit * MB)
    task = f"a TCP stream beside a `backup` of {size_mb} MB"
    yield Line(task, f"{share:.0%} of the link", f"backup {time_s:.1f} s", "33%", share >= 1 / 3)
