"""Turns a run of the model into a script, and runs that on real servers.

See tests/suites/model/README.md#the-tie-to-the-code.
"""

from collections.abc import Iterator, Sequence

from raftudp.core.consensus import discovery, replication
from raftudp.core.consensus.inputs import MemberRemovalRequested, ProcessPaused, ReadRequested
from raftudp.core.consensus.messages import (
    AddressedMessage,
    Challenge,
    Message,
    RequestPreVote,
    RequestPreVoteResponse,
    RequestVote,
    RequestVoteResponse,
)
from raftudp.core.consensus.replication_messages import AppendEntries, AppendEntriesResponse
from raftudp.core.consensus.state import State
from raftudp.core.consensus.vocabulary import ANY_INSTANCE, Index, Role, ServerId, Term
from raftudp.simulation.checks.violations import Violation
from raftudp.simulation.schedules.script import Script
from raftudp.simulation.schedules.scripted_cluster import MessageType
from raftudp.simulation.schedules.transcript import render_identity, render_membership
from tests.suites.model.spin import Bounds

BASE = 3
"""The model's index 0: the first membership, a NOOP and OPEN."""
FIRST_TERM = 2
LONG_PAUSE_US = 60_000_000
"""After this time, a leader has given up its newcomers and removals, and counts on nobody."""
HEARTBEATS_FOR_CHANGE = 6


class Difference(Exception):  # like the simulator's Violation
    """A real server is in another state than in the model."""


def script_of(run: str, bounds: Bounds) -> str:
    """One command for each step of the run. `state` has each server that the step has changed."""
    lines: list[str] = []
    known: dict[str, list[str]] = {}
    steps = [step.splitlines() for step in f"\n{run}".split("\nstep ")[1:]]
    if "violated" not in run:
        steps.pop()  # a random run ends in the middle of a step
    for step, *rest in steps:
        servers = [line.split()[1:] for line in rest if line.startswith("server ")]
        verb, *numbers = step.split()
        lines += _commands(bounds, verb, *map(int, numbers))
        for number, *values in servers:
            if known.get(number) != values:
                known[number] = values
                state = _describe_model(bounds, values[0], *map(int, values[1:]))
                lines.append(f"state {bounds.instances[int(number)]} {state}")
        if servers:
            lines.append("compare")
    return "\n".join(lines)


def _commands(bounds: Bounds, verb: str, *numbers: int) -> Iterator[str]:
    me, other, slot, member, index, commit = numbers
    name = bounds.instances[me]
    match verb:
        case "create":
            yield f"cluster {' '.join(bounds.names[: bounds.members])}"
            yield from (f"start {new}" for new in bounds.names[bounds.members :])
            yield from (f"start-second {spare}" for spare in bounds.spares)
        case "append":
            recoveries, later = divmod(slot, bounds.terms)
            term = FIRST_TERM + later + 2 * recoveries
            yield f"append {name} epoch={recoveries + 1} term={term} index={index} commit={commit}"
        case "commit":
            yield f"commit {name} {index}"
        case "request-vote" | "update-term" | "newcomer":
            yield f"{verb} {name} {bounds.instances[other]}"
        case "remove-member":
            yield f"{verb} {name} {bounds.names[member]}"
        case "command" if bounds.slow_disk:
            yield from (f"write-slowly {name}", f"command {name}")
        case _:
            yield f"{verb} {name}"


def _describe_model(bounds: Bounds, role: str, *numbers: int) -> str:
    recoveries, term, has_voted, commit, *entries = numbers
    log = []
    for entry in entries:  # see `entry_of` in vocabulary.pml
        filled = {one[0]: one for n, one in enumerate(bounds.instances) if entry >> n & 1}
        names = [name for n, name in enumerate(bounds.names) if entry >> 6 + n & 1]
        log.append((entry >> 11, [filled.get(name, f"-{name}") for name in names]))
    return _describe(role, (recoveries + 1, term, has_voted, commit), log)


def _describe_code(state: State) -> str:
    if state.cluster is None:
        return "EMPTY"
    log = [
        (state.log.term_at(n), render_membership(state.log.committed_membership(n)[2]).split())
        for n in range(BASE, state.log.last_index + 1)
    ]
    role = Role.FOLLOWER if state.role is Role.LEARNER else state.role
    has_voted = int(state.voted_for is not None)
    commit = max(state.commit_index - BASE, 0)
    return _describe(role.name, (state.cluster.epoch, state.current_term, has_voted, commit), log)


def _describe(role: str, numbers: Sequence[int], log: list[tuple[Term, list[str]]]) -> str:
    if role == "EMPTY":
        return role
    epoch, term, has_voted, commit = numbers
    entries = " ".join(f"{term}({','.join(sorted(members))})" for term, members in log)
    return f"{role} epoch={epoch} term={term} voted={has_voted} commit={commit} log {entries}"


