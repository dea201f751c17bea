"""An administrator who runs `init` and `recover` on an `InMemoryCluster`, with the real client."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from raftudp import Client
from raftudp.client.results import Administered
from raftudp.client.steps import AdminSteps
from raftudp.core.consensus.outputs import ServerStatus
from raftudp.core.consensus.vocabulary import Cluster, Role
from raftudp.operations.administration.administrative_command import CommandSettings
from raftudp.operations.administration.cluster_creation import (
    CreatedCluster,
    create_cluster,
    replace_lost_cluster,
)
from raftudp.operations.administration.quorum_recovery import Recovered, recover
from raftudp.system.marker.content import MarkerContent, MarkerState
from raftudp.system.marker.file_marker import FileMarker
from tests.in_memory_blocking_client import TURN, connect, stop
from tests.in_memory_cluster import InMemoryCluster


class Killed(BaseException):
    """Ends a command at once."""


class Administrator:
    """Each command has a new client, and the cluster's clock. A test can act between its steps."""

    def __init__(self, cluster: InMemoryCluster, path: Path) -> None:
        """`path` is that of the marker file."""
        self.cluster = cluster
        self.path = path
        self.marker = ObservedMarker(path, self)
        self.servers = {name: node.address for name, node in cluster.nodes.items()}
        """The list that `--servers` would have."""
        self.lines: list[str] = []
        self.settings = CommandSettings(
            timeout_s=2,
            progress=self.lines.append,
            clock=lambda: self.now_s,
            sleep=self._pause,
            in_memory=True,
        )

        self.shown: list[str] = []
        """The text before each confirmation."""
        self.told: list[str] = []
        """The replicas that have accepted a request to create or recover the cluster."""
        self.opened: list[Cluster] = []

        self.on_pause: Callable[[], object] = lambda: None
        self.on_confirm: Callable[[], object] = lambda: None
        self.before_marking: dict[MarkerState, Callable[[], object]] = {}
        """What happens, once, before a command changes the marker file to this state."""
        self.steps_left = 1_000_000
        """Before the command is killed."""

    # -- the commands -----------------------------------------------------------------------------

    def init(self, names: Sequence[str] = (), **options: Any) -> CreatedCluster:
        with self._arguments(names) as arguments:
            return create_cluster(*arguments, **options)

    def init_after_loss(
        self, lost: bytes, names: Sequence[str] = (), gone: Sequence[str] = ()
    ) -> CreatedCluster:
        with self._arguments(names) as arguments:
            return replace_lost_cluster(*arguments, lost=lost, gone=gone, confirm=self.confirm)

    def recover(
        self, survivor: str = "ss-0", gone: Sequence[str] = (), names: Sequence[str] = ()
    ) -> Recovered:
        with self._arguments(names) as arguments:
            return recover(*arguments, survivor=survivor, gone=gone, confirm=self.confirm)

    @contextmanager
    def _arguments(self, names: Sequence[str]) -> Iterator[tuple[Any, ...]]:
        listed = [(name, self.servers[name]) for name in names or self.servers]
        with self.connect(names) as client:
            yield listed, self.marker, ObservedSteps(client, self), self.settings

    def connect(self, names: Sequence[str] = ()) -> Client:
        addresses = [self.servers[name] for name in names or self.servers]
        return connect(self.cluster, addresses, marker=str(self.path))

    def confirm(self, cluster_id: bytes, lines: Sequence[str]) -> None:
        self.step()
        self.confirmed_id = cluster_id
        self.shown.append("\n".join(lines))
        self.on_confirm()

    def step(self) -> None:
        self.steps_left -= 1
        if self.steps_left == -1:
            raise Killed

    def _pause(self, duration_s: float) -> None:
        self.wait(duration_s)
        self.on_pause()

    # -- the marker file --------------------------------------------------------------------------

    def marked(self) -> MarkerContent | None:
        return FileMarker(self.path).read()

    def state(self) -> MarkerState | None:
        return content.state if (content := self.marked()) else None

    def mark(self, **changes: object) -> MarkerContent:
        """Change the marker file."""
        assert FileMarker(self.path).replace(self.marked(), self.marked()._replace(**changes))
        return self.marked()

    # -- the replicas -----------------------------------------------------------------------------

    @property
    def now_s(self) -> float:
        return self.cluster.now_us / 1e6

    def wait(self, duration_s: float) -> None:
        with TURN:
            self.cluster.run(round(duration_s * 1e6))

    def wait_until(self, is_so: Callable[[], object]) -> None:
        end_s = self.now_s + 30
        while not is_so():
            assert self.now_s < end_s, "it never happens"
            self.wait(0.01)

    def status(self, name: str) -> ServerStatus:
        return self.cluster.nodes[name].replica.status(self.cluster.now_us)

    def stop(self, *names: str) -> None:
        stop(self.cluster, *names)

    def resume(self, *names: str) -> None:
        """These stopped replicas come back with their data."""
        for name in names:
            self.cluster.nodes[name].replica.stop_requested = False
            self.cluster.cut_off.discard(name)

    def wipe(self, *names: str) -> None:
        """These replicas restart empty, and read the marker file."""
        for name in names:
            replica = self.cluster.restart(name).replica
            replica.note_marker(tells_of_cluster=self.state() not in (None, MarkerState.CREATING))

    def isolate_all(self) -> None:
        """No replica reaches another one, and so none leads. Clients still reach them."""
        names = self.cluster.nodes.keys()
        self.cluster.cut_off |= names
        self.wait_until(lambda: all(self.status(name).role is not Role.LEADER for name in names))

    def lose_quorum(self, *names: str) -> None:
        """These replicas restart empty, while there is no leader that would send them data."""
        cut_off = set(self.cluster.cut_off)
        self.wipe(*names)
        self.isolate_all()
        self.cluster.cut_off = cut_off

    def wait_for_state(self, state: str, *names: str) -> None:
        replicas = [self.cluster.nodes[name].replica for name in names]
        self.wait_until(lambda: all(one.state(self.cluster.now_us) == state for one in replicas))

    def wait_for_members(self, *names: str) -> None:
        """Wait until these replicas are voters with all data."""
        self.wait_for_state("ready", *names)
        self.wait(0.2)


