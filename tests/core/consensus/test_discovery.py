"""Discovery messages: what servers learn from them, and when a quorum is lost.

See raftudp/core/consensus/MEMBERS.md#finding-the-other-servers.
"""

import pytest

from raftudp.core.consensus.configuration import DISCOVERY_INTERVAL_HEARTBEATS
from raftudp.core.consensus.discovery import FRESH_INTERVALS
from raftudp.core.consensus.inputs import (
    CommandsProposed,
    LogCompacted,
    MemberRemovalRequested,
    ReadRequested,
)
from raftudp.core.consensus.messages import (
    DiscoveryMessage,
    DiscoveryResponse,
    Leave,
    Removed,
    RequestVote,
)
from raftudp.core.consensus.outputs import Refusal
from raftudp.core.consensus.replication_messages import AppendEntries
from raftudp.core.consensus.trace import Action
from raftudp.core.consensus.vocabulary import (
    ANY_INSTANCE,
    Entry,
    EntryKind,
    Member,
    Membership,
    MembershipPosition,
    Role,
    ServerId,
)
from raftudp.limits import MEMBERS_MAXIMUM
from tests.core.consensus.leading import ELECTION_TIMEOUT_MS, Leading
from tests.core.consensus.one_server import (
    OneServer,
    command,
    follower_of,
    identity,
    learner_with,
    membership_entry,
    membership_of,
)

FRESH_MS = FRESH_INTERVALS * 250
"""A discovery interval is five heartbeats of 50 ms."""
LATER = membership_entry(2, "abd")
FIRST_MEMBER = MembershipPosition(True, 1, 1)


def second(name: str) -> ServerId:
    """The next instance after the current member."""
    return identity(name, life=2)


def without_leader(names: str = "abc") -> OneServer:
    """A member whose leader does not answer any more."""
    one = OneServer(names)
    one.follow("b")
    one.pre_campaign()
    return one


def without_quorum() -> OneServer:
    """The same, and both other members have restarted empty."""
    one = without_leader()
    one.greet(second("b"))
    one.greet(second("c"))
    return one


# ---- quorum lost


def test_silent_members_have_not_lost_their_data() -> None:
    """However long they are silent."""
    one = without_leader()
    for _ in range(300):
        one.time_out()
    assert not one.status().is_quorum_lost
    one.give(CommandsProposed("t", [b"x"]))
    assert one.last.proposals[0].refusal is Refusal.NOT_LEADER


def test_a_quorum_is_lost_when_members_answer_as_new_instances() -> None:
    """One of three is not enough, but two are. Commands and reads are refused with that reason."""
    one = without_leader()
    one.greet(second("b"))
    assert not one.status().is_quorum_lost
    one.greet(second("c"))
    assert one.status().is_quorum_lost
    assert one.sent(DiscoveryResponse)[0].is_quorum_lost
    told = 0
    for _ in range(20):
        one.time_out()
        told += [event.action for event in one.last.trace].count(Action.QUORUM_LOST)
    assert told == 1
    one.give(CommandsProposed("t", [b"x"]), ReadRequested("r"))
    assert one.last.proposals[0].refusal is Refusal.QUORUM_LOST
    assert one.last.reads[0].refusal is Refusal.QUORUM_LOST


@pytest.mark.parametrize(("names", "gone"), [("abC", "b"), ("abcDE", "c"), ("abcdE", "cd")])
def test_a_member_without_an_instance_has_no_data(names: str, gone: str) -> None:
    """It counts as a member that lost its data."""
    one = without_leader(names)
    for name in gone:
        assert not one.status().is_quorum_lost
        one.greet(second(name))
    assert one.status().is_quorum_lost


def test_a_quorum_is_only_lost_without_a_leader() -> None:
    """While there is a leader, it handles new instances. A new leader ends the loss."""
    one = follower_of("b")
    one.greet(second("c"))
    one.greet(second("b"))
    assert one.state.quorum_loss.replacement_heard_us == {}
    one = without_quorum()
    assert one.status().is_quorum_lost
    one.receive("c", AppendEntries(3, 1, 1, 1, 1, ()))
    assert not one.status().is_quorum_lost
    one.pre_campaign()
    assert not one.status().is_quorum_lost


