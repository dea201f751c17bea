"""Well-formed messages that no correct server would send.

Their numbers are close to the server's own.
"""

from random import Random
from typing import Final

from raftudp.core.consensus import messages as m
from raftudp.core.consensus.replication_messages import (
    AppendEntries,
    AppendEntriesResponse,
    EntryPiece,
    EntryPiecesReceived,
    InstallSnapshot,
    PiecesReceived,
)
from raftudp.core.consensus.state import State
from raftudp.core.consensus.vocabulary import (
    Cluster,
    Entry,
    EntryKind,
    Membership,
    MembershipPosition,
    ObservedState,
    ServerId,
)
from raftudp.limits import INTEGER_MAXIMUM
from raftudp.simulation.schedules.scripted_cluster import CLUSTER
from tests.core.consensus.one_server import identity, membership_of

OTHER_CLUSTER: Final = Cluster(b"another-cluster!", 1, b"another-epoch-id")
LATER_EPOCH: Final = CLUSTER._replace(epoch=2, epoch_id=b"a-later-epoch-id")
ME: Final = identity("a")
MEMBERS: Final = [identity("b"), identity("c")]
NON_MEMBERS: Final = [
    identity("z"),
    identity("b", 2),
    identity("a", 2),
    ServerId("b", ME.instance_id),
]
"""An unknown server, other instances of known servers, and a server that uses this one's instance
ID.
"""
EVERYBODY: Final = [*MEMBERS, *NON_MEMBERS, ME]


class FalseMessages:
    """Creates random messages for a server in a given state."""

    def __init__(self, random: Random, greatest: int = INTEGER_MAXIMUM) -> None:
        """No number is greater than `greatest`."""
        self._random = random
        self._greatest = greatest

    def anything(self, state: State) -> m.Message:
        """A message of any kind."""
        if self._random.random() < 0.4:
            return self.append_entries(state)
        if self._random.random() < 0.2:
            return self.entry_piece(state)
        return self.anything_but_append_entries(state)

    def append_entries(self, state: State) -> AppendEntries:
        """A message that the codec accepts: the terms of its entries do not decrease, and are at
        most its own.
        """
        random = self._random
        term = state.current_term
        terms = sorted(self._near(term) for _ in range(random.randint(2, 6)))
        entries = tuple(self._entry(entry_term) for entry_term in terms[1:-1])
        return AppendEntries(
            terms[-1],
            self._near(state.replication.round),
            min(self._near(state.log.last_index), INTEGER_MAXIMUM - len(entries)),
            terms[0],
            self._near(state.commit_index),
            entries,
        )

    def entry_piece(self, state: State) -> EntryPiece:
        """One of the two pieces of an AppendEntries, in one of two sizes."""
        random = self._random
        previous_term, entry_term, term = sorted(self._near(state.current_term) for _ in range(3))
        previous = min(self._near(state.log.last_index), INTEGER_MAXIMUM - 1)
        head = (
            term,
            self._near(state.replication.round),
            previous,
            previous_term,
            self._near(state.commit_index),
        )
        size = random.randint(2, 3)
        number = random.randint(0, 1)
        data = bytes(4 - size if number else size)
        return EntryPiece(*head, entry_term, 4, size, number, data)

    def anything_but_append_entries(self, state: State) -> m.Message:
        """A message of any other kind, with numbers close to those of this state."""
        random = self._random
        near = self._near
        term = state.current_term
        last = state.log.last_index
        round_ = state.replication.round
        yes = random.random() < 0.6
        response = AppendEntriesResponse(
            near(term),
            near(round_),
            yes,
            near(last),
            near(last),
            near(last),
            near(term),
            near(state.log.level),
        )
        return random.choice(
            [
                response,
                response,
                EntryPiecesReceived(near(term), near(round_), near(last), 2, (0, 1)),
                m.RequestVote(near(term), near(last), near(term)),
                m.RequestVoteResponse(near(term), yes),
                m.RequestPreVote(near(term), near(state.election.ballot), near(last), near(term)),
                m.RequestPreVoteResponse(near(term), near(state.election.ballot), yes),
                m.TimeoutNow(near(term)),
                m.FirstMembership(self._membership()),
                self._about_membership(state, yes),
                self._about_membership(state, yes),
                self._about_snapshots(state, yes),
            ]
        )

    def _about_membership(self, state: State, yes: bool) -> m.Message:
        random = self._random
        near = self._near
        position = (near(state.log.membership_term), near(state.log.membership_index))
        newcomers = {} if state.leadership is None else state.leadership.newcomers
        nonces = [newcomer.nonce for newcomer in newcomers.values()]
        nonce = random.choice([near(1), *nonces])
        return random.choice(
            [
                m.DiscoveryMessage("h:1", MembershipPosition(yes, *position)),
                m.DiscoveryResponse(
                    random.choice([None, *MEMBERS]),
                    "h:1",
                    yes,
                    not yes,
                    random.getrandbits(3),
                    ObservedState(position[0], random.choice([None, *MEMBERS]), position[1]),
                ),
                m.Challenge(nonce),
                m.ChallengeResponse(nonce, "h:1", MembershipPosition(yes, *position), yes),
                m.Leave(*position),
                m.Stopping(),
                m.MayStop(near(state.current_term)),
                m.LeftBehind(
                    near(state.current_term), near(state.replication.round), near(state.log.level)
                ),
            ]
        )

    def _about_snapshots(self, state: State, yes: bool) -> m.Message:
        random = self._random
        near = self._near
        missing = tuple(sorted(random.randint(0, 9) for _ in range(random.randint(0, 3))))
        term = near(state.current_term)
        round_ = near(state.replication.round)
        if yes:
            return PiecesReceived(term, round_, near(1), near(1), missing)
        return InstallSnapshot(
            term, round_, near(state.commit_index), near(1), random.randint(0, 9), 0, b"x"
        )

    def _entry(self, term: int) -> Entry:
        data: bytes | Membership | Cluster = self._random.randbytes(3)
        kind = self._random.choice(list(EntryKind))
        if kind is EntryKind.NOOP:
            data = b""
        elif kind is EntryKind.MEMBERSHIP:
            data = self._membership()
        elif kind is EntryKind.OPEN:
            data = self._random.choice([CLUSTER, OTHER_CLUSTER])
        return Entry(term, kind, data)

    def _membership(self) -> Membership:
        return membership_of(self._random.choice(["abc", "ab", "bc", "a", "aBC", "abcde", "Abc"]))

    def _near(self, number: int) -> int:
        """A number close to this one, or a small one, or one at the limits."""
        chance = self._random.random()
        if chance < 0.75:
            return max(0, min(number + self._random.randint(-2, 3), self._greatest))
        if chance < 0.95:
            return self._random.randint(0, 6)
        return self._random.choice([1_000, self._greatest - 1, self._greatest])
