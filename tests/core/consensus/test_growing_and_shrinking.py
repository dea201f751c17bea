"""How a leader adds and removes members.

See raftudp/core/consensus/MEMBERS.md#adding-and-removing-servers.
"""

import pytest

from raftudp.core.consensus.inputs import (
    LeaveRequested,
    MemberAdditionRequested,
    MemberRemovalRequested,
)
from raftudp.core.consensus.membership_change import (
    LEAVE_ELECTION_TIMEOUTS,
    REQUEST_ELECTION_TIMEOUTS,
)
from raftudp.core.consensus.messages import Leave, Removed, TimeoutNow
from raftudp.core.consensus.outputs import Refusal
from raftudp.core.consensus.replication_messages import AppendEntries
from raftudp.core.consensus.trace import Action
from raftudp.core.consensus.vocabulary import MembershipPosition, ServerId
from raftudp.limits import VOTERS_MAXIMUM
from tests.core.consensus.leading import (
    ELECTION_TIMEOUT_MS,
    HEARTBEAT_MS,
    Leading,
    asks,
    changes,
    vacating,
)
from tests.core.consensus.one_server import SECOND_C, OneServer, follower_of, identity

NEW = identity("z")


def with_trouble(trouble: str) -> tuple[Leading, int]:
    """A leader of four with a new entry that c does not acknowledge, and the index before it."""
    one = vacating("abcd") if trouble == "vacant" else Leading("abcd")
    one.answering -= {identity("c"), SECOND_C}
    return one, one.propose(b"x").first_index - 1


def removing(is_answered: bool = True) -> Leading:
    """A leader that has appended the removal of c."""
    one = Leading()
    one.give(MemberRemovalRequested("out", "c"))
    one.until(Action.REMOVE, is_answered=is_answered)
    return one


# ---- growing


def test_a_new_name_is_added_together_with_its_instance() -> None:
    """After it has caught up and answered another challenge."""
    one = Leading()
    one.joins(NEW)
    one.until(Action.ADD)
    assert changes(one) == ["a b c z"]
    wanted = [Action.NEWCOMER, Action.CAUGHT_UP, Action.ADD]
    assert [action for action in one.actions if action in wanted] == wanted


@pytest.mark.parametrize("trouble", ["silent", "behind", "vacant"])
def test_an_addition_needs_every_other_member(trouble: str) -> None:
    """Each must have an instance, be caught up, and have answered a round that began after the
    newcomer's answer.
    """
    one, behind = with_trouble(trouble)
    one.proving.discard(SECOND_C)
    one.joins(NEW)
    for _ in range(30):
        one.beat()
        if trouble == "behind":
            one.acknowledge("c", match_index=behind)
    assert Action.ADD not in one.actions
    assert Action.CAUGHT_UP in one.actions
    one.answering.add(SECOND_C if trouble == "vacant" else identity("c"))
    one.proving.add(SECOND_C)
    one.until(Action.ADD)


@pytest.mark.parametrize("voters", [VOTERS_MAXIMUM - 1, VOTERS_MAXIMUM])
def test_beyond_the_voter_limit_servers_stay_learners(voters: int) -> None:
    """At the limit, and one below it. They still get all entries."""
    one = Leading("abcdefghij"[:voters])
    one.joins(NEW)
    one.until(Action.CAUGHT_UP)
    one.beats(2_000)
    assert len(one.state.membership.members) == VOTERS_MAXIMUM
    assert (Action.ADD in one.actions) == (voters < VOTERS_MAXIMUM)
    one.propose(b"x")
    one.beat()
    assert one.state.as_leader.progress[NEW].match_index == one.state.log.last_index


def test_a_membership_must_fit_into_a_datagram() -> None:
    """It is a single entry, and must fit on every path."""
    one = Leading(body_bytes=330)
    one.joins(identity("z" * 63))
    one.until(Action.CAUGHT_UP)
    one.beats(2_000)
    assert one.changes() == []
    wide = Leading(body_bytes=430)
    wide.joins(identity("z" * 63))
    wide.until(Action.ADD)


# ---- removing


