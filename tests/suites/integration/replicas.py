"""Clusters of real replica processes for tests. They use free ports, and are always cleaned up."""

import fcntl
import json
import os
import random
import secrets
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager, suppress
from dataclasses import asdict
from datetime import datetime
from functools import cache
from http import HTTPStatus
from http.client import HTTPConnection
from itertools import cycle, islice
from pathlib import Path
from typing import Any

from raftudp import Client
from raftudp.client.client_base import state_of
from raftudp.client.requests import ClientOperation
from raftudp.client.steps import AdminSteps
from raftudp.operations.administration.administrative_command import CommandSettings
from raftudp.operations.administration.cluster_creation import create_cluster
from raftudp.operations.local.partition import Partition
from raftudp.server.runtime.stopping.parent_death_signal import PARENT_VARIABLE
from raftudp.system.marker.file_marker import FileMarker
from tests.suites.fork_server import LAUNCHER, StartedProcess
from tests.suites.integration.relay import DrawnFaults, RelayConfiguration

ROOT = Path(__file__).resolve().parents[3]
TIMEOUT_S = 30.0
"""The time limit for events that must happen. Machines can be slow."""
POLL_INTERVAL_S = 0.05
STABLE_LEADER = ("--election-timeout-ms", "2000-3000")
"""Options for tests in which a busy machine must not cause an election."""
PORTS = range(30_000, 32_768)
"""Above the ports of `LocalCluster`, and below those that systems assign to clients.

Otherwise one of them could get the port of a replica that is not running.
"""
RESERVED_PORTS = len(PORTS) // (4 * max(2, int(os.environ.get("PYTEST_XDIST_WORKER_COUNT", "1"))))
"""How many of its latest ports a process keeps for itself. That leaves room for four runs."""
_NEXT_PORTS = islice(cycle(PORTS), random.randrange(len(PORTS)), None)
_RESERVATIONS = Path(tempfile.gettempdir(), f"raftudp-test-ports-{os.getuid()}")
_reserved: deque[int] = deque()
EXPIRING_S = 3
"""The timeout of calls that must both hear the running replicas and give up on the others."""
LONG_S = 600
"""For leases that must not expire during a test."""


def free_ports(count: int, kind: socket.SocketKind = socket.SOCK_DGRAM) -> list[int]:
    """Unused ports of the loopback address, by default for UDP. The next calls get other ones, also
    in other processes: a port looks unused until its server has started, and while that is stopped.
    """
    ports = islice(_NEXT_PORTS, len(PORTS))
    # The probe binds the port for a moment, so it must not touch a port of another process.
    found = list(islice((port for port in ports if _reserve(port) and is_free(port, kind)), count))
    assert len(set(found)) == count, "not enough ports are free"
    return found


@cache
def _reservations() -> int:
    return os.open(_RESERVATIONS, os.O_CREAT | os.O_WRONLY, 0o600)


def _reserve(port: int) -> bool:
    """Lock the port's byte in a file that all runs share. False if another process has the lock."""
    try:
        fcntl.lockf(_reservations(), fcntl.LOCK_EX | fcntl.LOCK_NB, 1, port)
    except BlockingIOError, PermissionError:
        return False
    _reserved.append(port)
    if len(_reserved) > RESERVED_PORTS:
        fcntl.lockf(_reservations(), fcntl.LOCK_UN, 1, _reserved.popleft())
    return True


def is_free(port: int, kind: socket.SocketKind = socket.SOCK_DGRAM) -> bool:
    """Whether this port of the loopback address is unused."""
    with socket.socket(socket.AF_INET, kind) as one:
        try:
            one.bind(("127.0.0.1", port))
        except OSError:
            return False
    return True