def administrator_of(
    path: Path, size: int = 3, empty: Sequence[str] = (), stopped: Sequence[str] = ()
) -> Administrator:
    """A cluster with a marker file in the directory `path`. The last replica was its leader."""
    cluster = InMemoryCluster(size).create_cluster()
    created = MarkerContent(MarkerState.CREATED, cluster.identity, cluster.membership)
    FileMarker(path / "marker").create(created)

    administrator = Administrator(cluster, path / "marker")
    administrator.stop(*stopped)
    if empty:
        administrator.lose_quorum(*empty)
    return administrator


class ObservedSteps(AdminSteps):
    """Records the requests that have succeeded. The command can be killed before and after them."""

    def __init__(self, client: Client, administrator: Administrator) -> None:
        super().__init__(client)
        self._administrator = administrator

    def ask_status(self, servers: Sequence[str], *, timeout: float) -> Mapping[str, Any]:
        self._administrator.step()
        return super().ask_status(servers, timeout=timeout)

    def create_cluster(self, server: str, *new: Any, timeout: float) -> Administered:
        with self._step(MarkerState.CREATING):
            done = super().create_cluster(server, *new, timeout=timeout)
            self._administrator.told.append(server.name)
        return done

    def recover_epoch(self, server: str, cluster: Cluster, *, timeout: float) -> Administered:
        with self._step(MarkerState.RECOVERING):
            done = super().recover_epoch(server, cluster, timeout=timeout)
            self._administrator.told.append(server.name)
        return done

    def open_cluster(self, cluster: Cluster, *, timeout: float) -> Administered:
        with self._step(MarkerState.CREATED, MarkerState.RECOVERED):
            done = super().open_cluster(cluster, timeout=timeout)
            self._administrator.opened.append(cluster)
        return done

    @contextmanager
    def _step(self, *allowed: MarkerState) -> Iterator[None]:
        assert self._administrator.state() in allowed, "the marker file must be written first"
        self._administrator.step()
        yield
        self._administrator.step()


class ObservedMarker(FileMarker):
    """A marker file at which the command can be killed, before a change and after it."""

    def __init__(self, path: Path, administrator: Administrator) -> None:
        super().__init__(path)
        self._administrator = administrator

    def replace(self, expected: MarkerContent, content: MarkerContent) -> bool:
        self._administrator.step()
        if event := self._administrator.before_marking.pop(content.state, None):
            event()
        is_done = super().replace(expected, content)
        self._administrator.step()
        return is_done