def test_a_removal_is_answered_when_it_is_committed() -> None:
    """All administrators get the answer, also those who ask again later."""
    one = Leading()
    one.give(MemberRemovalRequested("one", "c"), MemberRemovalRequested("two", "c"))
    one.until(Action.REMOVE, is_answered=False)
    assert changes(one) == ["a b !c"]
    assert one.answers == {}, "not committed yet"
    one.answer_heartbeat()
    assert one.answers == {"one": None, "two": None}
    one.give(MemberRemovalRequested("later", "c"))
    one.answer_heartbeat()
    assert one.answers["later"] is None


@pytest.mark.parametrize("trouble", ["silent", "behind", "vacant"])
def test_the_removal_of_a_working_member_needs_every_other_member(trouble: str) -> None:
    """It is refused after its time limit.

    Otherwise it could stop the cluster although only one replica lost its data.
    """
    one, behind = with_trouble(trouble)
    one.beats(HEARTBEAT_MS)
    one.give(MemberRemovalRequested("out", "d"))
    asked_us = one.now_us
    while "out" not in one.answers:
        one.beat()
        if trouble == "behind":
            one.acknowledge("c", match_index=behind)
    assert one.answers["out"] is Refusal.UNSAFE
    assert Action.REMOVE not in one.actions
    waited_ms = (one.now_us - asked_us) // 1_000
    time_ms = REQUEST_ELECTION_TIMEOUTS * ELECTION_TIMEOUT_MS
    assert time_ms <= waited_ms <= time_ms + HEARTBEAT_MS
    one.answering |= {identity("c"), SECOND_C}
    one.beats(3_000)
    assert Action.REMOVE not in one.actions, "it was refused"


