"""The raftudp under test: three replicas on disks, two etcd gateways, and two gateways."""

import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from raftudp import Client
from tests.child_programs import run_program
from tests.suites.integration.cluster_status import answers, is_voter, leader_of
from tests.suites.integration.etcd.servers import (
    OPEN,
    accepts,
    administrator_token,
    running,
    tcp_ports,
)
from tests.suites.integration.released_version import cluster_of, released_source
from tests.suites.integration.replicas import clean_environment
from tests.suites.programs.soak.report import PROGRESS_S, Report, eventually


class Server:
    """A process of `raftudp etcd` or `raftudp http`."""

    def __init__(self, installation: Installation, name: str, *words: str) -> None:
        self.name = name
        (self.port,) = tcp_ports(1)
        self._installation = installation
        self._words = [*words, "--listen", f"127.0.0.1:{self.port}", "--token-file", "token"]
        self._stack = ExitStack()

    def start(self) -> None:
        command = [sys.executable, "-m", "raftudp", *self._words]
        log = self._installation.directory / f"{self.name}.log"
        environment = self._installation.environment()
        self.process = self._stack.enter_context(running(command, log, environment))
        eventually(f"{self.name} listens", lambda: accepts(self.port))

    def stop(self) -> None:
        self._stack.close()


class Installation:
    """Clients know four addresses. One is for the spare replica, which can replace a member."""

    def __init__(self, directory: Path, release: str) -> None:
        self.directory = directory
        self.release = release
        """The version of the commands and servers that start from now on."""
        self.report = Report(directory)
        self.replicas = cluster_of(release, "disk", directory, 4)
        self.members = list(self.replicas.names)
        self.token = administrator_token(self.replicas)
        self.etcd_servers = [Server(self, f"etcd-{number}", "etcd", *OPEN) for number in range(2)]
        self.gateways = [Server(self, f"gateway-{number}", "http") for number in range(2)]
        self.servers = [*self.etcd_servers, *self.gateways]
        self.resources = ExitStack()
        """They are closed at the end of the run."""

    @contextmanager
    def running(self) -> Iterator[Installation]:
        with self.replicas, self.resources:
            self.connect()
            self.remove_member(self.members[-1])
            for server in self.servers:
                self.resources.callback(server.stop)
                server.start()
            yield self

    def connect(self) -> None:
        """Create the test's own client. A new cluster needs a new one."""
        self.client = self.resources.enter_context(self.replicas.client())

    def environment(self) -> dict[str, str]:
        """For a process that uses this cluster with the installed release."""
        source = released_source(self.release)
        return {
            **clean_environment(),
            "PYTHONPATH": f"{source}:{source / 'shell'}",
            "RAFTUDP_SERVERS": self.replicas.servers,
            "RAFTUDP_KEY_FILE": str(self.replicas.key_file),
            "RAFTUDP_MARKER": str(self.replicas.marker_file),
        }

    def command(self, *words: str, attempts: int = 1) -> str:
        """Run `raftudp WORDS` until it succeeds, and return its output."""
        for _ in range(attempts):
            done = run_program(
                [sys.executable, "-m", "raftudp", *words],
                stdin=subprocess.DEVNULL,
                cwd=self.directory,
                env={**self.environment(), "RAFTUDP_SERVERS": self.member_addresses()},
                timeout=PROGRESS_S,
            )
            self.report.log("commands", f"{' '.join(words)}\n{done.stdout}{done.stderr}")
            assert "Traceback" not in done.stderr, done.stderr
            if done.returncode == 0:
                return done.stdout
            self.report.count(f"failed attempts: {words[0]}")
            self.report.show(f"{words[0]} failed: {done.stderr.strip()[-500:]}")
        raise AssertionError(f"raftudp {' '.join(words)}: {done.stdout}{done.stderr}")

    def member_addresses(self) -> str:
        return ",".join(f"{name}={self.replicas.addresses[name]}" for name in self.members)

    def start(self, name: str) -> None:
        self.replicas.start(name, servers=self.member_addresses())

    def wipe(self, name: str) -> None:
        """Kill a replica, and delete its data."""
        self.replicas.kill(name)
        shutil.rmtree(self.directory / f"data-{name}")

    def add_spare(self) -> None:
        (name,) = set(self.replicas.names) - set(self.members)
        self.command("member", "add", name, attempts=3)
        self.members.append(name)
        self.replicas.sources[name] = released_source(self.release)
        self.start(name)

    def remove_member(self, name: str) -> None:
        self.wait_until_ready()
        self.command("member", "remove", name, "--yes", attempts=3)
        self.members.remove(name)
        self.wipe(name)

    def wait_until_ready(self) -> str:
        """Wait until all members vote, and return the leader. No process may have crashed."""
        addresses = [self.replicas.addresses[name] for name in self.members]

        def leader() -> str | None:
            assert not self.replicas.ended(), f"{self.replicas.ended()} ended"
            seen = answers(client)
            is_ready = all(is_voter(seen, name) for name in self.members)
            return leader_of(seen).name if is_ready else None

        # A client that knows the spare would wait for its status.
        with Client(addresses, key_file=self.replicas.key_file) as client:
            return eventually("all members are ready", leader)

    def check_health(self) -> None:
        """All processes run, and none has logged an unexpected exception."""
        self.wait_until_ready()
        for server in self.servers:
            assert server.process.poll() is None, f"{server.name} has ended"
        for name in [*self.replicas.names, *(server.name for server in self.servers)]:
            text = f"{name}.log has a traceback"
            if "Traceback" in self.replicas.log(name) and text not in self.report.violations:
                self.report.violation(text)
