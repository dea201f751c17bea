"""Decides which datagrams of releases before 0.11.0 are dropped, and collects their senders for the
log.

Such a process is known by the protocol in its requests. That includes replicas, because from
0.6.0 on they ask their peers for their status or send them probes. See
raftudp/core/consensus/README.md#replicas-that-are-too-old.
"""

from typing import Final, NamedTuple

from raftudp.feature_level import FLOOR
from raftudp.formats.wire.client_messages import Status
from raftudp.formats.wire.envelope import Header
from raftudp.system.network.udp import SocketAddress

OLD_PROTOCOLS: Final = frozenset({"", "p1", "p2", "p3", "p4"})
"""The sender's names in the requests of releases before 0.11.0."""
PROCESSES_MAXIMUM: Final = 1_024
"""The most old processes that are remembered. One that was forgotten is known again by its next
request.
"""
REPORTS_MAXIMUM: Final = 16
"""The most old processes that wait to be logged."""
RUNNING_US: Final = 3_000_000
"""How long an old replica counts as running after its last request."""


class OldSender(NamedTuple):
    """A process whose datagrams were dropped because its release is too old."""

    process: bytes
    address: SocketAddress
    name: str
    """The name of the replica. Empty for a client."""


class OldSenders:
    """The processes of releases before 0.11.0 that have sent a request to this replica."""

    def __init__(self) -> None:
        self.feature_level = 0
        """The feature level of this replica's log. The event loop keeps it current."""
        self.names: Final[dict[bytes, str]] = {}
        """The `OldSender.name` of each such process, by its ID."""
        self._dropped: dict[bytes, SocketAddress] = {}
        self._asked_us: dict[str, int] = {}
        """The time of the latest request of each old replica, by its name."""

    def admits_request(
        self, header: Header, request: object, address: SocketAddress, peer: str, now_us: int
    ) -> bool:
        """Whether to handle a request in one of the `OLD_PROTOCOLS`. `peer` is the name of the
        server at `address`, if there is one.

        Its sender could misread most answers. But an old replica reports its feature level to a
        leader only after it has got the leader's status.
        """
        if len(self.names) >= PROCESSES_MAXIMUM:
            self.names.clear()
        self.names.setdefault(header.process, "")
        if peer:
            self.names[header.process] = peer
            self._asked_us[peer] = now_us

        if type(request) is Status and self.feature_level >= FLOOR:
            return True

        # At the floor, the leader logs an old member by its level.
        if self.feature_level < FLOOR or not self.names[header.process]:
            self._note_dropped(header.process, address)
        return False

    def admits_message(self, header: Header, address: SocketAddress) -> bool:
        """Whether the core gets a message from a process in `names`.

        Below the floor, this replica must not lead with an old replica's vote, because it would
        raise the level. Nor must it follow an old leader, because it would be ready, and a rollout
        would go on.
        """
        self.names[header.process] = header.sender.name
        if self.feature_level >= FLOOR:
            return True

        self._note_dropped(header.process, address)
        return False

    def obstacle(self, now_us: int) -> str:
        """Return why this replica must fail its readiness probe, or "" if it need not.

        A leader of 0.11 counts an old member and this replica, although the two can't form a
        quorum. So a rollout must not go on to that leader.
        """
        if self.feature_level >= FLOOR:
            return ""

        for name, asked_us in self._asked_us.items():
            if now_us - asked_us < RUNNING_US:
                return f"{name} runs a version before 0.11.0. Install 0.11.13 there first."
        return ""

    def _note_dropped(self, process: bytes, address: SocketAddress) -> None:
        if len(self._dropped) < REPORTS_MAXIMUM:
            self._dropped[process] = address

    def take_dropped(self) -> list[OldSender]:
        """Return the senders of what was dropped since the last call."""
        senders = [
            OldSender(process, address, self.names.get(process, ""))
            for process, address in self._dropped.items()
        ]
        self._dropped.clear()
        return senders