@pytest.mark.parametrize("delay_ms", [400, 700])
def test_a_member_behind_a_slow_link_does_not_count_as_down(delay_ms: int) -> None:
    """The slow member works, so it is not removed while another member is down."""
    one = Leading("abcde")
    one.falls_silent("c", "d")
    rounds: list[int] = []

    def beat_with_late_answers(duration_ms: int) -> None:
        for _ in range(duration_ms // HEARTBEAT_MS):
            one.beat()
            rounds.append(one.state.replication.round)
            if len(rounds) > delay_ms // HEARTBEAT_MS:
                one.acknowledge("c", round_=rounds.pop(0))

    beat_with_late_answers(2_000)
    one.give(MemberRemovalRequested("out", "c"))
    beat_with_late_answers(2_000)
    assert changes(one) == []

    one.until(Action.REMOVE)
    assert changes(one) == ["a b d e !c"], "without its answers, c is down"


def test_a_silent_member_can_be_removed() -> None:
    """Only the *other* members must be running."""
    one = Leading()
    one.falls_silent("c")
    one.beats(2_000)
    one.give(MemberRemovalRequested("out", "c"))
    one.beats(2 * HEARTBEAT_MS)
    one.beat()
    assert changes(one) == ["a b !c"]
    assert one.answers["out"] is None


def test_two_lost_members_of_five_can_be_removed() -> None:
    one = Leading("abcde")
    one.falls_silent("d")
    one.falls_silent("e")

    one.give(MemberRemovalRequested("first", "d"), MemberRemovalRequested("second", "e"))
    one.beats(2 * ELECTION_TIMEOUT_MS)

    assert changes(one) == ["a b c e !d", "a b c !d !e"]
    assert one.answers == {"first": None, "second": None}


def test_a_vacant_member_is_removed_while_another_is_down() -> None:
    one = vacating("abcde")
    one.answering -= {identity("c"), SECOND_C, identity("e")}

    one.give(MemberRemovalRequested("out", "c"))
    one.until(Action.REMOVE)

    assert changes(one)[-1] == "a b d e !c"


def test_a_new_leader_does_not_take_an_unheard_member_for_down() -> None:
    """The first answer of d may be on its way."""
    one = OneServer("abcde")
    one.win()
    one.replicate(["b", "c"])

    one.give(MemberRemovalRequested("out", "d"))
    for _ in range(3):
        one.time_out()
        one.replicate(["b", "c"])

    assert one.state.membership.member("d") is not None


def test_a_member_that_never_answered_this_leader_can_be_removed() -> None:
    """Such is a former leader that has crashed. It has acknowledged no membership."""
    one = OneServer("abc")
    one.win()
    one.replicate(["b"])
    one.give(MemberRemovalRequested("out", "c"))
    for _ in range(3):
        one.time_out()
        one.replicate(["b"])
    assert one.state.membership.dismissed == ("c",)


def test_a_removal_needs_answers_to_a_later_round() -> None:
    """b answered in the same microsecond, and may have failed since.

    See raftudp/core/consensus/SCHEDULES.md#vacate-on-a-graceful-departure.
    """
    one = Leading()
    one.beat()
    one.falls_silent("b")
    one.give(MemberRemovalRequested("out", "c"))
    one.beats(1_000)
    assert one.changes() == []


def test_a_removal_does_not_count_members_that_became_silent() -> None:
    """b answered once after the request and failed, and then d came back.

    Of a, b, c and d, only two would be left.
    """
    one = Leading("abcde")
    one.falls_silent("d")
    one.beats(400)
    one.give(MemberRemovalRequested("out", "e"))
    one.beats(2 * HEARTBEAT_MS)
    one.falls_silent("b")
    one.beats(ELECTION_TIMEOUT_MS)
    one.answering.add(identity("d"))
    one.beats(ELECTION_TIMEOUT_MS)
    assert one.changes() == []
    one.answering.add(identity("b"))
    one.until(Action.REMOVE)


def test_removed_names_can_not_join_until_they_are_allowed() -> None:
    """With any instance."""
    one = removing()
    one.beat()
    one.answering.discard(identity("c"))
    one.joins(SECOND_C)
    one.beats(1_000)
    assert one.state.as_leader.newcomers == {}
    one.greet(SECOND_C)
    one.give(MemberAdditionRequested("in", "c"))
    assert changes(one) == ["a b !c", "a b"]
    assert "in" not in one.answers, "not committed yet"
    one.beat()
    assert one.answers["in"] is None
    one.joins(SECOND_C)
    one.until(Action.ADD)
    assert changes(one)[-1] == "a b c'2"


def test_a_newcomer_whose_name_was_removed_is_not_added() -> None:
    """It had answered the challenge while the name was still a member."""
    one = Leading()
    one.joins(SECOND_C)
    one.until(Action.DUPLICATE_IDENTITY)
    one.give(MemberRemovalRequested("out", "c"))
    one.until(Action.REMOVE)
    one.beats(3_000)
    assert changes(one) == ["a b !c"]


def test_a_leader_never_removes_itself() -> None:
    """It transfers leadership, and the administrator asks the next leader."""
    one = Leading()
    one.give(MemberRemovalRequested("out", "a"))
    one.beat()
    assert one.answers["out"] is Refusal.TRANSFERRING
    assert Action.TRANSFER in one.actions
    one.beat()
    assert one.sent(TimeoutNow)
    one.beats(3_000)
    assert Action.REMOVE not in one.actions
    assert one.changes() == []


def test_impossible_requests_are_refused_when_a_quorum_confirms_the_leader() -> None:
    """With the reason. Another leader may have changed the membership meanwhile."""
    one = Leading()
    one.give(MemberRemovalRequested("unknown", "z"), MemberAdditionRequested("member", "b"))
    one.give(MemberAdditionRequested("unknown too", "z"))
    assert one.answers == {}
    one.answer_heartbeat()
    assert one.answers == {
        "unknown": Refusal.UNKNOWN_MEMBER,
        "member": Refusal.ALREADY_MEMBER,
        "unknown too": Refusal.UNKNOWN_MEMBER,
    }
    one.joins(NEW)
    one.give(MemberAdditionRequested("on its way", "z"))
    one.answer_heartbeat()
    assert one.answers["on its way"] is None


def test_the_last_member_is_not_removed() -> None:
    """It does not transfer leadership either."""
    one = Leading("ab")
    one.give(MemberRemovalRequested("out", "b"))
    one.until(Action.REMOVE)
    one.give(MemberRemovalRequested("last", "a"))
    assert one.answers == {"out": None, "last": Refusal.LAST_MEMBER}


@pytest.mark.parametrize(
    ("has_cluster", "refusal"), [(True, Refusal.NOT_LEADER), (False, Refusal.EMPTY)]
)
def test_only_a_leader_changes_the_membership(has_cluster: bool, refusal: Refusal) -> None:
    """Other servers refuse the request."""
    one = OneServer(has_cluster=has_cluster)
    one.give(MemberRemovalRequested("out", "c"), MemberAdditionRequested("in", "c"))
    assert [proposal.refusal for proposal in one.last.proposals] == [refusal, refusal]


def test_a_name_is_not_allowed_while_a_change_is_under_way() -> None:
    """The administrator must ask again."""
    one = removing(is_answered=False)
    one.give(MemberAdditionRequested("in", "c"))
    assert one.answers["in"] is Refusal.NOT_READY


def test_an_old_leader_says_whether_a_removal_may_still_be_committed() -> None:
    """It may if it was appended. A removal that still waited is refused for good."""
    one = Leading("abcd")
    one.give(MemberRemovalRequested("appended", "c"))
    one.until(Action.REMOVE, is_answered=False)
    one.give(MemberRemovalRequested("waiting", "d"))
    one.receive("b", AppendEntries(9, 1, 3, 2, 3, ()))
    assert one.answers == {"appended": Refusal.PENDING_LOST, "waiting": Refusal.NOT_LEADER}
    assert one.state.leadership is None


def test_a_leader_without_a_quorum_says_that_an_addition_may_still_commit() -> None:
    """It has appended the addition when the others fall silent."""
    one = removing()
    one.give(MemberAdditionRequested("in", "c"))
    one.falls_silent("b", "c")
    one.until(Action.STEP_DOWN)
    assert one.answers["in"] is Refusal.PENDING_LOST


def test_an_old_leader_does_not_use_its_old_membership() -> None:
    """Another leader may have allowed the name again."""
    one = removing()
    one.give(MemberRemovalRequested("again", "c"), MemberRemovalRequested("unknown", "z"))
    one.receive("b", AppendEntries(9, 1, 3, 2, 3, ()))
    assert one.answers["again"] is Refusal.NOT_LEADER
    assert one.answers["unknown"] is Refusal.NOT_LEADER


def test_answers_need_a_committed_membership() -> None:
    """Another one may be rolled back, so the administrator must ask again."""
    one = removing(is_answered=False)
    one.give(MemberRemovalRequested("again", "c"), MemberAdditionRequested("member", "b"))
    assert one.answers == {"again": Refusal.NOT_READY, "member": Refusal.NOT_READY}


# ---- leaving


def test_a_server_that_leaves_asks_at_every_heartbeat() -> None:
    """Until it is removed. Then its instance ends, and the process does not wait for a new one."""
    one = follower_of("b")
    one.give(LeaveRequested())
    assert one.sent(Leave) == [Leave(1, 1)]
    for _ in range(3):
        one.now_us += HEARTBEAT_MS * 1_000
        one.receive("b", AppendEntries(2, 2, 1, 1, 1, ()))
        assert one.receivers()[-1] == identity("b")
        assert one.sent(Leave) == [Leave(1, 1)]
    one.give(LeaveRequested())
    assert one.sent(Leave) == [], "asked twice, it asks no faster"
    assert one.receive("b", Removed(2, 7)).instance_ended


def test_a_leader_that_leaves_sends_no_request() -> None:
    """The runtime asks it to transfer leadership."""
    one = Leading()
    one.give(LeaveRequested())
    one.beats(500)
    assert one.sent(Leave) == []
    assert one.changes() == []


def test_a_server_that_left_is_not_added_again() -> None:
    """Another instance with the same name can join."""
    one = Leading()
    one.receive("c", Leave(1, 1))
    one.until(Action.REMOVE)
    assert changes(one) == ["a b"]
    one.falls_silent("c")
    one.beats(2 * HEARTBEAT_MS)
    one.receive("c", Leave(1, 1))
    assert one.sent(Removed) == [Removed(2, one.state.commit_index)]
    one.greet(identity("c"), MembershipPosition(True, 0, 0))
    assert one.sent(Removed)
    one.beats(400)
    for receiver, challenge in one.challenges:
        one.prove(receiver, challenge, wants_to_join=False)
    one.beats(1_000)
    assert changes(one) == ["a b"]
    one.joins(SECOND_C)
    one.until(Action.ADD)


def test_members_leave_while_another_is_down() -> None:
    one = Leading("abcde")
    one.falls_silent("b")

    one.receive("d", Leave(1, 1))
    one.receive("e", Leave(1, 1))
    one.beats(8 * HEARTBEAT_MS)

    assert changes(one) == ["a b c e", "a b c"]


def test_a_member_leaves_also_if_an_administrator_removes_it_too() -> None:
    one = Leading("abcde")
    one.falls_silent("b")

    one.give(MemberRemovalRequested("out", "e"))
    one.receive("e", Leave(1, 1))
    one.until(Action.REMOVE)

    assert changes(one) == ["a b c d !e"]


@pytest.mark.parametrize("trouble", ["silent", "behind", "may stop"])
def test_a_member_leaves_only_with_a_quorum_of_the_remaining_members(trouble: str) -> None:
    """b is down, so the three of four that are needed include c."""
    one = Leading("abcde")
    one.falls_silent("b")
    behind = one.state.log.last_index
    one.propose(b"x")
    if trouble == "may stop":
        asks(one, "c")
        one.beat()
        assert asks(one, "c")
    else:
        one.falls_silent("c")
    one.beat()

    one.receive("e", Leave(1, 1))
    for _ in range(8):
        one.beat()
        if trouble == "behind":
            one.acknowledge("c", match_index=behind)
    assert one.changes() == []

    one.answering.add(identity("b"))
    one.until(Action.REMOVE)


def test_a_member_leaves_only_after_answers_to_a_later_round() -> None:
    one = Leading()
    one.beat()
    one.falls_silent("b")

    one.receive("c", Leave(1, 1))
    one.beats(1_000)

    assert one.changes() == []


def test_a_request_to_leave_must_be_repeated() -> None:
    """Otherwise the server may have failed, and will restart."""
    one = Leading()
    one.falls_silent("b")
    one.receive("c", Leave(1, 1))
    one.beats(LEAVE_ELECTION_TIMEOUTS * ELECTION_TIMEOUT_MS + HEARTBEAT_MS)
    assert one.state.as_leader.removals == {}
    one.answering.add(identity("b"))
    one.beats(1_000)
    assert one.changes() == []


@pytest.mark.parametrize("who", [SECOND_C, NEW])
def test_only_members_can_ask_to_leave(who: ServerId) -> None:
    """Another instance has the same name, but is not the member."""
    one = Leading()
    one.receive(who, Leave(1, 1))
    one.beats(1_000)
    assert one.changes() == []
    assert one.state.as_leader.removals == {}


# ---- leaving without a slot


def test_a_learner_that_leaves_is_removed() -> None:
    """It does not become a member, and is told when there is no member with its name."""
    one = vacating("abcd")
    one.receive(SECOND_C, Leave(0, 0))
    assert one.sent(Removed) == []
    one.until(Action.REMOVE)
    one.beats(2_000)
    assert changes(one) == ["a b -c d", "a b d"], "it is not added as a new name"
    one.receive(SECOND_C, Leave(0, 0))
    assert one.sent(Removed, "c") != []


def test_a_new_name_that_leaves_is_not_added() -> None:
    """It had caught up, and was about to be added."""
    one = Leading()
    one.joins(NEW)
    one.until(Action.CAUGHT_UP)
    one.receive(NEW, Leave(0, 0))
    one.beats(2_000)
    assert changes(one) == []


@pytest.mark.parametrize("who", [identity("c"), identity("c", life=3), NEW])
def test_only_the_learner_of_a_name_can_remove_its_member(who: ServerId) -> None:
    """Not a server that is silent, or that the leader does not know."""
    one = vacating("abcd")
    one.receive(who, Leave(0, 0))
    one.until(Action.FILL)


def test_a_learner_that_leaves_asks_its_leader() -> None:
    """It asks at every heartbeat, until it is no longer a member."""
    one = OneServer(has_cluster=False)
    one.give(LeaveRequested())
    assert one.sent(Leave) == []
    one.receive("b", AppendEntries(2, 1, 7, 2, 7, ()))
    for _ in range(2):
        one.wait(HEARTBEAT_MS)
        assert one.sent(Leave, "b") == [Leave(0, 0)]
    one.receive("b", Removed(2, 9))
    assert one.last.instance_ended
