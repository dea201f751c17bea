"""A server that continues with the data on its disk.

First it asks what the others observed of it, because its directory may be an older copy.
"""

import pytest

from raftudp.core.consensus.inputs import LogCompacted
from raftudp.core.consensus.messages import (
    DiscoveryMessage,
    DiscoveryResponse,
    RequestPreVote,
    RequestPreVoteResponse,
    RequestVote,
    RequestVoteResponse,
    TimeoutNow,
)
from raftudp.core.consensus.recovered import RecoveredState
from raftudp.core.consensus.replication_messages import AppendEntries, AppendEntriesResponse
from raftudp.core.consensus.rollback_detection import WITHHOLD_ELECTION_TIMEOUTS, observed_state
from raftudp.core.consensus.vocabulary import (
    ANY_INSTANCE,
    NOTHING,
    NOTHING_SEEN,
    Entry,
    HardState,
    Member,
    Membership,
    MembershipPosition,
    ObservedState,
    Role,
    ServerId,
    SnapshotHead,
)
from raftudp.feature_level import LEVEL_SUPPORTED
from raftudp.limits import COMMITTED_PER_STEP_MAXIMUM, MEMBERS_MAXIMUM
from raftudp.simulation.schedules.scripted_cluster import CLUSTER
from tests.core.consensus.leading import Leading
from tests.core.consensus.one_server import (
    OneServer,
    command,
    identity,
    membership_entry,
    membership_of,
)

A, B, C, D = (identity(name) for name in "abcd")
NAMES = "abc"
TERM = 4
TIMEOUT_MS = 600


def entries_of(names: str = NAMES) -> list[Entry]:
    """The log of a cluster, with two entries of term 3."""
    creation = membership_entry(1, names)
    return [creation, command(3), command(3)]


class ResumedServer(OneServer):
    """Server "a" after a restart, with three entries, and its vote for b in term 4."""

    def __init__(self, names: str = NAMES, state: RecoveredState | None = None) -> None:
        if state is None:
            state = RecoveredState(CLUSTER, HardState(TERM, B), NOTHING, entries_of(names), True)
        super().__init__(names, disk=state, level=LEVEL_SUPPORTED)

    def ask(self) -> int:
        """The server sends its first discovery message. Returns its number."""
        discovery_messages = {addressed.message for addressed in self.give().messages}
        (discovery_message,) = [
            each for each in discovery_messages if isinstance(each, DiscoveryMessage)
        ]
        return discovery_message.nonce

    def hear(self, name: str, nonce: int, seen: ObservedState = NOTHING_SEEN) -> None:
        self.receive(name, DiscoveryResponse(None, "", False, False, nonce, seen))

    def may_vote(self, term: int = TERM + 1) -> bool:
        """Whether it answers a request for its vote in a new term."""
        self.receive("c", RequestVote(term, 9, 9))
        return RequestVoteResponse(term, True) in [m.message for m in self.last.messages]


def test_the_data_of_the_disk_is_used_and_not_written_again() -> None:
    """Term, vote, log and membership. The commit index is that of the snapshot."""
    one = ResumedServer()
    outputs = one.give()
    state = one.state
    assert (state.role, state.current_term, state.voted_for) == (Role.FOLLOWER, TERM, B)
    assert (state.log.last_index, state.log.last_term, state.commit_index) == (3, 3, 0)
    assert (outputs.hard_state, outputs.joined_cluster, outputs.entries) == (None, None, [])
    assert state.membership == membership_of(NAMES) and not state.is_open


def test_the_log_continues_after_the_snapshot() -> None:
    """The snapshot's membership and opening are in force. Its index is committed and applied."""
    head = SnapshotHead(40, 3, membership_of(NAMES), 7, 2, CLUSTER)
    one = ResumedServer(
        state=RecoveredState(CLUSTER, HardState(TERM, None), head, [command(4)], True)
    )
    outputs = one.give()
    state = one.state
    assert (state.log.base, state.log.last_index) == (head, 41)
    assert (state.commit_index, state.delivered_index, list(outputs.committed)) == (40, 40, [])
    assert state.is_open and state.membership == membership_of(NAMES)
    one.receive("b", AppendEntries(TERM, 1, 41, 4, 41, ()))
    assert [entry.term for entry in one.last.committed] == [4]


def test_a_server_that_is_no_member_is_a_learner() -> None:
    """It has not become a member yet, or is not one any more."""
    state = RecoveredState(CLUSTER, HardState(1, None), NOTHING, entries_of("bcd"), False)
    assert ResumedServer("bcd", state).state.role is Role.LEARNER


def test_a_restarted_server_asks_all_servers_at_once() -> None:
    """By name, because it can't know the current instances."""
    one = ResumedServer()
    one.give()
    assert set(one.receivers()) == {ServerId(name, ANY_INSTANCE) for name in "bc"}


