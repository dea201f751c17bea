"""Clusters on test hosts, whose links have delay and loss."""

import secrets
import sys
import time
from contextlib import ExitStack
from statistics import fmean

from tests.suites.performance.etcd_members import member_command
from tests.suites.performance.figures import ROOT
from tests.suites.performance.links.hosts import Hosts, Link, address_of, build_emulator
from tests.suites.performance.sides import TIMEOUT_S, Side, etcd_version, raftudp_version

SERVERS = (0, 1, 2)
CLIENT = 3
LINK = Link(30, 100)
WRITERS = 16


class DistantSide(Side):
    """Three servers with disks, and their clients on a fourth host."""

    place: dict[str, object]
    """The arguments of a client."""

    def __init__(self) -> None:
        super().__init__()
        self._stack = ExitStack()

    def create_hosts(self) -> None:
        hosts = Hosts(build_emulator(self.directory), CLIENT + 1, self.directory, TIMEOUT_S)
        self.hosts = self._stack.enter_context(hosts)

    def stop(self) -> None:
        self._stack.close()


class DistantRaftudp(DistantSide):
    system = "raftudp"

    def version(self) -> str:
        return raftudp_version(ROOT)

    def start(self) -> None:
        self.create_hosts()
        key_file = self.directory / "key"
        key_file.write_text(secrets.token_hex(32))
        key_file.chmod(0o600)
        servers = [f"{address_of(host)}:6000" for host in SERVERS]
        self.place = {"servers": servers, "key_file": str(key_file)}

        named = ",".join(f"ss-{host}={servers[host]}" for host in SERVERS)
        marker = self.directory / "marker"
        options = (f"--servers={named}", f"--key-file={key_file}", f"--marker={marker}")
        raftudp = (sys.executable, "-m", "raftudp")
        for host in SERVERS:
            own = (f"--name=ss-{host}", f"--listen={servers[host]}")
            disk = f"--data-directory={self.directory / f'data-{host}'}"
            self.hosts.start(host, *raftudp, "serve", *own, disk, *options)

        self.hosts.start(CLIENT, *raftudp, "init", *options)
        self.hosts.result_of(self.hosts.begin_task(CLIENT, "leader", place=self.place))


class DistantEtcd(DistantSide):
    system = "etcd"

    def version(self) -> str:
        return etcd_version()

    def start(self) -> None:
        self.create_hosts()
        peers = [f"{address_of(host)}:2380" for host in SERVERS]
        members = [f"{address_of(host)}:2379" for host in SERVERS]
        for host in SERVERS:
            self.hosts.start(host, *member_command(host, members, peers, self.directory))

        task = self.hosts.begin_task(CLIENT, "etcd_leader", servers=members)
        self.place = {"servers": self.hosts.result_of(task)}


def slowest_writes_ms(side: DistantSide, seconds: float) -> float:
    """The mean of the slowest 5% at 1% loss.

    The clients connect without loss, so that a lost handshake does not set their timeouts.
    """
    hosts = side.hosts
    hosts.set_links(LINK)
    task = hosts.begin_task(
        CLIENT, "small_writes", system=side.system, place=side.place, clients=WRITERS
    )
    hosts.result_of(task)

    hosts.set_links(LINK._replace(loss_percent=1))
    hosts.tell(task)
    time.sleep(seconds)
    hosts.tell(task)
    sorted_s = hosts.result_of(task)
    return fmean(sorted_s[len(sorted_s) * 95 // 100 :]) * 1e3
