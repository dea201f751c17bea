"""A cluster and a TCP stream on the test hosts."""

import secrets
import subprocess
import sys
from typing import Any

from tests.suites.performance.links.hosts import FAST, Hosts, Link, address_of

REPLICAS = (0, 1, 2)
CLIENT = 3
ETCD_MEMBERS = (4, 5, 6)
SECOND_CLIENT = 7
HOSTS = 8
PORT = 6000
MB = 1_000_000


class Cluster:
    """Three replicas with default settings, and a client on a fourth host."""

    def __init__(self, hosts: Hosts, *, on_disk: bool = False) -> None:
        self.hosts = hosts
        self._on_disk = on_disk
        key_file = hosts.directory / "key"
        key_file.write_text(secrets.token_hex(32))
        key_file.chmod(0o600)
        self.servers = [f"{address_of(host)}:{PORT}" for host in REPLICAS]
        self._place = {"servers": self.servers, "key_file": str(key_file)}
        named = ",".join(f"ss-{host}={self.servers[host]}" for host in REPLICAS)
        marker = hosts.directory / "marker"
        self._options = (f"--servers={named}", f"--key-file={key_file}", f"--marker={marker}")
        self.processes = [self._start(host) for host in REPLICAS]
        hosts.start(CLIENT, sys.executable, "-m", "raftudp", "init", "--in-memory", *self._options)
        self.run("leader")

    def _start(self, host: int) -> subprocess.Popen[bytes]:
        words = ["serve", f"--name=ss-{host}", f"--listen={self.servers[host]}", *self._options]
        if self._on_disk:
            words.append(f"--data-directory={self.hosts.directory / f'data-{host}'}")
        return self.hosts.start(host, sys.executable, "-m", "raftudp", *words)

    def begin(self, task: str, **arguments: Any) -> subprocess.Popen[bytes]:
        """Start a task that uses this cluster."""
        return self.hosts.begin_task(CLIENT, task, place=self._place, **arguments)

    def run(self, task: str, **arguments: Any) -> Any:
        """The first result of a task."""
        return self.hosts.result_of(self.begin(task, **arguments))

    def fill(self, size_bytes: int, link: Link) -> None:
        """Write data on fast links, and then change to this link."""
        self.hosts.set_links(FAST)
        self.run("fill", size_bytes=size_bytes)
        self.run("leader")
        self.hosts.set_links(link)


def tcp_time_s(hosts: Hosts, size_bytes: int) -> float:
    """The time of one TCP stream with so many bytes."""
    hosts.result_of(hosts.begin_task(ETCD_MEMBERS[0], "tcp_sender"))
    sender = address_of(ETCD_MEMBERS[0])
    task = hosts.begin_task(SECOND_CLIENT, "tcp_receiver", sender=sender, size_bytes=size_bytes)
    return float(hosts.result_of(task))