def test_a_deposed_leader_has_not_lost_a_quorum() -> None:
    """Other instances of b and c send discovery messages, while the members were only silent for
    a while, and elect one of them. After its leadership has ended, the server does not report a
    lost quorum.
    """
    one = without_quorum()
    while not one.state.quorum_loss.is_lost:
        one.time_out()
    one.win()
    one.receive("b", RequestVote(9, 9, 9))
    one.give(CommandsProposed("t", [b"x"]))
    assert one.last.proposals[0].refusal is Refusal.NOT_LEADER
    assert not one.status().is_quorum_lost


@pytest.mark.parametrize(("after_ms", "is_lost"), [(FRESH_MS, True), (FRESH_MS + 1, False)])
def test_old_discovery_messages_do_not_count(after_ms: int, is_lost: bool) -> None:
    """At the limit, and one past it.

    The other instance may have been stopped, and the member may run again.
    """
    one = without_quorum()
    assert one.server.status(one.now_us + after_ms * 1_000).is_quorum_lost == is_lost


def test_a_member_that_answers_has_its_data() -> None:
    """Although another instance used its name too."""
    one = without_quorum()
    one.greet(identity("c"), FIRST_MEMBER)
    assert not one.status().is_quorum_lost


def test_an_empty_server_with_a_new_name_is_no_lost_member() -> None:
    """It never was a member."""
    one = without_leader()
    for name in "xyz":
        one.greet(identity(name))
    assert not one.status().is_quorum_lost


def test_a_server_that_is_no_member_accepts_the_judgement_of_members() -> None:
    """An empty server has no information of its own.

    When no member reports the loss any more, it ends.
    """
    one = OneServer(has_cluster=False)
    one.receive("b", DiscoveryResponse(None, "", is_dismissed=False, is_quorum_lost=True))
    assert one.status().is_quorum_lost
    assert not one.server.status(one.now_us + (FRESH_MS + 1) * 1_000).is_quorum_lost
    member = without_leader()
    member.receive("b", DiscoveryResponse(None, "", is_dismissed=False, is_quorum_lost=True))
    assert not member.status().is_quorum_lost, "a member judges for itself"


def test_a_learner_can_be_the_only_server_with_data() -> None:
    """All members lost their data while it was catching up, so it uses the membership in its own
    log.
    """
    one = learner_with(membership_entry(1, "bcd"))
    while one.state.leader is not None:
        one.time_out()
    assert one.state.role is Role.LEARNER
    one.greet(second("b"))
    assert not one.status().is_quorum_lost
    one.greet(second("c"))
    assert one.status().is_quorum_lost
    assert one.sent(DiscoveryResponse)[0].is_quorum_lost


def test_all_expected_servers_are_empty() -> None:
    """Only if all of them have said so, and none has said otherwise since."""
    one = OneServer(has_cluster=False)
    one.greet(identity("b"))
    assert not one.status().is_everyone_empty
    one.greet(identity("c"))
    assert one.status().is_everyone_empty
    assert not one.server.status(one.now_us + (FRESH_MS + 1) * 1_000).is_everyone_empty
    one.greet(identity("c"), FIRST_MEMBER)
    assert not one.status().is_everyone_empty
    member = OneServer()
    member.greet(second("b"))
    member.greet(second("c"))
    assert not member.status().is_everyone_empty


def test_an_unexpected_member_prevents_a_total_loss() -> None:
    """The cluster has grown since this server's list was written, and all servers in the list
    lost their data. The newer members have the data, and must learn who lost it.
    """
    one = OneServer(has_cluster=False)
    one.greet(identity("b"))
    one.greet(identity("c"))
    one.greet(identity("x"), FIRST_MEMBER)
    assert not one.status().is_everyone_empty
    one.wait(250)
    assert [receiver.name for receiver in one.receivers(DiscoveryMessage)] == ["b", "c", "x"]
    one.greet(identity("b"))
    one.greet(identity("c"))
    one.greet(identity("x"))
    assert one.status().is_everyone_empty, "it has forgotten too"


def test_a_member_that_was_stopped_contacts_new_members() -> None:
    """All members that its disk knows have left.

    The current leader sends it a discovery message, and needs an answer to see how old its
    membership is.
    """
    one = without_leader()
    one.greet(identity("z"), MembershipPosition(True, 9, 99))
    one.wait(FRESH_MS)
    assert one.sent(DiscoveryMessage, to="z")


def test_an_empty_server_remembers_a_limited_number_of_members() -> None:
    """A sender with the key can invent names."""
    one = OneServer(has_cluster=False)
    for number in range(2 * MEMBERS_MAXIMUM):
        one.greet(identity(f"x-{number}"), FIRST_MEMBER)
    assert len(one.state.discovery.members_heard_us) == MEMBERS_MAXIMUM


