"""Clusters in a `Lab` whose links have delay and loss."""

import json
import subprocess
import sys
import time
from contextlib import ExitStack
from statistics import fmean
from typing import Any

from tests.suites.live.lab import Lab, tell, why_not
from tests.suites.performance.etcd_members import member_command
from tests.suites.performance.figures import ROOT
from tests.suites.performance.links.uplinks import Link, Uplinks
from tests.suites.performance.measuring import AbsentError
from tests.suites.performance.sides import Side, etcd_version, raftudp_version

SERVERS = ("ss-0", "ss-1", "ss-2")
LINK = Link(30, 100)
WRITERS = 16


class DistantSide(Side):
    """Three servers with disks, and their clients on a fourth host."""

    place: dict[str, object]
    """The arguments of a client."""

    def __init__(self) -> None:
        super().__init__()
        self._stack = ExitStack()

    def create_lab(self) -> None:
        if reason := why_not():
            raise AbsentError(reason)
        self.lab = self._stack.enter_context(Lab([*SERVERS, "client"]))
        self.uplinks = Uplinks(self.lab, self.directory)

    def begin_task(self, task: str, **arguments: object) -> subprocess.Popen[str]:
        """Start a function of `tasks.py` on the clients' host."""
        module = "tests.suites.performance.links.tasks"
        return self.lab.start("client", sys.executable, "-m", module, task, json.dumps(arguments))

    def stop(self) -> None:
        self._stack.close()


class DistantRaftudp(DistantSide):
    system = "raftudp"

    def version(self) -> str:
        return raftudp_version(ROOT)

    def start(self) -> None:
        self.create_lab()
        disks = {name: self.directory / f"data-{name}" for name in SERVERS}
        cluster = self.lab.cluster(SERVERS, self.directory, disks=disks)
        cluster.sources = dict.fromkeys(SERVERS, ROOT)
        self._stack.enter_context(cluster)

        servers = list(cluster.addresses.values())
        self.place = {"servers": servers, "key_file": str(cluster.key_file)}
        result_of(self.begin_task("leader", place=self.place))


class DistantEtcd(DistantSide):
    system = "etcd"

    def version(self) -> str:
        return etcd_version()

    def start(self) -> None:
        self.create_lab()
        peers = [f"{self.lab.addresses[host]}:2380" for host in SERVERS]
        members = [f"{self.lab.addresses[host]}:2379" for host in SERVERS]
        for number, host in enumerate(SERVERS):
            command = member_command(number, members, peers, self.directory)
            self.lab.start(host, *command, stderr=subprocess.DEVNULL)

        self.place = {"servers": result_of(self.begin_task("etcd_leader", servers=members))}


def result_of(task: subprocess.Popen[str]) -> Any:
    """The next value that a task prints. Raises AbsentError."""
    if line := task.stdout.readline():
        return json.loads(line)
    raise AbsentError("a program failed with the error above")


def slowest_writes_ms(side: DistantSide, seconds: float) -> float:
    """The mean of the slowest 5% at 1% loss.

    The clients connect without loss, so that a lost handshake does not set their timeouts.
    """
    side.uplinks.change(LINK)
    task = side.begin_task("small_writes", system=side.system, place=side.place, clients=WRITERS)
    result_of(task)

    side.uplinks.change(LINK._replace(loss_percent=1))
    tell(task)
    time.sleep(seconds)
    tell(task)
    sorted_s = result_of(task)
    return fmean(sorted_s[len(sorted_s) * 95 // 100 :]) * 1e3
