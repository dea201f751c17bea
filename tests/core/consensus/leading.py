"""Server "a" as a leader. The test plays its members and newcomers, heartbeat by heartbeat."""

from raftudp.core.consensus.inputs import Input
from raftudp.core.consensus.messages import Challenge, ChallengeResponse, MayStop, Stopping
from raftudp.core.consensus.outputs import Outputs, Refusal
from raftudp.core.consensus.trace import Action
from raftudp.core.consensus.vocabulary import Entry, EntryKind, Membership, ServerId
from raftudp.simulation.schedules.transcript import render_membership
from tests.core.consensus.one_server import NO_POSITION, OneServer, identity

ELECTION_TIMEOUT_MS = 600
HEARTBEAT_MS = 50
Answers = dict[object, Refusal | None]


class Leading(OneServer):
    """The leader of term 2. At each heartbeat the selected members answer, and have all entries."""

    def __init__(self, names: str = "abc", **settings: int) -> None:
        self.answering: set[ServerId] = set()
        """Who acknowledges each heartbeat."""
        self.proving: set[ServerId] = set()
        """Who answers challenges."""
        self.challenges: list[tuple[ServerId, Challenge]] = []
        self.appended: list[Entry] = []
        self.actions: list[Action] = []
        self.answers: Answers = {}
        super().__init__(names, **settings)
        self.lead()
        self.answering = {identity(name) for name in self._others()}
        self.actions.clear()
        self.appended.clear()
        self.answers.clear()

    def give(self, *inputs: Input) -> Outputs:
        """Run one step, and keep its outputs."""
        outputs = super().give(*inputs)
        self.appended += outputs.entries
        self.actions += [event.action for event in outputs.trace]
        self.answers |= {proposal.token: proposal.refusal for proposal in outputs.proposals}
        self.challenges += [
            (addressed.receiver, addressed.message)
            for addressed in outputs.messages
            if isinstance(addressed.message, Challenge)
        ]
        return outputs

    def changes(self) -> list[Membership]:
        """The memberships that it has appended since it leads."""
        entries = [entry for entry in self.appended if entry.kind is EntryKind.MEMBERSHIP]
        return [entry.data for entry in entries if isinstance(entry.data, Membership)]

    def prove(self, who: ServerId, challenge: Challenge, wants_to_join: bool = True) -> Outputs:
        """A server answers a challenge."""
        answer = ChallengeResponse(challenge.nonce, f"{who.name}:6000", NO_POSITION, wants_to_join)
        return self.receive(who, answer)

    def beat(self) -> None:
        """The next heartbeat, the leader's write, and the answers."""
        self.challenges.clear()
        self.time_out()
        self.answer_heartbeat()

    def answer_heartbeat(self) -> None:
        """The leader's write is done, members acknowledge, and challenges are answered."""
        self.replicate(sorted(self.answering))
        for receiver, challenge in list(self.challenges):
            if receiver in self.proving:
                self.prove(receiver, challenge)

    def beats(self, duration_ms: int) -> None:
        """Run heartbeats for this time."""
        end_us = self.now_us + duration_ms * 1_000
        while self.server.next_deadline() <= end_us:
            self.beat()
        self.now_us = end_us

    def until(self, action: Action, duration_ms: int = 5_000, is_answered: bool = True) -> None:
        """Run heartbeats until the condition is true.

        The last one is answered too, unless the test says otherwise.
        """
        end_us = self.now_us + duration_ms * 1_000
        before = self.actions.count(action)
        while self.actions.count(action) == before:
            assert self.now_us <= end_us, f"no {action}, but {self.actions}"
            self.challenges.clear()
            self.time_out()
            if is_answered or self.actions.count(action) == before:
                self.answer_heartbeat()

    def falls_silent(self, *names: str) -> None:
        """These members don't answer any more."""
        self.answering -= {identity(name) for name in names}

    def ends(self, who: ServerId) -> None:
        """This instance answers neither heartbeats nor challenges any more."""
        self.answering.discard(who)
        self.proving.discard(who)

    def returns(self, name: str, life: int = 2) -> ServerId:
        """The member lost its data.

        Another instance with its name has sent a discovery message, and answers.
        """
        self.falls_silent(name)
        return self.joins(identity(name, life))

    def joins(self, who: ServerId) -> ServerId:
        """A server that is no member sends a discovery message, and answers everything."""
        self.greet(who)
        self.answering.add(who)
        self.proving.add(who)
        return who


def vacating(names: str = "abc", is_answered: bool = True) -> Leading:
    """c has restarted empty, and the leader has appended the VACATE of its first instance."""
    one = Leading(names)
    one.returns("c")
    one.until(Action.VACATE, is_answered=is_answered)
    return one


def changes(one: Leading) -> list[str]:
    """The memberships that the leader has appended, as stories tell them."""
    return [render_membership(membership) for membership in one.changes()]


def asks(one: Leading, name: str) -> bool:
    """A member asks for permission. Returns whether it gets it."""
    one.receive(name, Stopping())
    answers = one.sent(MayStop, name)
    assert answers in ([], [MayStop(one.state.current_term)])
    return bool(answers)