def test_a_restarted_server_without_answers_neither_votes_nor_campaigns() -> None:
    """Neither for others, nor after its timeout, nor when a leader asks for it."""
    one = ResumedServer()
    one.ask()
    assert not one.may_vote()
    one.receive("c", RequestPreVote(TERM + 2, 1, 9, 9))
    assert not one.sent(RequestPreVoteResponse)
    one.receive("b", TimeoutNow(one.state.current_term))
    assert one.state.role is Role.FOLLOWER
    for _ in range(30):
        one.time_out()
        assert one.state.role is Role.FOLLOWER


def test_a_restarted_server_follows_a_leader_and_still_asks_the_others() -> None:
    """It may acknowledge new entries. The leader can't answer for the others."""
    one = ResumedServer()
    nonce = one.ask()
    one.receive("b", AppendEntries(TERM, 1, 3, 3, 3, (command(TERM),)))
    assert one.sent(AppendEntriesResponse)[0].success
    asked = 0
    for _ in range(8):
        one.receive("b", AppendEntries(TERM, 2, 4, TERM, 4, ()))
        one.wait(50)
        asked += len(one.sent(DiscoveryMessage))
    assert asked >= 2
    one.hear("b", nonce)
    one.hear("c", nonce)
    for _ in range(8):
        one.receive("b", AppendEntries(TERM, 2, 4, TERM, 4, ()))
        one.wait(50)
        assert not one.sent(DiscoveryMessage)


def test_a_restarted_server_votes_when_all_have_answered() -> None:
    """At once: if the whole cluster was restarted, the members answer one another."""
    one = ResumedServer()
    nonce = one.ask()
    one.hear("b", nonce)
    assert not one.may_vote()
    one.hear("c", nonce)
    assert one.may_vote(TERM + 2)


def test_a_restarted_server_with_a_quorum_votes_after_an_election_timeout() -> None:
    """The others may be stopped for a long time."""
    one = ResumedServer("abcde")
    nonce = one.ask()
    one.hear("b", nonce)
    one.now_us = TIMEOUT_MS * 1_000
    assert not one.may_vote()
    one.hear("c", nonce)
    assert one.may_vote(TERM + 2)


def test_an_answer_to_an_earlier_process_does_not_count() -> None:
    """It may be outdated."""
    one = ResumedServer()
    nonce = one.ask()
    for other in ("b", "c"):
        one.hear(other, nonce + 1)
        one.hear(other, 0)
    assert not one.may_vote()


def test_a_restarted_server_votes_in_the_end() -> None:
    """Its membership may be outdated, with no member left.

    So it also asks every server that contacts it.
    """
    one = ResumedServer()
    one.ask()
    asked_us = one.now_us = 90_000_000
    one.receive(D, RequestVote(TERM + 1, 9, 9))
    assert set(one.receivers(DiscoveryMessage)) >= {ServerId("d", ANY_INSTANCE)}
    timeout_us = WITHHOLD_ELECTION_TIMEOUTS * TIMEOUT_MS * 1_000
    one.now_us = asked_us + timeout_us - 1
    one.receive(D, RequestVote(TERM + 1, 9, 9))
    assert not one.sent(RequestVoteResponse)
    one.now_us = asked_us + timeout_us
    one.receive(D, RequestVote(TERM + 1, 9, 9))
    assert one.sent(RequestVoteResponse) == [RequestVoteResponse(TERM + 1, True)]


def test_a_single_member_campaigns_by_itself() -> None:
    """It has no other server to ask."""
    one = ResumedServer("a")
    one.time_out()
    while one.state.role is not Role.LEADER:
        one.time_out()
    assert one.state.current_term == TERM + 1


@pytest.mark.parametrize(
    "seen",
    [
        ObservedState(TERM + 1, None, 0),
        ObservedState(TERM, C, 0),
        ObservedState(TERM, A, 0),
        ObservedState(TERM, B, 4),
    ],
    ids=["a higher term", "another vote", "its own candidacy", "more of the log"],
)
def test_an_older_copy_restarts_empty(seen: ObservedState) -> None:
    """Others observed later data of this server. Their answer may also come late."""
    for wait in (False, True):
        one = ResumedServer()
        nonce = one.ask()
        if wait:
            one.hear("b", nonce)
            one.hear("c", nonce)
            one.receive("c", RequestVote(TERM, 9, 9))
            assert one.sent(RequestVoteResponse) == [RequestVoteResponse(TERM, False)]
        one.hear("c", nonce, seen)
        assert one.last.instance_ended