# ---- who lost its slot


def following(commit_index: int) -> OneServer:
    """A follower with a membership of a, b and d at index 2, committed or not."""
    one = OneServer()
    one.receive("b", AppendEntries(2, 1, 1, 1, commit_index, (LATER,)))
    return one


@pytest.mark.parametrize(
    ("commit_index", "claim", "is_told"),
    [
        (2, (1, 1), True),
        (2, (2, 2), True),
        (2, (2, 3), False),
        (2, (3, 1), False),
        (1, (1, 1), False),
    ],
)
def test_a_removed_server_is_told_by_a_newer_committed_membership(
    commit_index: int, claim: tuple[int, int], is_told: bool
) -> None:
    """A server that knows a later membership may have been added since."""
    one = following(commit_index)
    one.greet(identity("c"), MembershipPosition(True, *claim))
    assert one.sent(Removed) == ([Removed(2, 2)] if is_told else [])
    assert bool(one.sent(DiscoveryResponse)) != is_told
    one.receive("c", Leave(*claim))
    assert bool(one.sent(Removed)) == is_told


def test_a_server_whose_addition_was_rolled_back_is_told() -> None:
    """Its FILL or ADD, at index 3 of term 2, was replaced.

    The next leader has committed entries beyond it, in a later term, and no membership since.
    """
    one = following(commit_index=2)
    claim = (2, 3)
    one.greet(identity("c"), MembershipPosition(True, *claim))
    assert one.sent(Removed) == []
    one.receive("d", AppendEntries(3, 1, 2, 2, 3, (Entry(3, EntryKind.NOOP, b""),)))
    one.greet(identity("c"), MembershipPosition(True, *claim))
    assert one.sent(Removed) == [Removed(3, 3)]


def memberships(names: str, vacated: int = 0, base: int = 0) -> OneServer:
    """A follower with a committed membership for each of these instances of c, from index 2 on.

    A digit 0 means no instance, and the last membership remembers the instance `vacated`. The log
    is compacted up to `base`.
    """
    one = OneServer()
    entries = []
    for life in names:
        members = membership_of("ab").members
        filler = None if life == "0" else identity("c", int(life)).instance_id
        remembered = identity("c", vacated).instance_id if vacated else None
        member = Member("c", "c:6000", filler, remembered)
        entries.append(membership_entry(2, Membership((*members, member))))
    one.receive("b", AppendEntries(2, 1, 1, 1, 1 + len(names), tuple(entries)))
    if base:
        one.give(LogCompacted(base))
    return one


@pytest.mark.parametrize(
    ("one", "claimed", "is_told"),
    [
        (memberships("0203", vacated=2), 2, True),
        (memberships("020", vacated=2, base=4), 0, True),
        (memberships("02030", vacated=3), 2, True),
        (memberships("0303", vacated=3), 2, False),
        (memberships("02030", vacated=3, base=3), 2, True),
        (memberships("02030", vacated=3, base=6), 2, True),
        (memberships("0303", vacated=3, base=2), 2, False),
        (memberships("0303", vacated=3, base=6), 0, False),
    ],
    ids=["vacated", "an old greeting", "named", "neither", "in base", "too old", "as old", "new"],
)
def test_a_server_may_have_been_a_member_without_knowing_it(
    one: OneServer, claimed: int, is_told: bool
) -> None:
    """Its log ends with the first VACATE, at index 2.

    It may have become a member and lost that since. If the log was compacted beyond that, no server
    can know it.
    """
    one.greet(second("c"), MembershipPosition(False, claimed, claimed))
    assert bool(one.sent(Removed)) == is_told


@pytest.mark.parametrize(("known", "instance_ended"), [(3, True), (5, False), (6, False)])
def test_an_old_discovery_message_does_not_end_a_server(known: int, instance_ended: bool) -> None:
    """The answering server's log begins with the membership at index 5.

    A server that has this membership too knows whether it is a member.
    """
    member = memberships("0203", vacated=2, base=6)
    member.receive("b", AppendEntries(2, 2, 5, 2, 9, (command(2),) * 4))
    member.greet(identity("c", 4), MembershipPosition(False, 2, 2))
    (removed,) = member.sent(Removed)
    learner = learner_with(membership_entry(1, "bcd"), *[membership_entry(2, "bcd")] * (known - 1))
    assert learner.receive("b", removed).instance_ended == instance_ended


