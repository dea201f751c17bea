"""Builds status answers, for tests of code that only reads them."""

from raftudp.core.consensus.vocabulary import Cluster, Member, Membership
from raftudp.formats.wire.client_messages import Follower, LeaderHint, StatusAnswer


class Server:
    """It starts empty."""

    def __init__(self, name: str, address: str) -> None:
        self.name = name
        self.address = address
        self.is_up = self.is_open = True
        self.durability = "memory"
        self.life = 0
        self.lose_memory()

    def lose_memory(self) -> None:
        self.life += 1
        self.cluster: Cluster | None = None
        self.membership = Membership(())
        self.state = "unformed"
        self.followers: tuple[Follower, ...] = ()
        """A server with followers is the leader."""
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
            LeaderHint("", ""), 0, index, index, term, self.cluster, 1,
            "1", self.membership, False, self.is_open,
            self.followers,
        )  # fmt: skip