@pytest.mark.parametrize(
    "seen",
    [ObservedState(TERM, B, 3), ObservedState(TERM, None, 0), ObservedState(TERM - 1, C, 9)],
    ids=["just that", "less", "more of the log, in an older term"],
)
def test_an_undamaged_directory_is_used(seen: ObservedState) -> None:
    """Entries that were acknowledged in an older term may have been truncated since."""
    one = ResumedServer()
    one.hear("b", one.ask(), seen)
    assert not one.last.instance_ended


def test_a_server_that_was_not_restarted_ignores_the_answers() -> None:
    """It has its data."""
    one = OneServer()
    one.receive("b", DiscoveryResponse(None, "", False, False, 0, ObservedState(99, B, 99)))
    assert not one.last.instance_ended


# ---- the side that remembers


def seen_of(one: OneServer, name: str) -> ObservedState:
    """The server's answer to this discovery message."""
    one.greet(identity(name), one.state.membership_position._replace(membership_term=9), "h:1", 7)
    (answer,) = one.sent(DiscoveryResponse)
    assert answer.nonce == 7
    return answer.seen


def test_votes_and_candidacies_are_remembered() -> None:
    """The highest term, and the vote in it."""
    one = OneServer()
    assert seen_of(one, "b") == NOTHING_SEEN
    one.campaign()
    term = one.state.current_term
    one.receive("b", RequestVoteResponse(term, False))
    assert seen_of(one, "b") == ObservedState(term, None, 0)
    one.receive("c", RequestVoteResponse(term, True))
    assert seen_of(one, "c") == ObservedState(term, A, 0)
    one.receive("b", RequestVote(term + 3, 9, 9))
    assert seen_of(one, "b") == ObservedState(term + 3, B, 0)
    one.receive("b", RequestVoteResponse(term, True))
    assert seen_of(one, "b") == ObservedState(term + 3, B, 0)


def test_a_leader_has_voted_for_itself() -> None:
    """Also if its requests for votes never arrived."""
    one = OneServer()
    one.receive("c", AppendEntries(6, 1, 1, 1, 0, ()))
    assert seen_of(one, "c") == ObservedState(6, C, 0)


def test_acknowledgements_are_remembered_after_the_leadership() -> None:
    """By the leader that received them."""
    one = Leading()
    term = one.state.current_term
    last = one.state.log.last_index
    one.acknowledge("b")
    assert seen_of(one, "b")[::2] == (term, last)
    one.receive("c", AppendEntries(term + 1, 1, 1, 1, 0, ()))
    assert one.state.role is Role.FOLLOWER
    assert seen_of(one, "b")[::2] == (term, last)


# ---- much is committed at once


def test_committed_entries_are_returned_in_limited_steps() -> None:
    """After a restart this can be the whole log.

    The server is called again at once, until nothing is left.
    """
    behind = [command(3)] * (2 * COMMITTED_PER_STEP_MAXIMUM)
    one = ResumedServer(
        state=RecoveredState(CLUSTER, HardState(TERM, B), NOTHING, [*entries_of(), *behind], True)
    )
    last = one.state.log.last_index
    one.receive("b", AppendEntries(TERM, 1, last, 3, last, ()))
    delivered = [len(one.last.committed)]
    while one.server.next_deadline() <= one.now_us:
        assert one.last.first_committed == sum(delivered[:-1]) + 1
        one.give(LogCompacted(last))
        assert one.state.log.base.index <= sum(delivered) + COMMITTED_PER_STEP_MAXIMUM
        delivered.append(len(one.last.committed))
        if sum(delivered) == last:
            break
    assert delivered == [COMMITTED_PER_STEP_MAXIMUM] * 2 + [3]
    assert one.server.next_deadline() > one.now_us


def test_observations_are_kept_only_of_members() -> None:
    """c is replaced again and again. What was observed of b must outlast that."""
    one = OneServer()
    one.receive("b", RequestVote(3, 9, 9))
    for life in range(2, 2 * MEMBERS_MAXIMUM + 3):
        new = identity("c", life)
        members = (*membership_of("ab").members, Member("c", "c:6000", new.instance_id))
        entry = membership_entry(3, Membership(members))
        log = one.state.log
        one.receive("b", AppendEntries(3, life, log.last_index, log.last_term, 1, (entry,)))
        one.receive(new, RequestVoteResponse(3, False))
        assert new in one.state.rollback.observed_states
    assert len(one.state.rollback.observed_states) < MEMBERS_MAXIMUM
    one.greet(B, MembershipPosition(True, 1, 1), nonce=5)
    (answer,) = one.sent(DiscoveryResponse)
    assert answer.seen == ObservedState(3, B, 0)


def test_the_term_of_a_pre_vote_is_observed() -> None:
    one = OneServer()
    one.pre_campaign()
    one.receive("b", RequestPreVoteResponse(TERM, one.state.election.ballot, False))
    assert observed_state(one.state, B) == ObservedState(TERM, None, 0)