class RealCluster:
    """Replicas `ss-0`, `ss-1`, ... as processes of `raftudp serve`.

    This is the harness for tests with real processes. Beyond what users get from `LocalCluster`,
    it has options for the replicas, other releases, further members, other hosts, and parsed logs.
    With `drawn_faults`, all messages pass a relay.
    """

    def __init__(
        self,
        directory: Path,
        replicas: int | Mapping[str, str],
        drawn_faults: DrawnFaults | None = None,
        options: Sequence[str] = (),
        disks: Mapping[str, Path] | None = None,
        host: str = "127.0.0.1",
        *,
        listen: Mapping[str, str] | None = None,
        on_host: Callable[..., list[str]] | None = None,
    ) -> None:
        """`replicas`: how many run on free ports of `host`, or the `HOST:PORT` of each by name.

        `disks`: the data directories of the replicas that have one. `listen`: for those that listen
        on another address than their own. `on_host(name, *words)`: the command that runs `words` on
        the host of a replica, if this process can't reach it.
        """
        self._on_host = on_host
        self._host = host
        self.directory = directory
        self._disks = {} if disks is None else disks
        self.environment: dict[str, str] = {}
        """Additional environment variables for replicas that are started from now on."""
        self.sources: dict[str, Path] = {}
        """The source folder of each replica that runs another version of raftudp."""
        self._options = options
        if isinstance(replicas, int):
            replicas = self._free_addresses([f"ss-{number}" for number in range(replicas)])
        self.addresses = dict(replicas)
        self.names = list(replicas)
        """The first members. `add` starts further replicas."""
        self._listen = (listen or {}) if drawn_faults is None else self._free_addresses(self.names)
        http_ports = free_ports(len(replicas), socket.SOCK_STREAM)
        self.http = dict(zip(self.names, http_ports, strict=True))
        """The HTTP port of each replica on the loopback address."""
        self.key_file = directory / "key"
        self.key_file.write_text(secrets.token_hex(32) + "\n")
        self.key_file.chmod(0o600)
        self.marker = FileMarker(self.marker_file)
        self._weather = drawn_faults
        self._relay: subprocess.Popen[bytes] | None = None
        self._processes: dict[str, StartedProcess] = {}
        self.started_s: dict[str, float] = {}
        """The last start of each process in seconds since the epoch, as in the logs."""

    def _free_addresses(self, names: Sequence[str]) -> dict[str, str]:
        ports = free_ports(len(names))
        return {name: f"{self._host}:{port}" for name, port in zip(names, ports, strict=True)}

    def __enter__(self) -> RealCluster:
        try:
            if self._weather is not None:
                self._start_relay(self._weather)
            self.start(*self.names)
            self._create()
        except BaseException:
            self.end()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.end()

    def _create(self) -> None:
        if self._on_host is not None:
            self._run_init()
            return

        if self.sources.get(self.names[0]) is not None:
            self._run_init()
            self.wait_until_ready()
            return

        with self.client() as client:
            servers = list(self.addresses.items())
            settings = CommandSettings(CREATION_S, in_memory=True)
            create_cluster(servers, self.marker, AdminSteps(client), settings)
            if self._relay is None:  # the creation needs only a majority
                wait_until(
                    lambda: all(
                        report.answer and report.answer.state == "ready"
                        for report in client.status()
                    )
                )

    def wait_until_ready(self) -> None:
        """Wait for all replicas. It asks over HTTP, which works with every release."""

        def is_ready(name: str) -> bool:
            connection = HTTPConnection("127.0.0.1", self.http[name], timeout=TIMEOUT_S)
            with closing(connection), suppress(ConnectionError):
                connection.request("GET", "/readyz")
                return connection.getresponse().status == HTTPStatus.OK
            return False

        wait_until(lambda: all(map(is_ready, self.names)))

    def _command(self, name: str, *words: str) -> list[str]:
        """`raftudp WORDS` on the host of this replica."""
        command = [sys.executable, "-m", "raftudp", *words]
        return command if self._on_host is None else self._on_host(name, *command)

    def _run_init(self) -> None:
        """The version of the first replica creates the cluster, and writes the marker."""
        source = self.sources.get(self.names[0])
        command = self._command(self.names[0], "init", "--servers", self.servers)
        command += ["--marker", str(self.marker_file), "--key-file", str(self.key_file)]
        # Earlier releases would refuse the option.
        environment = clean_environment() | {"RAFTUDP_IN_MEMORY": "true"}

        # Its output must not get into the results that a benchmark prints.
        subprocess.check_output(command, cwd=source, env=environment, timeout=CREATION_S)

    def _start_relay(self, drawn_faults: DrawnFaults) -> None:
        ports = {_port(self.addresses[name]): _port(self._listen[name]) for name in self.names}
        self._relay = subprocess.Popen(
            [
                sys.executable,
                "-m",
                "tests.suites.integration.relay",
                RelayConfiguration(ports, drawn_faults).to_json(),
            ],
            stdin=subprocess.PIPE,
            cwd=ROOT,
        )

    def blow(self, drawn_faults: DrawnFaults) -> None:
        """Change the faults of the relay."""
        assert self._relay is not None and self._relay.stdin is not None, "there is no relay"
        self._relay.stdin.write(json.dumps(asdict(drawn_faults)).encode() + b"\n")
        self._relay.stdin.flush()

    @property
    def servers(self) -> str:
        """All replicas, in the format of `--servers`."""
        return ",".join(f"{name}={address}" for name, address in self.addresses.items())

    @property
    def marker_file(self) -> Path:
        """The value for `--marker`."""
        return self.directory / "marker"

    def add(self, name: str) -> None:
        """Start a replica that the others do not know yet. This is not possible with a relay."""
        assert self._relay is None, "the relay has ports for the first members only"
        self.addresses.update(self._free_addresses([name]))
        (self.http[name],) = free_ports(1, socket.SOCK_STREAM)
        self.names.append(name)
        self.start(name)

    def start(self, *names: str, servers: str | None = None) -> None:
        """Start these replicas. Each has the data of its disk, if there is one.

        `servers`: the value of `--servers`, if not all replicas.
        """
        for name in names:
            self._start_process(name, servers or self.servers)

    def _start_process(self, name: str, servers: str) -> None:
        disk = self._disks.get(name)
        options = [*self._options, *([] if disk is None else ["--data-directory", str(disk)])]
        command = self._command(
            name,
            *("serve", "--name", name, "--listen", self._listen.get(name, self.addresses[name])),
            *("--servers", servers, "--marker", str(self.marker_file)),
            *("--key-file", str(self.key_file), "--log-format", "json"),
            *("--http", f"127.0.0.1:{self.http[name]}", *options),
        )
        environment = {**replica_environment(), **self.environment}
        source = self.sources.get(name)  # `-m` looks in the working directory first
        self.started_s[name] = time.time()
        with (self.directory / f"{name}.log").open("ab") as log:
            self._processes[name] = LAUNCHER.start(command, log, environment, source)

    def wait_until_started(self) -> None:
        """Wait until each running process has its address and its instance ID."""
        for name, process in self._processes.items():
            for _ in until_timeout():
                if process.poll() is not None or self.life(name, "incarnation"):
                    break
            else:
                raise AssertionError(f"{name} does not start")

    def kill(self, *names: str) -> None:
        """Kill these processes with `kill -9`. Their memory is lost."""
        for name in names:
            process = self._processes.pop(name)
            process.send_signal(signal.SIGKILL)
            process.wait()

    def restart(self, *names: str) -> None:
        """Kill all of these, and only then start them. Those without a disk lose their data."""
        self.kill(*names)
        self.start(*names)

    def pause(self, *names: str) -> None:
        """Suspend these processes until `resume`."""
        for name in names:
            self._processes[name].send_signal(signal.SIGSTOP)

    def resume(self, *names: str) -> None:
        for name in names:
            self._processes[name].send_signal(signal.SIGCONT)

    @contextmanager
    def cut_off(self, *names: str) -> Iterator[None]:
        """Each of these replicas hears no other one. Clients still reach all of them."""
        processes = dict(self._processes)
        partition = Partition({name: _port(self.addresses[name]) for name in processes})
        partition.change([[name] for name in names], processes)
        try:
            yield
        finally:
            partition.change([], processes)

    def running(self) -> list[str]:
        """The replicas that were started and not killed or stopped, including paused ones."""
        return [name for name in self.names if name in self._processes]

    def ended(self) -> list[str]:
        """Those of them that have ended by themselves."""
        return [name for name, process in self._processes.items() if process.poll() is not None]

    def terminate(self, *names: str) -> None:
        """Send SIGTERM to all of them at once."""
        for name in names:
            self._processes[name].terminate()

    def wait_until_ended(self, name: str) -> int:
        """Wait until a process that was told to stop has ended. Returns its exit status."""
        status = self._processes[name].wait(TIMEOUT_S)
        del self._processes[name]
        return status

    def process(self, name: str) -> StartedProcess:
        """The running process of a replica."""
        return self._processes[name]

    def client(self, **settings: object) -> Client:
        """A client of this cluster."""
        addresses = list(self.addresses.values())
        return Client(addresses, key_file=self.key_file, **settings)

    def client_of(self, name: str, **settings: object) -> Client:
        """A client that knows only this replica."""
        return Client([self.addresses[name]], key_file=self.key_file, **settings)

    def leader(self, client: Client) -> str:
        """Wait for a leader, and return its name."""
        for _ in until_timeout():
            for report in client.status():
                answer = report.answer
                if answer and answer.role == "leader" and answer.name in self._processes:
                    return answer.name
        raise AssertionError("no leader")

    def last_elected(self) -> str:
        """The running instance that has won the latest term, according to the logs.

        It may have lost its followers since then.
        """
        for _ in until_timeout():
            lives = {name: self.life(name, "become_leader") for name in self.running()}
            if won := {line["term"]: name for name, lines in lives.items() for line in lines}:
                return won[max(won)]
        raise AssertionError("no leader")

    def elections(self) -> dict[int, str]:
        """The winner of each term, according to the logs."""
        won: dict[int, str] = {}
        for name in self.names:
            for term in (line["term"] for line in self.lines(name, "become_leader")):
                assert won.setdefault(term, name) == name, f"two leaders of term {term}"
        return won

    def log(self, name: str) -> str:
        """The log of a replica, from all its processes."""
        return (self.directory / f"{name}.log").read_text()

    def lines(self, name: str, *events: str) -> list[dict[str, Any]]:
        """The log lines with one of these events."""
        logged = [line for line in self.log(name).splitlines(keepends=True) if line.startswith("{")]
        told = [json.loads(line) for line in logged if line.endswith("\n")]
        return [line for line in told if line["event"] in events]

    def life(self, name: str, event: str) -> list[dict[str, Any]]:
        """The log lines with this event, from the latest instance of the process that was started
        last.
        """
        began = self.lines(name, "incarnation")[-1:]
        mine = [one["incarnation"] for one in began if time_s(one) >= self.started_s[name]]
        return [line for line in self.lines(name, event) if line["incarnation"] in mine]

    def became_voter(self, name: str) -> dict[str, Any] | None:
        """The log line with which the latest instance of a replica became a member."""
        for line in self.life(name, "membership_in_force"):
            if line["slots"].get(name) == line["incarnation"]:
                return line
        return None

    def end(self) -> None:
        """Kill everything at once.

        With SIGTERM, each replica would wait for the others to return.
        """
        for process in self._processes.values():
            process.kill()
        for process in self._processes.values():
            process.wait()
        self._processes.clear()
        if self._relay is not None:
            self._relay.kill()
            self._relay.communicate()
            self._relay = None


