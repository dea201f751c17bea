"""Servers as `init` and `recover` see them, with a marker file and a simulated clock."""

from collections.abc import Callable, Iterable, Sequence
from itertools import count
from pathlib import Path

from raftudp.client.results import Reported
from raftudp.core.consensus.vocabulary import Cluster, Member, Membership
from raftudp.errors import NoAnswer
from raftudp.formats.wire.client_messages import Follower, LeaderHint, StatusAnswer
from raftudp.operations.administration.administrative_command import CommandSettings
from raftudp.system.marker.content import MarkerContent, MarkerState
from raftudp.system.marker.file_marker import FileMarker


class Server:
    """It starts empty."""

    def __init__(self, name: str, address: str) -> None:
        self.name = name
        self.address = address
        self.is_up = self.is_open = True
        self.durability = "memory"
        self.is_outdated = False
        self.life = 0
        self.lose_memory()

    def lose_memory(self) -> None:
        self.life += 1
        self.cluster: Cluster | None = None
        self.membership = Membership(())
        self.state = "unformed"
        self.followers: tuple[Follower, ...] = ()
        """A server with followers is the leader."""
        self.commit_index = 0
        self.log = (0, 0)
        """Last term and index."""

    def stop(self) -> None:
        self.is_up = False

    @property
    def instance_id(self) -> bytes:
        return f"{self.name}/{self.life}".encode().ljust(16, b".")

    @property
    def member(self) -> Member:
        return Member(self.name, self.address, self.instance_id)

    def status(self) -> StatusAnswer:
        term, index = self.log
        role = "leader" if self.followers else "follower"
        return StatusAnswer(
            1, self.name, self.instance_id, role, self.state, self.durability, term,
            LeaderHint("", ""), self.commit_index, index, index, term, self.cluster, 1,
            "0.5.0" if self.is_outdated else "1", self.membership, False, self.is_open,
            self.followers,
        )  # fmt: skip


class FakeServers:
    """Pauses advance the time."""

    def __init__(self, path: Path, servers: Iterable[tuple[str, str]]) -> None:
        self.path = path
        self.servers = {name: Server(name, address) for name, address in servers}
        self.by_address = {server.address: server for server in self.servers.values()}
        self.silence = NoAnswer("silent", "silent")
        """What is known of a server that is not up."""
        self.opened: list[Cluster] = []
        self.can_open = True
        self.lines: list[str] = []
        self.now_s = 0.0
        self.on_pause: Callable[[], None] = lambda: None
        self.on_confirm: Callable[[], None] = lambda: None
        numbers = count(1)
        self.settings = CommandSettings(
            timeout_s=10,
            progress=self.lines.append,
            random_bytes=lambda size: next(numbers).to_bytes(size),
            clock=lambda: self.now_s,
            sleep=self.sleep,
            in_memory=True,
        )

    def __getitem__(self, name: str) -> Server:
        return self.servers[name]

    def wipe(self, *names: str) -> None:
        for name in names:
            self[name].lose_memory()

    def ask_diagnosis(self, servers: Sequence[str], **_: float) -> dict[str, object]:
        return {}

    def ask_status(self, servers: Sequence[str], **_: float) -> dict[str, Reported | NoAnswer]:
        asked = [self.by_address[address] for address in servers]
        return {one.address: Reported(one.status()) if one.is_up else self.silence for one in asked}

    def sleep(self, duration_s: float) -> None:
        self.now_s += duration_s
        self.on_pause()

    def marked(self) -> MarkerContent | None:
        return FileMarker(self.path).read()

    def state(self) -> MarkerState | None:
        return content.state if (content := self.marked()) else None

    def mark(self, **changes: object) -> MarkerContent:
        """Change the marker file."""
        assert FileMarker(self.path).replace(self.marked(), self.marked()._replace(**changes))
        return self.marked()
