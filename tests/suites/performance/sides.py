"""The systems that are compared: raftudp and etcd.

Their processes have sessions of their own, so that the kernel shares the processors out in the
same way for all. A system that is not installed reports why.
"""

import json
import socket
import subprocess
import sys
import tempfile
from abc import ABC, abstractmethod
from base64 import b64encode
from collections.abc import Sequence
from contextlib import closing
from http import HTTPStatus
from http.client import HTTPConnection
from pathlib import Path
from typing import Self

from raftudp.gateways.shared.access.management import add_token, rights_from
from raftudp.gateways.shared.access.token_file import create_token_file
from raftudp.version import __version__
from tests.child_programs import run_program
from tests.suites.integration.etcd.servers import OPEN, accepts, tcp_ports
from tests.suites.integration.replicas import (
    RealCluster,
    clean_environment,
    free_ports,
    replica_environment,
    until_timeout,
)
from tests.suites.performance.etcd_members import (
    etcd_program,
    find_leader,
    member_command,
)
from tests.suites.performance.ethernet import replica_host
from tests.suites.performance.figures import ROOT
from tests.suites.performance.measuring import AbsentError
from tests.suites.released.sources import PREVIOUS

KEY = "benchmark-000000"
"""The key that gateways, commands and etcd's load generator read."""
VALUE = b"v" * 64
TIMEOUT_S = 300.0
"""The time limit for one run of a load generator. Filling a large store takes longest."""
START_S = 30.0


class Side(ABC):
    """One system. It runs while its context is open."""

    system: str
    """A key of `callers.CLIENTS`."""
    source = ROOT
    """The folder with the raftudp that its programs use."""

    def __init__(self) -> None:
        self._directory = tempfile.TemporaryDirectory(prefix="raftudp-benchmark-")
        self.directory = Path(self._directory.name)
        self._processes: list[subprocess.Popen[str]] = []

    @abstractmethod
    def start(self) -> None:
        """Start it, ready for load."""

    @abstractmethod
    def version(self) -> str: ...

    def processes(self) -> list[int]:
        """The process IDs of its servers."""
        return [process.pid for process in self._processes]

    def stop(self) -> None:
        for process in self._processes:
            process.kill()
            process.communicate()
        self._processes.clear()

    def __enter__(self) -> Self:
        try:
            self.start()
        except BaseException:
            self.close()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        self.stop()
        self._directory.cleanup()


def output_of(words: Sequence[str], source: Path = ROOT, /, **settings: str) -> str:
    """The output of a load generator that uses the raftudp in the folder `source`. Raises
    AbsentError with its error message.
    """
    try:
        done = run_program(
            words,
            stdin=subprocess.DEVNULL,
            cwd=source,
            env={**clean_environment(), "ETCDCTL_API": "3", "PYTHONPATH": str(ROOT), **settings},
            timeout=TIMEOUT_S,
            start_new_session=True,
        )
    except subprocess.TimeoutExpired:
        raise AbsentError(f"{Path(words[0]).name} took longer than {TIMEOUT_S:g} s") from None
    if done.returncode:
        raise AbsentError(f"{Path(words[0]).name} failed: {done.stderr.strip()[-300:]}")
    return done.stdout


def run_module(module: str, source: Path, *words: str) -> float:
    """Like `module_figures`, for a program that prints one figure."""
    (figure,) = module_figures(module, source, *words)
    return figure


def module_figures(module: str, source: Path, *words: str) -> list[float]:
    """Run a program of this folder with the raftudp in `source`, and read its figures."""
    command = [sys.executable, "-m", f"tests.suites.performance.{module}", *words]
    return [float(word) for word in output_of(command, source).split()]


def raftudp_version(source: Path) -> str:
    return f"raftudp {__version__ if source == ROOT else PREVIOUS}"


def etcd_version() -> str:
    return f"etcd {output_of([etcd_program(), '--version']).split()[2]}"


