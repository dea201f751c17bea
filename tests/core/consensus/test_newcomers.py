"""Newcomers as a leader sees them: discovery messages, challenges and learners.

See raftudp/core/consensus/README.md#how-a-server-returns.
"""

import pytest

from raftudp.core.consensus.inputs import LeaveRequested, LogCompacted, StopRequested
from raftudp.core.consensus.messages import Challenge, ChallengeResponse, DiscoveryResponse
from raftudp.core.consensus.newcomers import SILENCE_ELECTION_TIMEOUTS
from raftudp.core.consensus.replication_messages import AppendEntries
from raftudp.core.consensus.trace import Action
from raftudp.core.consensus.vocabulary import MembershipPosition, Role, ServerId
from raftudp.limits import LEARNERS_MAXIMUM
from raftudp.simulation.schedules.scripted_cluster import CLUSTER
from tests.core.consensus.leading import ELECTION_TIMEOUT_MS, Leading, changes
from tests.core.consensus.one_server import (
    NO_POSITION,
    SECOND_C,
    OneServer,
    follower_of,
    identity,
    learner_with,
    membership_entry,
)

THIRD_C = identity("c", life=3)
STRANGER = identity("z")


def test_a_discovery_message_alone_changes_nothing() -> None:
    """It may be a replayed one. No member is vacated, and no newcomer gets data."""
    one = Leading()
    one.falls_silent("c")
    for _ in range(60):
        one.greet(SECOND_C)
        one.greet(STRANGER)
        one.beat()
    assert one.changes() == []
    assert set(one.state.as_leader.progress) == {identity("b"), identity("c")}
    assert one.actions == []


def test_a_challenge_is_repeated_until_it_is_answered() -> None:
    """In each discovery interval, with the same number: the answer may take longer than that."""
    one = Leading()
    one.greet(STRANGER)
    seen: list[Challenge] = []
    for _ in range(20):
        one.beat()
        seen += [challenge for _, challenge in one.challenges]
    assert 3 <= len(seen) <= 5
    assert len({challenge.nonce for challenge in seen}) == 1
    assert all(challenge.nonce for challenge in seen)


def test_a_newcomer_that_answers_becomes_a_learner() -> None:
    """Its name is new, so no member has to be vacated."""
    one = Leading()
    one.greet(STRANGER)
    one.beat()
    one.prove(*one.challenges[0])
    one.beat()
    assert STRANGER in one.state.as_leader.progress
    assert Action.NEWCOMER in one.actions
    assert one.state.membership.member("z") is None


@pytest.mark.parametrize(
    ("who", "step"), [(STRANGER, 1), (identity("z", life=2), 0), (identity("y"), 0)]
)
def test_a_wrong_answer_proves_nothing(who: ServerId, step: int) -> None:
    """With another number, another instance, or another name."""
    one = Leading()
    one.greet(STRANGER)
    one.beat()
    ((_, challenge),) = one.challenges
    one.receive(who, ChallengeResponse(challenge.nonce + step, "z:1", NO_POSITION, True))
    one.beat()
    assert STRANGER not in one.state.as_leader.progress


def test_a_replayed_answer_proves_nothing_new() -> None:
    """Each number counts once. The member c, which answers later, is not vacated because of it."""
    one = Leading()
    one.greet(SECOND_C)
    one.beat()
    one.prove(*one.challenges[0])
    first = one.challenges[0][1]
    one.beats(300)
    one.falls_silent("c")
    for _ in range(60):
        one.greet(SECOND_C)
        one.prove(SECOND_C, first)
        one.beat()
    assert one.changes() == []


def test_an_answer_counts_from_the_time_of_the_challenge() -> None:
    """However late it arrives."""
    one = Leading()
    one.greet(STRANGER)
    one.beat()
    asked_us = one.now_us
    _, challenge = one.challenges[0]
    one.beats(150)
    one.prove(STRANGER, challenge)
    assert one.state.as_leader.newcomers["z"].proved_us == asked_us


