"""A cluster on this machine for tests and experiments; `raftudp up` runs on it too."""

import os
import time
import weakref
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import Final, Self

from raftudp.client.blocking_client import Client
from raftudp.client.calls import TIMEOUT_S as CALL_TIMEOUT_S
from raftudp.client.results import Reported
from raftudp.client.steps import AdminSteps
from raftudp.common.clock import monotonic_s
from raftudp.common.user_files import why_not_new
from raftudp.core.consensus.quorum import quorum_size
from raftudp.errors import ConfigurationError, FoundingError, RaftudpError
from raftudp.formats.wire.client_messages import StatusAnswer
from raftudp.formats.wire.replica_states import LEADER, READY
from raftudp.limits import VOTERS_MAXIMUM
from raftudp.operations.administration.administrative_command import CommandSettings
from raftudp.operations.administration.cluster_creation import CreatedCluster, create_cluster
from raftudp.operations.local.kept_directory import REPLICAS
from raftudp.operations.local.ports import ReservedPorts, consecutive
from raftudp.operations.local.replica_processes import ReplicaProcesses
from raftudp.operations.local.temporary_directory import TemporaryDirectory, remove_abandoned
from raftudp.system.marker.file_marker import FileMarker

TIMEOUT_S: Final = 30.0
"""The default timeout for creating a `LocalCluster`, and for waiting until it has a leader or its
replicas are ready.
"""
_QUESTION_TIMEOUT_S: Final = 0.5
_POLL_INTERVAL_S: Final = 0.02


