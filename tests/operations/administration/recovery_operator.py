"""An administrator who runs `recover` on fake servers."""

from collections.abc import Callable, Sequence
from pathlib import Path

from raftudp.client.results import Administered, Reported
from raftudp.core.consensus.vocabulary import Cluster, Membership
from raftudp.errors import NoAnswer, NotDone
from raftudp.operations.administration.administrative_command import Confirm
from raftudp.operations.administration.quorum_recovery import Recovered, recover
from raftudp.system.marker.content import MarkerContent, MarkerState
from raftudp.system.marker.file_marker import FileMarker
from tests.operations.administration.fake_servers import FakeServers

CLUSTER_ID = b"c" * 16
FIRST = Cluster(CLUSTER_ID, 1, b"e" * 16)


class Stopped(BaseException):
    """The command was killed."""


class Operator(FakeServers):
    """An administrator who runs the command on a cluster."""

    def __init__(self, path: Path, size: int = 3, empty: Sequence[str] = ()) -> None:
        super().__init__(path, ((f"ss-{n}", f"host-ss-{n}:1") for n in range(size)))
        self.membership = Membership(tuple(server.member for server in self.servers.values()))
        for server in self.servers.values():
            server.cluster = FIRST
            server.membership = self.membership
            server.state = "quorum-lost"
            server.log = (2, 10)
        self.wipe(*empty)
        self.told: list[tuple[str, Cluster]] = []
        self.shown: list[Sequence[str]] = []
        self.on_told: Callable[[], None] = lambda: None
        self.steps_left: int | None = None
        """Before the command is killed."""
        self.marker = StoppingMarker(path, self)
        FileMarker(path).create(MarkerContent(MarkerState.CREATED, FIRST, self.membership))

    def step(self) -> None:
        if self.steps_left is not None:
            if self.steps_left == 0:
                raise Stopped
            self.steps_left -= 1

    def ask_status(self, servers: Sequence[str], **_: float) -> dict[str, Reported | NoAnswer]:
        self.step()
        return super().ask_status(servers)

    def recover_epoch(self, server: str, cluster: Cluster, *, timeout: float) -> Administered:
        self.step()
        told = self.by_address[server]
        assert self.state() is MarkerState.RECOVERING
        if not told.is_up:
            raise NoAnswer("silent", "silent")
        if told.cluster is None:
            raise NotDone("blank")
        self.told.append((told.name, cluster))
        told.cluster = cluster
        told.membership = Membership((told.member,))
        self.on_told()
        self.step()
        return Administered(server)

    def open_cluster(self, cluster: Cluster, *, timeout: float) -> Administered:
        self.step()
        assert self.state() is MarkerState.RECOVERED
        is_there = any(s.cluster == cluster and s.is_up for s in self.servers.values())
        if not (is_there and self.can_open):
            raise NotDone("no leader")
        self.opened.append(cluster)
        self.step()
        return Administered("")

    def confirm(self, cluster_id: bytes, lines: Sequence[str]) -> None:
        self.step()
        assert cluster_id == CLUSTER_ID
        self.shown.append(lines)
        self.on_confirm()

    def refuse(self, _cluster_id: bytes, lines: Sequence[str]) -> None:
        """Read what will be done, and do not confirm it."""
        self.shown.append(lines)
        raise Stopped

    def colleague(self) -> Operator:
        """Another administrator of the same cluster."""
        other = Operator(self.path)
        other.servers = self.servers
        other.by_address = self.by_address
        return other

    def recover(
        self,
        survivor: str = "ss-0",
        gone: Sequence[str] = (),
        *,
        confirm: Confirm | None = None,
        expected: Sequence[str] | None = None,
    ) -> Recovered:
        named = [self[name] for name in expected or self.servers]
        return recover(
            [(server.name, server.address) for server in named],
            self.marker,
            self,
            self.settings._replace(key_file="key file"),
            survivor=survivor,
            gone=gone,
            confirm=confirm or self.confirm,
        )


class StoppingMarker(FileMarker):
    """A marker at which the command can be killed, before a change and after it."""

    def __init__(self, path: Path, operator: Operator) -> None:
        super().__init__(path)
        self.operator = operator
        self.before_replace: Callable[[], None] = lambda: None

    def replace(self, expected: MarkerContent, content: MarkerContent) -> bool:
        self.operator.step()
        before = self.before_replace
        self.before_replace = lambda: None
        before()
        is_done = super().replace(expected, content)
        self.operator.step()
        return is_done
