"""One real server. The test plays the others, which send exactly what it says."""

from collections.abc import Iterable, Sequence
from random import Random

from raftudp.core.consensus.inputs import (
    CommandsProposed,
    CreateRequested,
    EntriesPersisted,
    Input,
    OpenRequested,
    ReadRequested,
)
from raftudp.core.consensus.messages import (
    AddressedMessage,
    DiscoveryMessage,
    Message,
    RequestPreVoteResponse,
    RequestVoteResponse,
)
from raftudp.core.consensus.outputs import Outputs, ServerStatus
from raftudp.core.consensus.recovered import RecoveredState
from raftudp.core.consensus.replication_messages import AppendEntries, AppendEntriesResponse
from raftudp.core.consensus.server import Server, ServerConfiguration
from raftudp.core.consensus.state import State
from raftudp.core.consensus.vocabulary import (
    ANY_INSTANCE,
    NOTHING,
    Cluster,
    Entry,
    EntryKind,
    Member,
    Membership,
    MembershipPosition,
    Role,
    ServerId,
    SnapshotHead,
)
from raftudp.simulation.schedules.scripted_cluster import BODY_BYTES, CLUSTER


def identity(name: str, life: int = 1) -> ServerId:
    """The identity of this name's first instance, or another."""
    return ServerId(name, f"{name}{life}".encode().ljust(16, b"."))


SECOND_C = identity("c", life=2)
ANY_INSTANCE_OF_A = ServerId("a", ANY_INSTANCE)
NO_POSITION = MembershipPosition(False, 0, 0)
"""That of an empty server."""


def membership_of(names: Iterable[str]) -> Membership:
    """A membership with these names and their first instances.

    A name in upper case has no instance.
    """
    return Membership(
        tuple(
            Member(n.lower(), f"{n}:6000", None if n.isupper() else identity(n).instance_id)
            for n in names
        )
    )


def command(term: int, data: bytes = b"x") -> Entry:
    """An entry with a client's command."""
    return Entry(term, EntryKind.COMMAND, data)


def membership_entry(term: int, members: str | Membership) -> Entry:
    """An entry with this membership, or with one of these names."""
    membership = membership_of(members) if isinstance(members, str) else members
    return Entry(term, EntryKind.MEMBERSHIP, membership)