class LocalCluster:
    """Real replicas on free ports of 127.0.0.1, which end with the block or with this process.

        with LocalCluster(replicas=3) as cluster, cluster.client() as client:
            client.put("colour", "red")
            cluster.kill(cluster.leader())
            assert client.get("colour").value == b"red"

    The replicas are called `ss-0`, `ss-1`, and so on. Methods that can't do what they say raise
    RaftudpError.
    """

    def __init__(
        self,
        replicas: int = REPLICAS,
        *,
        directory: str | Path | None = None,
        has_disks: bool = False,
        base_port: int | None = None,
        machine: str | None = None,
    ) -> None:
        """Configure the cluster. The replicas start only when the `with` block is entered.

        `directory`: where key, marker file, logs and data are. It is kept; without it, they are in
        a temporary directory. `has_disks`: replicas keep their data on disk, so a killed replica
        has it when it starts again. `base_port`: the first of consecutive ports. `machine`:
        your own state machine, as MODULE:CLASS. Raises ConfigurationError.
        """
        if not 1 <= replicas <= VOTERS_MAXIMUM:
            raise ConfigurationError(
                f"a cluster can't have {replicas} replicas; use 1 to {VOTERS_MAXIMUM}"
            )
        if directory is not None and (why := why_not_new(str(directory))):
            raise ConfigurationError(f"directory: {why}")

        ports: Sequence[int]
        if base_port is None:
            reserved = ReservedPorts(replicas)
            ports = reserved.ports
        else:
            reserved = ReservedPorts(0)
            ports = consecutive(base_port, replicas)

        temporary = None
        if directory is None:
            temporary = TemporaryDirectory()
            directory = temporary.path
        self._clean_up = weakref.finalize(self, _clean_up, reserved, temporary, os.getpid())

        self._processes = ReplicaProcesses(
            Path(directory).absolute(), ports, has_disks=has_disks, machine=machine
        )
        self._clients: list[Client] = []
        _CLUSTERS.add(self)

    @property
    def directory(self) -> Path:
        """The directory with the key file, the marker file, the logs (`ss-0.log`, ...) and the
        data.
        """
        return self._processes.directory

    @property
    def key_file(self) -> Path:
        """The path of the file with the cluster key, which clients need."""
        return self._processes.key_file

    @property
    def marker_file(self) -> Path:
        """The path of the marker file, which records that the cluster was created."""
        return self._processes.marker_file

    @property
    def addresses(self) -> dict[str, str]:
        """The `HOST:PORT` of all replicas, by name."""
        return self._processes.addresses

    @property
    def names(self) -> list[str]:
        """The names of all replicas."""
        return list(self.addresses)

    def __enter__(self) -> Self:
        """Start the replicas and create the cluster. On return, the cluster serves clients."""
        try:
            self._require_new_directory()
            remove_abandoned()
            self.directory.mkdir(parents=True, exist_ok=True)
            self._processes.prepare()

            self._processes.start_all()
            wait_until_answering(self, self.names)
            with self._new_client() as client:
                initialize(self, client, CommandSettings(TIMEOUT_S))
        except BaseException:
            self._end()
            raise
        return self

    def _require_new_directory(self) -> None:
        if self.marker_file.exists():
            raise ConfigurationError(
                f"{self.directory} has the files of another cluster; use an empty directory"
            )

    def __exit__(self, *_: object) -> None:
        self._end()

    def _end(self) -> None:
        try:
            close_clients(self)
        finally:
            self._processes.end_at_once()
            self._clean_up()

    # -- using the cluster ------------------------------------------------------------------------

    def client(self, *, timeout: float = CALL_TIMEOUT_S) -> Client:
        """Return a new client of this cluster. `timeout` is the timeout of its calls, in seconds.
        The client is closed at the end of the cluster's `with` block, if not before.
        """
        client = self._new_client(timeout)
        self._clients.append(client)
        return client

    def _new_client(self, timeout_s: float = CALL_TIMEOUT_S) -> Client:
        servers = list(self.addresses.values())
        marker = str(self.marker_file)
        return Client(servers, key_file=self.key_file, marker=marker, timeout=timeout_s)

    def leader(self, *, timeout: float = TIMEOUT_S) -> str:
        """Wait until there is a leader, and return its name."""

        def find(answers: dict[str, StatusAnswer]) -> str | None:
            leaders = [answer for answer in answers.values() if answer.role == LEADER]
            if not leaders:
                return None
            latest = max(leaders, key=lambda answer: answer.term)
            following = [one.name for one in answers.values() if one.leader.name == latest.name]
            needed = quorum_size(latest.membership)
            return latest.name if len(following) >= needed else None

        return self._wait("a leader", find, timeout)

    def wait_until_ready(self, *names: str, timeout: float = TIMEOUT_S) -> None:
        """Wait until the named replicas are ready: they are members, have all data and know the
        leader. Without `names`, wait for all running replicas.
        """
        if names:
            expected = {self._processes.find(name).name for name in names}
        else:
            expected = set(self._processes.running())

        def find(answers: dict[str, StatusAnswer]) -> bool | None:
            ready = {name for name, answer in answers.items() if answer.state == READY}
            return True if expected <= ready else None

        listed = ", ".join(sorted(expected))
        self._wait(f"{listed} to be ready", find, timeout)

    def _wait[ResultT](
        self, what: str, find: Callable[[dict[str, StatusAnswer]], ResultT | None], timeout_s: float
    ) -> ResultT:
        """Ask all running replicas until `find` returns a result."""
        deadline = monotonic_s() + timeout_s
        with self._new_client() as client:
            while True:
                answers = self._ask(client, self._processes.running())
                found = find(answers)
                if found is not None:
                    return found

                if monotonic_s() > deadline:
                    raise RaftudpError(
                        f"waited {timeout_s:g} s for {what}; see the logs in {self.directory}"
                    )
                time.sleep(_POLL_INTERVAL_S)

    def _ask(
        self,
        client: Client,
        names: Iterable[str],
        timeout_s: float = _QUESTION_TIMEOUT_S,
    ) -> dict[str, StatusAnswer]:
        """Ask the named replicas for their status, and return the answers by name."""
        addresses = {self.addresses[name]: name for name in names}
        outcomes = client.ask_status(list(addresses), timeout=timeout_s)
        return {
            addresses[address]: outcome.answer
            for address, outcome in outcomes.items()
            if isinstance(outcome, Reported)
        }

    # -- failures ---------------------------------------------------------------------------------

    def start(self, name: str) -> None:
        """Start a replica that was killed or has ended, and wait until it answers. Without
        `has_disks`, it starts empty and gets its data from the other replicas.
        """
        self._processes.start(name)
        wait_until_answering(self, [name])

    def kill(self, name: str) -> None:
        """Kill the process of a replica, as `kill -9` does."""
        self._processes.kill([name])

    def wipe(self, *names: str) -> None:
        """Kill these replicas, delete their data, and start them again."""
        self._processes.wipe(names)
        wait_until_answering(self, names)

    def pause(self, name: str) -> None:
        """Suspend the process of a replica, as on an overloaded machine. `resume` ends this."""
        self._processes.pause(name)

    def resume(self, name: str) -> None:
        """Let a suspended replica continue."""
        self._processes.resume(name)

    def partition(self, *groups: str | Iterable[str]) -> None:
        """Drop all messages between the given groups of replicas, until `heal` is called.

        A group is a name or several names; replicas that are not named form one more group. So
        `partition("ss-0")` isolates ss-0. Clients still reach all replicas. Raises RaftudpError
        where the system does not permit it, as in many containers.
        """
        sides = []
        for group in groups:
            names = [group] if isinstance(group, str) else list(group)
            sides.append(names)
        self._processes.partition(sides)

    def heal(self) -> None:
        """End the partition."""
        self._processes.partition([])


