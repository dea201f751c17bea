"""The systems that are compared: raftudp, etcd and PySyncObj.

Their processes have sessions of their own, so that the kernel shares the processors out in the
same way for all. A system that is not installed reports why.
"""

import json
import socket
import subprocess
import sys
import tempfile
import time
from abc import ABC, abstractmethod
from base64 import b64encode
from collections.abc import Sequence
from contextlib import closing
from http import HTTPStatus
from http.client import HTTPConnection
from importlib.metadata import PackageNotFoundError, version
from pathlib import Path
from typing import NamedTuple, Self

from raftudp.gateways.shared.access.token_file import create_token_file
from tests.suites.integration.etcd.servers import accepts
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
from tests.suites.performance.figures import ROOT, Figure
from tests.suites.performance.measuring import AbsentError

KEYS = 10_000
TIMEOUT_S = 300.0
"""The time limit for one run of a load generator. Filling a large store takes longest."""
START_S = 30.0


class Load(NamedTuple):
    """The load for a measurement."""

    kind: str
    """`write` or `read`."""
    clients: int
    """Each has a connection or a socket of its own."""
    outstanding: int
    """Of all clients together."""
    value_bytes: int = 64

    @property
    def keys(self) -> int:
        """How many different keys are used. Their values have at most 10 MB together."""
        return min(KEYS, 10_000_000 // self.value_bytes) if self.kind == "write" else 1

    def options(self, seconds: float) -> list[str]:
        """The options that all load generators here have."""
        return [f"--outstanding={self.outstanding}", f"--seconds={seconds}"]

    def __str__(self) -> str:
        kind = f"{self.kind}s"
        if self.value_bytes != 64:
            kind += f" of {self.value_bytes:,} bytes"
        if self.clients == self.outstanding:
            each = "1 client" if self.clients == 1 else f"{self.clients:,} clients, one each"
            return f"{kind}, {each}"
        return f"{kind}, {self.clients} client, {self.outstanding:,} outstanding"


class Side(ABC):
    """One system. It runs while its context is open."""

    def __init__(self) -> None:
        self._directory = tempfile.TemporaryDirectory(prefix="raftudp-benchmark-")
        self.directory = Path(self._directory.name)
        self._processes: list[subprocess.Popen[str]] = []

    @abstractmethod
    def start(self) -> None:
        """Start it, ready for load."""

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
            self.__exit__(None, None, None)
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()
        self._directory.cleanup()


def output_of(words: Sequence[str], source: Path = ROOT, /, **settings: str) -> str:
    """The output of a load generator that uses the raftudp in the folder `source`. Raises
    AbsentError with its error message.
    """
    try:
        done = subprocess.run(
            words,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            cwd=source,
            env={**clean_environment(), "ETCDCTL_API": "3", "PYTHONPATH": str(ROOT), **settings},
            timeout=TIMEOUT_S,
            start_new_session=True,
            check=False,
        )
    except subprocess.TimeoutExpired:
        raise AbsentError(f"{Path(words[0]).name} took longer than {TIMEOUT_S:g} s") from None
    if done.returncode:
        raise AbsentError(f"{Path(words[0]).name} failed: {done.stderr.strip()[-300:]}")
    return done.stdout


def figure_of(module: str, source: Path, *words: str) -> Figure:
    """Run a load generator of this folder with the raftudp in `source`, and read its figure."""
    told = output_of([sys.executable, "-m", f"tests.suites.performance.{module}", *words], source)
    return Figure(**json.loads(told))


def package_version(name: str) -> str:
    try:
        return f"{name} {version(name.lower())}"
    except PackageNotFoundError:
        raise AbsentError(f"{name} is not installed: `pip install {name.lower()}`") from None


class Raftudp(Side):
    """Three replicas with encryption. They and their clients are of this checkout, or of the
    version in the folder `source`.
    """

    def __init__(
        self,
        *,
        on_disk: bool = False,
        replicas: int = 3,
        source: Path = ROOT,
    ) -> None:
        super().__init__()
        self.source = source
        names = [f"ss-{place}" for place in range(replicas)]
        disks = {name: self.directory / f"data-{name}" for name in names} if on_disk else None
        self.cluster = RealCluster(self.directory, replicas, disks=disks, host=replica_host())
        self.cluster.sources = dict.fromkeys(names, source)

    def start(self) -> None:
        self.cluster.__enter__()

    def start_server(self, command: str, port: int, *options: str) -> int:
        """Start `raftudp etcd` or `raftudp http`. Returns its process. Raises AbsentError."""
        create_token_file(self.directory / "token")
        words = [sys.executable, "-m", "raftudp", command, *self.where, *options]
        words += [f"--listen=127.0.0.1:{port}", f"--token-file={self.directory}/token"]
        with (self.directory / f"{command}-api.log").open("a") as log:
            server = subprocess.Popen(
                words,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                text=True,
                cwd=self.source,
                env=replica_environment(),
                start_new_session=True,
            )
        self._processes.append(server)
        if not any(accepts(port) for _ in until_timeout()):
            raise AbsentError(f"`raftudp {command}` did not start: it needs the extra `{command}`")
        return server.pid

    def stop(self) -> None:
        super().stop()
        self.cluster.end()

    @property
    def where(self) -> tuple[str, ...]:
        """The options of a load generator that say where the cluster is."""
        servers = ",".join(self.cluster.addresses.values())
        return ("--servers", servers, "--key-file", str(self.cluster.key_file))

    def processes(self) -> list[int]:
        return [self.cluster.process(name).pid for name in self.cluster.names]

    def leader_process(self) -> int:
        with self.cluster.client() as client:
            return self.cluster.process(self.cluster.leader(client)).pid

    def measure(self, load: Load, seconds: float) -> Figure:
        words = [sys.executable, "-m", "tests.suites.performance.load_generator"]
        words += [f"--clients={load.clients}"]
        words += [*generator_options(self, load, seconds), f"--leader={self.leader_process()}"]
        return Figure(**json.loads(output_of(words, self.source)))

    def run_program(self, module: str, seconds: float) -> dict[str, float]:
        """Run a program of this folder with this side's client. Returns the figures it prints."""
        words = [sys.executable, "-m", f"tests.suites.performance.{module}", *self.where]
        words += [f"--seconds={seconds}", *map(str, self.processes())]
        return json.loads(output_of(words, self.source))


class Etcd(Side):
    """Three members of etcd, with fsync as by default, and without encryption."""

    def __init__(self, members: int = 3) -> None:
        super().__init__()
        addresses = [f"127.0.0.1:{port}" for port in free_ports(2 * members, socket.SOCK_STREAM)]
        self._clients = addresses[:members]
        self._peers = addresses[members:]
        self._endpoints = f"--endpoints={','.join(self._clients)}"

    def urls(self) -> list[str]:
        return [f"http://{address}" for address in self._clients]

    def etcdctl(self, *words: str) -> list[str]:
        return [etcd_program("etcdctl"), self._endpoints, *words]

    def member_command(self, place: int) -> list[str]:
        return member_command(place, self._clients, self._peers, self.directory)

    def start_member(self, place: int, *options: str) -> None:
        self._processes.append(
            subprocess.Popen(
                [*self.member_command(place), *options],
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
                text=True,
                start_new_session=True,
            )
        )

    def start(self) -> None:
        for place in range(len(self._clients)):
            self.start_member(place)
        find_leader(self._clients)
        self.put_key_to_read(64)

    def put_key_to_read(self, value_bytes: int) -> None:
        """The value is too long for an argument of `etcdctl`, so it goes to the JSON gateway."""
        fields = {"key": b"benchmark-000000", "value": b"v" * value_bytes}
        body = json.dumps({name: b64encode(field).decode() for name, field in fields.items()})
        with closing(HTTPConnection(find_leader(self._clients), timeout=START_S)) as connection:
            connection.request("POST", "/v3/kv/put", body)
            if (status := connection.getresponse().status) != HTTPStatus.OK:
                raise AbsentError(f"etcd answered a put with the status {status}")

    @property
    def where(self) -> tuple[str, ...]:
        """The option of a load generator that says where the leader is."""
        return "--servers", find_leader(self._clients)


def generator_options(side: Raftudp | Etcd, load: Load, seconds: float) -> list[str]:
    processes = ",".join(map(str, side.processes()))
    what = [f"--kind={load.kind}", f"--keys={load.keys}", f"--value-bytes={load.value_bytes}"]
    return [*side.where, f"--processes={processes}", *what, *load.options(seconds)]


class PySyncObj(Side):
    """Three nodes of PySyncObj in memory, without encryption. The leader gets the commands."""

    def start(self) -> None:
        ports = free_ports(3)
        addresses = [f"127.0.0.1:{port}" for port in ports]
        for own in addresses:
            others = [address for address in addresses if address != own]
            self._processes.append(
                subprocess.Popen(
                    [sys.executable, "-m", "tests.suites.performance.pysyncobj_peer", own, *others],
                    stdin=subprocess.PIPE,
                    stdout=subprocess.PIPE,
                    text=True,
                    cwd=ROOT,
                    env=clean_environment(),
                    start_new_session=True,
                )
            )
        deadline = time.monotonic() + START_S
        while not any(self._tell(process, "leader") for process in self._processes):
            if time.monotonic() > deadline:
                raise AbsentError("PySyncObj elected no leader")
            time.sleep(0.2)

    @staticmethod
    def _tell(process: subprocess.Popen[str], line: str) -> object:
        assert process.stdin is not None and process.stdout is not None
        process.stdin.write(f"{line}\n")
        process.stdin.flush()
        told = process.stdout.readline()
        if not told:
            raise AbsentError(f"PySyncObj's process ended at {line!r}")
        return json.loads(told)

    def measure(self, load: Load, seconds: float) -> Figure:
        leader = next(each for each in self._processes if self._tell(each, "leader"))
        told = self._tell(leader, f"run {load.outstanding} {seconds}")
        assert isinstance(told, dict)
        return Figure(**told)
