"""The two systems under stress, each with three servers on disk and with default settings."""

from __future__ import annotations

import re
import subprocess
from abc import abstractmethod

from tests.suites.integration.etcd.servers import OPEN, tcp_ports
from tests.suites.integration.replicas import until_timeout
from tests.suites.performance.etcd_members import program
from tests.suites.performance.measuring import AbsentError
from tests.suites.performance.sides import Etcd, Raftudp, Side

SYNCS = "fsync,fdatasync"


class System(Side):
    """What the situations need from both."""

    ports: list[int]
    """Of etcd's API."""
    api_process: int | None = None
    """The etcd gateway, if it is a process of its own."""
    past: int | None = None
    """The revision before the many changes, if they were made already."""

    @abstractmethod
    def terms(self, role: str) -> list[tuple[int, int]]:
        """Each time that a server became `candidate` or `leader`: the term, and its process.

        This is read from the logs, because a server under stress may not answer.
        """

    def term(self) -> int:
        """The highest term. Each election raises it by one."""
        return max(self.terms("candidate") + self.terms("leader"))[0]

    def leader_process(self) -> int:
        return max(self.terms("leader"))[1]

    def slow_down_syncs(self, delay_s: float) -> None:
        """Delay each sync of each server from now on. Raises AbsentError.

        strace does this for any program, also for one that does not use the C library.
        """
        strace = program("strace", advice="install it, on Debian with `apt install strace`")
        delay = f"--inject={SYNCS}:delay_enter={round(delay_s * 1e6)}"
        for process in self.processes():
            log_file = self.directory / f"strace-{process}.log"
            with log_file.open("w") as log:
                command = [strace, "-f", f"--trace={SYNCS}", delay, f"--attach={process}"]
                tracer = subprocess.Popen(command, stderr=log, text=True, start_new_session=True)
            self._processes.insert(0, tracer)  # it must end before the process that it holds
            for _ in until_timeout(0.01):
                if tracer.poll() is not None or "attached" in log_file.read_text():
                    break
            if "attached" not in (told := log_file.read_text()):
                raise AbsentError(
                    f"strace can't delay the syncs ({told.strip().splitlines()[-1:]}):"
                    " run as root, or set kernel.yama.ptrace_scope to 0"
                )

    def delayed_syncs(self) -> int:
        return sum(log.read_text().count("(DELAYED)") for log in self.directory.glob("strace-*"))


class RaftudpSystem(Raftudp, System):
    """With one `raftudp etcd`."""

    def __init__(self) -> None:
        super().__init__(on_disk=True)
        self.ports = tcp_ports(1)

    def start(self) -> None:
        super().start()
        self.api_process = self.start_server("etcd", self.ports[0], *OPEN)

    def terms(self, role: str) -> list[tuple[int, int]]:
        event = {"candidate": "timeout", "leader": "become_leader"}[role]
        return [
            (line["term"], self.cluster.process(name).pid)
            for name in self.cluster.names
            for line in self.cluster.lines(name, event)
        ]


class EtcdSystem(Etcd, System):
    """Callers connect to its leader, which is the best case for etcd."""

    def start(self) -> None:
        super().start()
        self.ports = [int(address.rpartition(":")[2]) for address in self._clients]
        self._members = super().processes()

    def member_command(self, place: int) -> list[str]:
        log = f"--log-outputs={self.directory}/n{place}.log"
        return [*super().member_command(place), "--log-level=info", log]

    def processes(self) -> list[int]:
        return self._members

    def terms(self, role: str) -> list[tuple[int, int]]:
        return [
            (int(term), process)
            for place, process in enumerate(self._members)
            for term in re.findall(
                rf"became {role} at term (\d+)", (self.directory / f"n{place}.log").read_text()
            )
        ]


SYSTEMS: dict[str, type[RaftudpSystem | EtcdSystem]] = {
    "raftudp": RaftudpSystem,
    "etcd": EtcdSystem,
}