def _port(address: str) -> int:
    return int(address.rpartition(":")[2])


def clean_environment() -> dict[str, str]:
    """The environment of this process without settings of replicas."""
    return {name: value for name, value in os.environ.items() if not name.startswith("RAFTUDP_")}


def replica_environment() -> dict[str, str]:
    """The environment of a replica that must end with this process, even if this one is killed.

    Start the replica from a thread that keeps running, because its end would end the replica too.
    """
    return {**clean_environment(), PARENT_VARIABLE: str(os.getpid())}


def time_s(line: dict[str, Any]) -> float:
    """The time of a log line in seconds since the epoch."""
    return datetime.fromisoformat(line["timestamp"]).timestamp()


def until_timeout(
    interval_s: float = POLL_INTERVAL_S, timeout_s: float = TIMEOUT_S
) -> Iterator[None]:
    """Repeat until the caller stops the loop or the time limit is reached."""
    deadline = time.monotonic() + timeout_s
    while time.monotonic() < deadline:
        yield
        time.sleep(interval_s)


def wait_until(condition: Callable[[], object]) -> None:
    """Wait until the condition holds. Fail after the time limit."""
    assert any(condition() for _ in until_timeout()), "the condition was never met"


CREATION_S = 100.0
"""How long the creation of a cluster may take where messages are lost."""

# The former names, for tests that still use them.
patiently = until_timeout


def wait_for_state(cluster: RealCluster, name: str, state: str) -> None:
    address = cluster.addresses[name]
    with cluster.client() as client:
        wait_until(
            lambda: client.ask_status([address], timeout=TIMEOUT_S)[address].answer.state == state
        )


def execute(client: Client, operations: Iterable[ClientOperation]) -> None:
    """Execute commands of any kind at the same time."""
    for begun in [(one, TIMEOUT_S, state_of(client).begin(one, TIMEOUT_S)) for one in operations]:
        if isinstance(outcome := state_of(client).thread.wait(*begun), Exception):
            raise outcome


def id_of(cluster: RealCluster) -> str:
    return FileMarker(cluster.marker_file).read().cluster.cluster_id.hex()


def cluster_id(cluster: RealCluster) -> str:
    """The cluster ID in the marker file."""
    content = cluster.marker.read()
    assert content is not None
    return content.cluster.cluster_id.hex()