class OneServer:
    """Server "a", which belongs to a cluster unless said otherwise."""

    def __init__(
        self,
        names: str = "abc",
        has_cluster: bool = True,
        *,
        disk: RecoveredState | None = None,
        address: str = "a:6000",
        **settings: int,
    ) -> None:
        """With a `disk`, the server has just restarted."""
        self.names = names
        self.now_us = 0
        self.identity = identity("a")
        peers = tuple((name.lower(), address if name == "a" else f"{name}:6000") for name in names)
        # Feature levels have tests of their own.
        settings = {"body_bytes": BODY_BYTES, "level": 0, "floor": 0, **settings}
        configuration = ServerConfiguration(
            self.identity, peers, commit_notice_us=0, has_early_heartbeats=False, **settings
        )
        self.server = Server(configuration, Random(0), 0, disk)
        self.last = Outputs()
        """The outputs of the latest step."""
        if has_cluster and disk is None:
            self.give(CreateRequested("found", CLUSTER, membership_of(names)))

    @property
    def state(self) -> State:
        """The whole state of the server. Tests read it, and sometimes damage it."""
        return self.server._state

    def status(self) -> ServerStatus:
        """The status at the current time."""
        return self.server.status(self.now_us)

    def terms(self) -> list[int]:
        """The terms of the log."""
        return [entry.term for entry in self.state.log.between(1, self.state.log.last_index)]

    # ---- what happens

    def give(self, *inputs: Input) -> Outputs:
        """Run one step."""
        self.last = self.server.step(inputs, self.now_us)
        return self.last

    def receive(
        self,
        sender: str | ServerId,
        *messages: Message,
        receiver: ServerId | None = None,
        cluster: Cluster | None = CLUSTER,
    ) -> Outputs:
        """Run one step with these messages.

        By default they come from the first instance of a name.
        """
        origin = identity(sender) if isinstance(sender, str) else sender
        target = self.identity if receiver is None else receiver
        addressed_messages = [
            AddressedMessage(origin, target, cluster, message) for message in messages
        ]
        return self.give(*addressed_messages)

    def greet(
        self,
        who: ServerId,
        position: MembershipPosition | None = None,
        address: str = "",
        nonce: int = 0,
    ) -> Outputs:
        """A server sends a discovery message. Without a position, it belongs to no cluster."""
        message = DiscoveryMessage(address or f"{who.name}:6000", position or NO_POSITION, nonce)
        cluster = None if position is None else CLUSTER
        return self.receive(who, message, receiver=ANY_INSTANCE_OF_A, cluster=cluster)

    def wait(self, duration_ms: int) -> Outputs:
        """Let time pass, and call the server once at the end."""
        self.now_us += duration_ms * 1_000
        return self.give()

    def time_out(self) -> Outputs:
        """The next deadline passes."""
        self.now_us = max(self.now_us, self.server.next_deadline())
        return self.give()

    def persist(self) -> Outputs:
        """The storage has written everything that it got."""
        log = self.state.log
        return self.give(EntriesPersisted(log.last_index, log.last_term))

    # ---- roles

    def follow(self, leader: str = "b", term: int = 2, terms: Iterable[int] = ()) -> Outputs:
        """`leader` leads `term`, and replicates entries with these terms after the first
        membership.
        """
        entries = tuple(command(entry_term) for entry_term in terms)
        return self.receive(leader, AppendEntries(term, 1, 1, 1, 1, entries))

    def pre_campaign(self) -> Outputs:
        """The election timeout passes."""
        while self.state.role is not Role.PRE_CANDIDATE:
            self.time_out()
        return self.last

    def campaign(self) -> Outputs:
        """The server asks, a majority would vote for it, and so it requests votes."""
        self.pre_campaign()
        granted = RequestPreVoteResponse(self.state.current_term, self.state.election.ballot, True)
        for name in self._majority():
            self.receive(name, granted)
        assert self.state.role is Role.CANDIDATE
        return self.last

    def win(self) -> Outputs:
        """The server campaigns, and a majority votes for it.

        Nothing of its term is written or acknowledged yet.
        """
        self.campaign()
        granted = RequestVoteResponse(self.state.current_term, True)
        for name in self._majority():
            self.receive(name, granted)
        assert self.state.role is Role.LEADER
        return self.last

    def lead(self) -> None:
        """The server wins.

        All members commit the first entry of its term and the opening of the cluster.
        """
        self.win()
        self.replicate(self._others())
        self.give(OpenRequested("open"))
        self.replicate(self._others())
        assert self.state.is_open and self.state.commit_index == self.state.log.last_index

    def _others(self) -> list[str]:
        return [name for name in self.names if name != "a" and name.islower()]

    def _majority(self) -> list[str]:
        return self._others()[: len(self.names) // 2]

    # ---- answers and questions

    def answer(
        self,
        match_index: int | None = None,
        round_: int | None = None,
        level: int = 0,
        machine: int = 0,
    ) -> AppendEntriesResponse:
        """The success of a follower in the current term.

        By default up to the end of the log, and for the latest round.
        """
        state = self.state
        match = state.log.last_index if match_index is None else match_index
        answered = state.replication.round if round_ is None else round_
        return AppendEntriesResponse(
            state.current_term, answered, True, match, 0, 0, 0, level, machine
        )

    def rejection(self, previous: int, hint: int, hint_term: int = 2) -> AppendEntriesResponse:
        """In the latest round, a follower's log does not match at `previous`. It may at `hint`."""
        term = self.state.current_term
        round_ = self.state.replication.round
        return AppendEntriesResponse(term, round_, False, 0, previous, hint, hint_term)

    def acknowledge(self, name: str | ServerId, **fields: int) -> Outputs:
        """The success of a follower arrives. The fields are those of `answer`."""
        return self.receive(name, self.answer(**fields))

    def replicate(self, names: Iterable[str | ServerId], **fields: int) -> None:
        """The leader's own write is done, and these followers acknowledge."""
        self.persist()
        for name in names:
            self.acknowledge(name, **fields)

    def propose(self, *commands: bytes) -> Outputs:
        """Clients send commands. Each command is its own token."""
        return self.give(*(CommandsProposed(data, [data]) for data in commands))

    def read(self, *tokens: str) -> Outputs:
        """Linearizable reads."""
        return self.give(*(ReadRequested(token) for token in tokens))

    def sent[M](self, kind: type[M], to: str = "") -> list[M]:
        """The messages of this kind in the latest step, for all receivers or for one name."""
        return [
            addressed.message
            for addressed in self.last.messages
            if isinstance(addressed.message, kind) and to in ("", addressed.receiver.name)
        ]

    def receivers(self, kind: type = object) -> list[ServerId]:
        """The receivers of the messages of this kind in the latest step."""
        return [sent.receiver for sent in self.last.messages if isinstance(sent.message, kind)]


def follower_of(leader: str, term: int = 2, terms: Iterable[int] = ()) -> OneServer:
    """A member of a cluster of three, after `OneServer.follow`."""
    one = OneServer()
    one.follow(leader, term, terms)
    return one


def learner_with(*entries: Entry, commit_index: int = 0) -> OneServer:
    """An empty server that got these entries from b, the leader of term 2."""
    one = OneServer(has_cluster=False)
    one.receive("b", AppendEntries(2, 1, 0, 0, commit_index, entries))
    assert one.state.role is Role.LEARNER
    return one


def head_of(entries: Sequence[Entry]) -> SnapshotHead:
    """The head of a snapshot of these entries, which start at index 1."""
    head = NOTHING
    for index, entry in enumerate(entries, 1):
        head = head._replace(index=index, term=entry.term)
        if isinstance(entry.data, Membership):
            head = head._replace(
                membership=entry.data, membership_index=index, membership_term=entry.term
            )
        elif isinstance(entry.data, Cluster):
            head = head._replace(opened=entry.data)
    return head