class ModelScript(Script):
    """The language of scripts, with the steps of the model as further commands.

    Each step is an attempt, which the server may refuse. Messages stay in flight for ever.
    """

    def __init__(self, *, compares: bool = True, rules: bool = True) -> None:
        """`rules`: whether the simulator checks the rules for changes, or only their effects."""
        super().__init__(rules=rules)
        self._compares = compares
        self._expected: dict[str, str] = {}
        self._entries: dict[tuple[int, Term, Index], AddressedMessage] = {}
        self._commit_indexes: dict[tuple[int, Term], Index] = {}

    def command(self, verb: str, *words: str) -> list[str]:
        if verb in ("state", "compare"):
            return super().command(verb, *words)
        output = super().command(verb, *words)
        if verb == "recover" and not self._runs(words[0]):
            raise Violation("recovery", f"the surviving server {words[0]} discards its data")
        for name, machine in self.cluster.machines.items():
            if machine.state.role is Role.LEADER:
                self._hold_entries(machine.state)
            has_stepped_down = not self._leads(name) or (verb, *words) == ("recover", name)
            if has_stepped_down and not machine.persists_at_once:
                self._do_persist(name)
        return output

    def _do_state(self, name: str, *words: str) -> None:
        self._expected[name] = " ".join(words)

    def _do_compare(self) -> None:
        running = {render_identity(m.identity): m.state for m in self.cluster.machines.values()}
        for name, expected in self._expected.items():
            actual = _describe_code(running[name]) if name in running else "EMPTY"
            if self._compares and actual != expected:
                raise Difference(f"{name}\nmodel: {expected}\ncode:  {actual}")

    # ---- elections

    def _do_start_election(self, name: str) -> None:
        """The server times out. The model has no pre-votes, so all of them are granted."""
        state = self._state(name)
        machine = self.cluster.machines[name]
        if self._leads(name) or state.cluster is None:
            return
        machine.clock_ahead_us += state.election.deadline_us - self.cluster.clock_us(name)
        self.cluster.step(name)
        granted = RequestPreVoteResponse(state.current_term, state.election.ballot, True)
        for voter in state.others():
            self.cluster.step(name, AddressedMessage(voter, state.identity, state.cluster, granted))

    def _do_request_vote(self, name: str, candidate: str) -> None:
        for request in self._sent(RequestVote, sender=candidate):
            is_current = getattr(request.message, "term", 0) == self._state(candidate).current_term
            if is_current and request.receiver.name == self._state(name).identity.name:
                self._deliver(name, request)

    def _do_count_votes(self, name: str) -> None:
        """Each vote that the server was ever granted arrives twice."""
        for sent in 2 * self._sent(RequestVoteResponse, receiver=name):
            if isinstance(sent.message, RequestVoteResponse) and sent.message.vote_granted:
                self._deliver(name, sent)

    def _do_update_term(self, name: str, other: str) -> None:
        self._exchange(name, other, RequestPreVote(0, 0, 0, 0))

    # ---- replication

    def _do_command(self, name: str) -> None:
        if self._state(name).is_open:
            self.cluster.propose(name, f"x{len(self.cluster.history)}")
        elif self._leads(name):  # in the model this may also be OPEN, or another kind of entry
            replication.append_commands(self._state(name), [b"other"])
            self.cluster.step(name)

    def _do_persist(self, name: str) -> None:
        self.cluster.machines[name].persists_at_once = True
        self.cluster.persist(name)

    def _hold_entries(self, state: State) -> None:
        """Let the leader build one message for each entry, whatever its flow control would send."""
        assert state.cluster is not None
        leadership = (state.cluster.epoch, state.current_term)
        self._commit_indexes[leadership] = state.commit_index
        for last in range(BASE, state.log.last_index + 1):
            if (*leadership, last) not in self._entries:
                message = _append_entries(state, 0 if last == BASE else last - 1, last)
                addressed = AddressedMessage(state.identity, state.identity, state.cluster, message)
                self._entries[*leadership, last] = addressed

    def _do_append(self, name: str, *words: str) -> None:
        epoch, term, index, commit = (int(word.partition("=")[2]) for word in words)
        held = self._entries.get((epoch, term, BASE + index))
        state = self._state(name)
        if held is None:
            return
        assert isinstance(held.message, AppendEntries)
        commit = min(BASE + commit, self._commit_indexes[epoch, term])
        message = held.message._replace(leader_commit=commit)
        if index == 0 and state.cluster is not None:  # a heartbeat
            message = message._replace(
                previous_log_index=BASE, previous_log_term=FIRST_TERM, entries=()
            )
        self._deliver(name, held._replace(receiver=state.identity, message=message))
        # In the model, an entry that came too early is lost. It may be delivered again.
        state.replication.drop_buffered()

    def _do_commit(self, name: str, index: str) -> None:
        """All answers that name this index arrive, unless they are of a later term."""
        state = self._state(name)
        wanted = BASE + int(index)
        if not self._leads(name):
            return
        for sent in self._sent(AppendEntriesResponse, receiver=name):
            answer = sent.message
            assert isinstance(answer, AppendEntriesResponse)
            is_about_it = wanted in (answer.match_index, answer.hint_index)
            if is_about_it and answer.term <= state.current_term:
                self._deliver(name, sent._replace(message=answer._replace(round=0)))
        # If they were too few, they are still in flight for the model.
        progress = state.as_leader.progress
        for follower in progress:
            if progress[follower].match_index > state.commit_index:
                progress[follower] = state.new_progress(follower, state.log.last_index + 1)

    def _do_read_index(self, name: str) -> None:
        self.cluster.step(name, ReadRequested(len(self.cluster.history)))
        if self._leads(name):
            self._heartbeat(name)

    # ---- membership changes

    def _do_newcomer(self, name: str, newcomer: str) -> None:
        """The newcomer asks to join. The previous instance of its name is silent."""
        if not self._leads(name) or not self._runs(newcomer):
            return
        self._pause(name)
        state = self._state(newcomer)
        leader = ServerId(name[0], ANY_INSTANCE)
        message = discovery.message_of(state)
        self._deliver(name, AddressedMessage(state.identity, leader, state.cluster, message))
        self._await_change(name, newcomer)

    def _do_remove_member(self, name: str, member: str) -> None:
        if not self._leads(name):
            return
        self._pause(name)
        self.cluster.step(name, MemberRemovalRequested("remove", member))
        for removal in self._state(name).as_leader.removals.values():
            # The model's server leaves: a quorum is enough, and its name may join again.
            removal.is_leaving = True
            removal.is_dismissed = False
        self._await_change(name)

    def _await_change(self, name: str, newcomer: str = "") -> None:
        log = self._state(name).log
        before = log.last_index
        for _ in range(HEARTBEATS_FOR_CHANGE):
            self.cluster.take(kind=Challenge)
            self.cluster.tick(name)
            if log.last_index > before:
                break
            self._heartbeat(name, newcomer)
            for challenge in self.cluster.take(kind=Challenge):
                self._exchange(name, newcomer, challenge.message)
        self._pause(name)

    def _heartbeat(self, name: str, newcomer: str = "") -> None:
        """The followers of this term answer whether they have what is committed."""
        leader = self._state(name)
        index = max(leader.commit_index, BASE)
        message = _append_entries(leader, index, index)._replace(leader_commit=0)
        for other in filter(self._runs, self._expected):
            state = self._state(other)
            if (
                state.role in (Role.FOLLOWER, Role.LEARNER)
                and (state.cluster, state.current_term) == (leader.cluster, leader.current_term)
                and (other == newcomer or other[0] != newcomer[:1])
            ):
                self._exchange(name, other, message)

    def _pause(self, name: str) -> None:
        self.cluster.machines[name].clock_ahead_us += LONG_PAUSE_US
        self.cluster.step(name, ProcessPaused(2 * LONG_PAUSE_US))

    # ---- crashes

    def _do_restart(self, name: str) -> None:
        state = self._state(name)
        disk = self.cluster.disk(name)
        unwritten = sum(len(step.entries) for step, _ in self.cluster.machines[name].unwritten)
        durable = disk.entries[: len(disk.entries) - unwritten]
        self.cluster.restart(name, disk._replace(entries=durable, was_member=state.was_member))
        self._state(name).rollback.check = None  # the model has no old copies of disks

    def _do_lose_data(self, name: str) -> None:
        self.cluster.crash(name)

    # ---- helpers

    def _state(self, name: str) -> State:
        return self.cluster.machines[name].state

    def _runs(self, name: str) -> bool:
        return name in self.cluster.machines and render_identity(self._state(name).identity) == name

    def _leads(self, name: str) -> bool:
        return self._state(name).role is Role.LEADER

    def _sent(
        self, kind: MessageType, sender: str = "", receiver: str = ""
    ) -> list[AddressedMessage]:
        return [
            sent
            for sent in dict.fromkeys(
                s for s in self.cluster.in_flight if isinstance(s.message, kind)
            )
            if sender in ("", render_identity(sent.sender))
            and receiver in ("", render_identity(sent.receiver))
        ]

    def _deliver(self, name: str, addressed: AddressedMessage) -> list[AddressedMessage]:
        return self.cluster.step(name, addressed).messages

    def _exchange(self, name: str, other: str, message: Message) -> None:
        """The message reaches the other server, and its answer comes back."""
        state = self._state(name)
        receiver = self._state(other).identity
        addressed = AddressedMessage(state.identity, receiver, state.cluster, message)
        for answer in self._deliver(other, addressed):
            if answer.receiver == state.identity and answer.cluster == state.cluster:
                self._deliver(name, answer)


def _append_entries(leader: State, previous: Index, last: Index) -> AppendEntries:
    return replication._build(leader, previous, last)._replace(round=leader.replication.round)