class Raftudp(Side):
    """Three replicas with disks and encryption. They and their clients are those in `source`."""

    system = "raftudp"

    def __init__(self, source: Path = ROOT) -> None:
        super().__init__()
        self.source = source
        names = [f"ss-{place}" for place in range(3)]
        disks = {name: self.directory / f"data-{name}" for name in names}
        self.cluster = RealCluster(self.directory, len(names), disks=disks, host=replica_host())
        self.cluster.sources = dict.fromkeys(names, source)

    def version(self) -> str:
        return raftudp_version(self.source)

    def start(self) -> None:
        self.cluster.__enter__()

    def stop(self) -> None:
        super().stop()
        self.cluster.end()

    @property
    def where(self) -> tuple[str, ...]:
        """The options of a load generator that say where the cluster is."""
        servers = ",".join(self.cluster.addresses.values())
        return ("--servers", servers, "--key-file", str(self.cluster.key_file))

    def processes(self) -> list[int]:
        replicas = [self.cluster.process(name).pid for name in self.cluster.running()]
        return [*replicas, *super().processes()]

    def leader_process(self) -> int:
        with self.cluster.client() as client:
            return self.cluster.process(self.cluster.leader(client)).pid


class Gateways(Raftudp):
    """raftudp behind `raftudp etcd` and `raftudp http`."""

    def start(self) -> None:
        super().start()
        with self.cluster.client() as client:
            client.put(KEY, VALUE)
            self.token = add_token(client, "load", rights_from([""], [""], []))

        create_token_file(self.directory / "token")
        self.administrator_token = (self.directory / "token").read_text().strip()
        self.grpc_port, self.http_port = tcp_ports(2)
        self._start_gateway("etcd", self.grpc_port, *OPEN)
        self._start_gateway("http", self.http_port)
        if not any(accepts(self.grpc_port) and accepts(self.http_port) for _ in until_timeout()):
            raise AbsentError("a gateway did not start: they need the extras `etcd` and `http`")

    def _start_gateway(self, command: str, port: int, *options: str) -> None:
        words = [sys.executable, "-m", "raftudp", command, *self.where, *options]
        words += [f"--listen=127.0.0.1:{port}", f"--token-file={self.directory}/token"]
        with (self.directory / f"{command}-api.log").open("a") as log:
            gateway = subprocess.Popen(
                words,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                text=True,
                cwd=self.source,
                env=replica_environment(),
                start_new_session=True,
            )
        self._processes.append(gateway)


class Etcd(Side):
    """Three members of etcd, with fsync as by default, and without encryption."""

    system = "etcd"

    def __init__(self, members: int = 3) -> None:
        super().__init__()
        addresses = [f"127.0.0.1:{port}" for port in free_ports(2 * members, socket.SOCK_STREAM)]
        self._clients = addresses[:members]
        self._peers = addresses[members:]
        self._endpoints = f"--endpoints={','.join(self._clients)}"

    def version(self) -> str:
        return etcd_version()

    def etcdctl(self, *words: str) -> list[str]:
        return [etcd_program("etcdctl"), self._endpoints, *words]

    def member_command(self, place: int) -> list[str]:
        return member_command(place, self._clients, self._peers, self.directory)

    def start_members(self) -> None:
        for place in range(len(self._clients)):
            member = subprocess.Popen(
                self.member_command(place),
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
                text=True,
                start_new_session=True,
            )
            self._processes.append(member)

    def start(self) -> None:
        self.start_members()
        self.put_key_to_read(len(VALUE))

    def put_key_to_read(self, value_bytes: int) -> None:
        """The value is too long for an argument of `etcdctl`, so it goes to the JSON gateway."""
        fields = {"key": KEY.encode(), "value": b"v" * value_bytes}
        body = json.dumps({name: b64encode(field).decode() for name, field in fields.items()})
        with closing(HTTPConnection(find_leader(self._clients), timeout=START_S)) as connection:
            connection.request("POST", "/v3/kv/put", body)
            if (status := connection.getresponse().status) != HTTPStatus.OK:
                raise AbsentError(f"etcd answered a put with the status {status}")

    @property
    def where(self) -> tuple[str, ...]:
        """The option of a load generator that says where the leader is."""
        return "--servers", find_leader(self._clients)

    @property
    def grpc_port(self) -> int:
        """Of the leader. Its JSON API has the same port."""
        return int(find_leader(self._clients).rpartition(":")[2])

    def leader_process(self) -> int:
        return self._processes[self._clients.index(find_leader(self._clients))].pid

    def follower(self) -> str:
        return self._clients[self._clients.index(find_leader(self._clients)) - 1]