# -- for `raftudp up` and the fixtures: these are no methods, because users hold the cluster -------


def processes_of(cluster: LocalCluster) -> ReplicaProcesses:
    """The object that starts, signals and ends the cluster's replicas."""
    return cluster._processes


def initialize(cluster: LocalCluster, client: Client, settings: CommandSettings) -> CreatedCluster:
    """Create the cluster as `raftudp init` does, or continue with the one that exists. Fails at
    once if a replica has ended, for example because the disk is full.
    """

    def sleep(pause_s: float) -> None:
        cluster._processes.require_running("before the cluster was created")
        time.sleep(min(pause_s, _POLL_INTERVAL_S))

    servers = list(cluster.addresses.items())
    settings = settings._replace(
        key_file=str(cluster.key_file), sleep=sleep, in_memory=not cluster._processes.has_disks
    )
    try:
        return create_cluster(
            servers, FileMarker(cluster.marker_file), AdminSteps(client), settings
        )
    except FoundingError:
        cluster._processes.require_running("before the cluster was created")
        raise


def wait_until_answering(cluster: LocalCluster, names: Sequence[str]) -> None:
    """Wait until these replicas answer. Raises RaftudpError if one of them ends."""
    began = monotonic_s()
    with cluster._new_client() as client:

        def silent(asked: Sequence[str]) -> list[str]:
            # A question to a port that is not open yet is lost, so ask often at first.
            timeout_s = min(_POLL_INTERVAL_S * (1 + monotonic_s() - began), _QUESTION_TIMEOUT_S)
            answers = cluster._ask(client, asked, timeout_s)
            return [name for name in asked if name not in answers]

        cluster._processes.wait_until_answering(names, silent)


def close_clients(cluster: LocalCluster) -> None:
    """Close all clients that `cluster.client` has returned."""
    while cluster._clients:
        cluster._clients.pop().close()


_CLUSTERS: Final[weakref.WeakSet[LocalCluster]] = weakref.WeakSet()


def is_of_this_process(address: str) -> bool:
    """Whether a replica of a `LocalCluster` has this address."""
    return any(address in cluster.addresses.values() for cluster in _CLUSTERS)


def running_in_this_process() -> list[str]:
    """The addresses of each `LocalCluster` that has a running replica."""
    running = [cluster for cluster in _CLUSTERS if cluster._processes.running()]
    return [address for cluster in running for address in cluster.addresses.values()]


def _clean_up(reserved: ReservedPorts, temporary: TemporaryDirectory | None, owner: int) -> None:
    """Release the reserved ports, and delete the temporary directory unless this process was forked
    from the `owner` process.
    """
    reserved.release()
    if temporary is not None and os.getpid() == owner:
        temporary.remove()