def test_a_server_with_a_replaced_membership_is_told() -> None:
    """Its membership comes from a leader of term 4, at index 3.

    The committed one there is older.
    """
    one = memberships("0203", vacated=2, base=6)
    one.receive("b", AppendEntries(5, 1, 5, 2, 6, (command(5),)))
    one.greet(identity("c", 4), MembershipPosition(False, 4, 3))
    assert one.sent(Removed) == [Removed(5, 6)]


def test_members_and_new_servers_are_not_told_to_end() -> None:
    """They only look for the leader."""
    one = following(commit_index=2)
    one.greet(identity("d"), FIRST_MEMBER)
    assert one.sent(Removed) == []
    one.greet(second("c"))
    assert one.sent(Removed) == []
    assert one.sent(DiscoveryResponse)


@pytest.mark.parametrize(
    ("message", "instance_ended"),
    [
        (Removed(1, 1), False),
        (Removed(2, 1), False),
        (Removed(2, 2), True),
        (Removed(2, 9), True),
        (Removed(3, 1), True),
    ],
)
def test_a_removed_server_restarts_empty(message: Removed, instance_ended: bool) -> None:
    """Unless its own latest membership is newer: it may have been added since."""
    one = following(commit_index=2)
    assert one.receive("b", message).instance_ended == instance_ended


def test_a_removed_learner_restarts_empty() -> None:
    """It may have been a member without knowing it. It has nothing to lose."""
    one = learner_with(membership_entry(1, "bc"))
    assert not one.receive("b", Removed(0, 0)).instance_ended
    assert one.receive("b", Removed(9, 9)).instance_ended


# ---- greeting


def test_a_server_with_a_leader_sends_no_discovery_messages() -> None:
    """They begin when an election has failed, and name the sender's latest membership."""
    one = OneServer("abcd")
    one.follow("b")
    assert one.sent(DiscoveryMessage) == []
    one.pre_campaign()
    assert one.sent(DiscoveryMessage) == [], "elections mostly succeed"
    while not one.sent(DiscoveryMessage):
        one.time_out()
    assert one.sent(DiscoveryMessage) == [DiscoveryMessage("a:6000", FIRST_MEMBER)] * 3
    assert set(one.receivers(DiscoveryMessage)) == {ServerId(name, ANY_INSTANCE) for name in "bcd"}


def test_a_new_server_contacts_the_leader_that_others_name() -> None:
    """The leader may not be in its list of servers."""
    one = OneServer(has_cluster=False)
    answer = DiscoveryResponse(identity("n7"), "n7:6000", is_dismissed=True, is_quorum_lost=False)
    one.receive("b", answer)
    one.time_out()
    names = [addressed.receiver.name for addressed in one.last.messages]
    assert names == ["b", "c", "n7"]
    assert one.status().is_dismissed


def test_a_removed_name_is_told_so() -> None:
    """It is not added until an administrator allows it."""
    one = OneServer()
    entry = membership_entry(2, Membership(membership_of("ab").members, ("c",)))
    one.receive("b", AppendEntries(2, 1, 1, 1, 2, (entry,)))
    one.greet(second("c"))
    assert one.sent(DiscoveryResponse)[0].is_dismissed
    one.greet(identity("z"))
    assert not one.sent(DiscoveryResponse)[0].is_dismissed


# ---- a leader greets


def test_a_leader_contacts_silent_names() -> None:
    """Of members and of expected servers.

    An empty server there may know no current member. Servers that answer, or have sent a discovery
    message, need none.
    """
    one = Leading("abcde")
    one.joins(identity("z"))
    one.until(Action.ADD)
    assert greets(one) == set(), "it hears everybody"
    one.give(MemberRemovalRequested("remove", "d"))
    one.until(Action.REMOVE)
    one.falls_silent("c", "d", "z")
    one.beats(ELECTION_TIMEOUT_MS)
    assert greets(one) == {"c", "d", "z"}
    one.greet(second("c"))
    assert greets(one) == {"d", "z"}
    assert one.state.membership.member("d") is None, "it was removed, and may not know"


def greets(one: Leading) -> set[str]:
    """The receivers of a leader's discovery messages within one interval."""
    names = set()
    for _ in range(DISCOVERY_INTERVAL_HEARTBEATS + 1):
        one.time_out()
        names |= {receiver.name for receiver in one.receivers(DiscoveryMessage)}
        one.answer_heartbeat()
    return names