def test_two_newcomers_with_one_name_are_reported() -> None:
    """Only the first one is added."""
    one = Leading()
    one.joins(STRANGER)
    one.until(Action.NEWCOMER)
    one.greet(identity("z", life=2))
    one.greet(identity("z", life=2))
    assert one.actions.count(Action.DUPLICATE_IDENTITY) == 1
    assert one.state.as_leader.newcomers["z"].identity == STRANGER


def test_a_silent_newcomer_is_replaced_by_the_next_instance() -> None:
    """It has restarted empty again."""
    one = Leading()
    one.joins(STRANGER)
    one.until(Action.NEWCOMER)
    one.ends(STRANGER)
    one.falls_silent("b")  # nobody is added meanwhile
    one.answering.add(identity("c"))
    one.beats(ELECTION_TIMEOUT_MS + 100)
    one.greet(identity("z", life=2))
    assert one.state.as_leader.newcomers["z"].identity == identity("z", life=2)
    assert STRANGER not in one.state.as_leader.progress


def test_a_server_with_the_leaders_name_is_reported() -> None:
    """It gets no other answer and no challenge."""
    one = Leading()
    one.greet(identity("a", life=2))
    assert one.sent(DiscoveryResponse)
    one.beats(500)
    assert one.actions == [Action.DUPLICATE_IDENTITY]
    assert one.challenges == []


def test_silent_newcomers_are_dropped() -> None:
    """Learners, and those that never answered."""
    one = Leading("abcd")
    one.falls_silent("d")  # nobody is added meanwhile
    one.joins(STRANGER)
    one.greet(identity("y"))
    one.until(Action.NEWCOMER)
    one.ends(STRANGER)
    one.beats(SILENCE_ELECTION_TIMEOUTS * ELECTION_TIMEOUT_MS - 50)
    assert set(one.state.as_leader.newcomers) == {"z"}, "it was heard a little later"
    one.beats(200)
    assert one.state.as_leader.newcomers == {}
    assert STRANGER not in one.state.as_leader.progress


def test_the_number_of_newcomers_is_limited() -> None:
    """At the limit, and one past it."""
    one = Leading()
    for number in range(LEARNERS_MAXIMUM + 1):
        one.greet(identity(f"n{number}"))
    assert len(one.state.as_leader.newcomers) == LEARNERS_MAXIMUM
    assert f"n{LEARNERS_MAXIMUM}" not in one.state.as_leader.newcomers


def test_a_newcomer_that_stops_is_dropped() -> None:
    """Its answer says that it is about to end."""
    one = Leading()
    one.joins(STRANGER)
    one.proving.clear()
    one.beat()
    one.prove(*one.challenges[0], wants_to_join=False)
    assert one.state.as_leader.newcomers == {}


def filled_twice() -> Leading:
    """The second instance of c became a member, and then the third one."""
    one = Leading()
    for who in (SECOND_C, THIRD_C):
        one.ends(SECOND_C)
        one.returns("c", life=int(who.instance_id[1:2]))
        one.until(Action.FILL)
        one.beat()
    one.falls_silent("c")
    one.ends(THIRD_C)
    one.beats(ELECTION_TIMEOUT_MS)
    assert changes(one)[-1] == "a b c'3"
    return one


BEFORE_ITS_FILL = 4
"""The index of the first VACATE in `filled_twice`."""


@pytest.mark.parametrize(
    ("membership_position", "compacts", "may_come"),
    [
        (NO_POSITION, False, True),
        (MembershipPosition(True, 2, BEFORE_ITS_FILL), False, False),
        (MembershipPosition(False, 2, BEFORE_ITS_FILL), False, True),
        (MembershipPosition(False, 2, BEFORE_ITS_FILL), True, False),
        (NO_POSITION, True, True),
    ],
)
def test_an_instance_that_may_have_been_a_member_is_refused(
    membership_position: MembershipPosition, compacts: bool, may_come: bool
) -> None:
    """One says so itself.

    The log of another one ends before the leader's log begins, so neither can know. An empty one
    never was a member.
    """
    one = filled_twice()
    if compacts:
        one.give(LogCompacted(one.state.commit_index))
    one.greet(identity("c", life=4), membership_position)
    assert ("c" in one.state.as_leader.newcomers) == may_come


@pytest.mark.parametrize("who", [SECOND_C, THIRD_C])
def test_an_instance_that_the_log_names_is_refused(
    who: ServerId,
) -> None:
    """It became a member and was vacated without knowing it.

    After two more instances, the membership does not remember it.
    """
    one = filled_twice()
    one.joins(identity("c", life=4))
    one.until(Action.VACATE)
    one.answering.clear()
    one.answering.add(identity("b"))
    one.proving.clear()
    one.beats(ELECTION_TIMEOUT_MS + 100)
    one.joins(who)
    one.beats(2_000)
    assert changes(one)[-1] == "a b -c"
    assert who not in one.state.as_leader.progress


def test_a_newcomer_that_learns_that_it_was_a_member_is_dropped() -> None:
    """Its answer may be newer than its discovery message."""
    one = Leading()
    one.falls_silent("c")
    one.greet(SECOND_C)
    one.beat()
    ((_, challenge),) = one.challenges
    membership_position = MembershipPosition(True, 2, BEFORE_ITS_FILL)
    one.receive(
        SECOND_C,
        ChallengeResponse(challenge.nonce, "c:6000", membership_position, wants_to_join=True),
    )
    assert one.state.as_leader.newcomers == {}


@pytest.mark.parametrize("who", [identity("b"), identity("c")])
def test_a_member_is_no_newcomer(who: ServerId) -> None:
    """It only looks for the leader."""
    one = Leading()
    one.greet(who, MembershipPosition(True, 0, 0))
    assert one.state.as_leader.newcomers == {}
    assert one.sent(DiscoveryResponse)


def test_a_follower_keeps_no_newcomers() -> None:
    """Only leaders do. When a leader steps down, it drops them."""
    one = follower_of("b")
    assert one.state.leadership is None
    leading = Leading()
    leading.joins(STRANGER)
    leading.until(Action.NEWCOMER)
    leading.receive("b", AppendEntries(3, 1, 3, 2, 3, ()))
    assert leading.state.leadership is None


@pytest.mark.parametrize("told", [None, LeaveRequested(), StopRequested()])
@pytest.mark.parametrize("has_cluster", [True, False])
def test_an_answer_says_whether_the_server_wants_to_join(
    has_cluster: bool, told: LeaveRequested | StopRequested | None
) -> None:
    """A member does not, nor one that was told to stop.

    One that leaves needs a leader for that. An empty server answers with the name of the cluster
    that asked.
    """
    one = OneServer(has_cluster=has_cluster)
    if told is not None:
        one.give(told)
    one.receive("b", Challenge(77))
    (answer,) = one.sent(ChallengeResponse)
    wants_to_join = not has_cluster and not isinstance(told, StopRequested)
    assert answer == ChallengeResponse(77, "a:6000", one.state.membership_position, wants_to_join)
    clusters = [m.cluster for m in one.last.messages if isinstance(m.message, ChallengeResponse)]
    assert clusters == [CLUSTER]


def test_a_learner_without_data_becomes_empty_when_its_leader_is_silent() -> None:
    """Otherwise it would prevent a new cluster after a total loss. No other server needs it."""
    one = OneServer(has_cluster=False)
    one.receive("b", AppendEntries(2, 1, 7, 2, 7, ()))
    assert one.state.role is Role.LEARNER
    silence_us = SILENCE_ELECTION_TIMEOUTS * ELECTION_TIMEOUT_MS * 1_000
    while not one.state.instance_ended:
        assert one.now_us <= silence_us + ELECTION_TIMEOUT_MS * 1_000
        one.time_out()
    assert one.last.instance_ended
    assert one.now_us > silence_us, "another leader may be found yet"


def test_a_learner_with_data_stays_a_learner() -> None:
    """It may have the last copy."""
    one = learner_with(membership_entry(1, "bc"), commit_index=7)
    for _ in range(100):
        one.time_out()
    assert one.state.role is Role.LEARNER
