"""How an empty server joins a cluster, or is refused.

See raftudp/core/consensus/MEMBERS.md#the-first-membership.
"""

import pytest

from raftudp.core.consensus.inputs import CommandsProposed, CreateRequested, OpenRequested
from raftudp.core.consensus.messages import (
    ChallengeResponse,
    DiscoveryMessage,
    DiscoveryResponse,
    EpochNotice,
    Evicted,
    FirstMembership,
    Leave,
    Message,
    Removed,
    RequestPreVote,
    RequestVote,
    TimeoutNow,
)
from raftudp.core.consensus.outputs import Refusal
from raftudp.core.consensus.replication_messages import AppendEntries
from raftudp.core.consensus.trace import Action
from raftudp.core.consensus.vocabulary import ANY_INSTANCE, Member, Membership, Role, ServerId
from raftudp.limits import BODY_BYTES_MINIMUM
from raftudp.simulation.schedules.scripted_cluster import CLUSTER, ScriptedCluster, opened
from tests.core.consensus.leading import Leading
from tests.core.consensus.one_server import (
    NO_POSITION,
    OneServer,
    follower_of,
    identity,
    membership_entry,
    membership_of,
)

DISCOVERY_OF_EMPTY = DiscoveryMessage("x:6000", NO_POSITION)
ANOTHER = CLUSTER._replace(cluster_id=b"another cluster!")


def test_an_empty_server_never_campaigns() -> None:
    """It sends discovery messages to the expected servers."""
    one = OneServer(has_cluster=False)
    for _ in range(100):
        one.time_out()
        assert set(one.receivers()) == {ServerId(name, ANY_INSTANCE) for name in "bc"}
        assert one.sent(DiscoveryMessage) == [DiscoveryMessage("a:6000", NO_POSITION)] * 2
        assert all(addressed.cluster is None for addressed in one.last.messages)
    assert (one.state.role, one.state.current_term) == (Role.EMPTY, 0)


@pytest.mark.parametrize(
    "message",
    [
        RequestVote(2, 9, 9),
        RequestPreVote(2, 1, 9, 9),
        TimeoutNow(2),
        Removed(9, 9),
        Evicted(9),
        EpochNotice(),
        ChallengeResponse(1, "b:6000", NO_POSITION, True),
        Leave(1, 1),
    ],
)
def test_an_empty_server_neither_votes_nor_campaigns_nor_ends(message: Message) -> None:
    """The message may name any cluster, because an empty server has nothing to lose."""
    one = OneServer(has_cluster=False)
    outputs = one.receive("b", message)
    assert outputs.misaddressed == 1
    assert one.sent(type(message)) == []
    assert (one.state.role, one.state.log.last_index) == (Role.EMPTY, 0)


@pytest.mark.parametrize("is_for_it", [True, False])
def test_a_message_from_a_leader_makes_an_empty_server_a_learner(
    is_for_it: bool,
) -> None:
    """If it is for this instance, and not for an earlier one."""
    one = OneServer(has_cluster=False)
    entry = membership_entry(1, "Abc")
    receiver = one.identity if is_for_it else identity("a", life=2)
    one.receive("b", AppendEntries(2, 1, 0, 0, 1, (entry,)), receiver=receiver)
    assert one.last.misaddressed == (not is_for_it)
    assert one.state.role is (Role.LEARNER if is_for_it else Role.EMPTY)
    assert one.last.joined_cluster == (CLUSTER if is_for_it else None)
    assert one.last.entries == ([entry] if is_for_it else [])


def test_the_first_membership_is_entry_1_of_term_1() -> None:
    """It is durable before the server sends anything."""
    one = OneServer(has_cluster=False)
    one.give(CreateRequested("t", CLUSTER, membership_of("abc")))
    assert one.last.proposals[0].refusal is None
    assert one.last.hard_state == (1, None)
    assert one.last.entries == [membership_entry(1, "abc")]
    assert one.server.status(0).cluster == CLUSTER
    assert [event.action for event in one.last.trace] == [Action.BIND]


def test_an_instance_joins_one_cluster() -> None:
    """The same first membership again changes nothing. Another one is refused."""
    one = Leading()
    before = (one.state.current_term, one.state.log.last_index)
    one.give(CreateRequested("same", CLUSTER, membership_of("abc")))
    assert one.last.proposals[0].refusal is None
    one.give(CreateRequested("other", ANOTHER, membership_of("abc")))
    assert one.last.proposals[0].refusal is Refusal.ALREADY_BOUND
    outputs = one.receive("b", FirstMembership(membership_of("ab")), cluster=ANOTHER)
    assert outputs.misaddressed == 1
    assert (one.state.current_term, one.state.log.last_index) == before
    assert one.state.cluster == CLUSTER


@pytest.mark.parametrize(
    "names", [membership_of("bc"), Membership((Member("a", "a:6000", b"another life of a"),))]
)
def test_a_first_membership_without_this_instance_is_refused(
    names: Membership,
) -> None:
    """It may come from `init` or from another server."""
    one = OneServer(has_cluster=False)
    one.give(CreateRequested("t", CLUSTER, names))
    assert one.last.proposals[0].refusal is Refusal.ALREADY_BOUND
    one.receive("b", FirstMembership(names))
    assert one.state.role is Role.EMPTY


@pytest.mark.parametrize(
    ("other", "refusal"),
    [
        (Member("a", "a:6001", identity("a", life=2).instance_id), Refusal.ALREADY_BOUND),
        (Member("c", "c" * BODY_BYTES_MINIMUM, identity("c").instance_id), Refusal.TOO_LARGE),
    ],
    ids=["a name twice", "larger than a datagram"],
)
def test_a_first_membership_that_cannot_work_is_refused(other: Member, refusal: Refusal) -> None:
    """The server stays empty, and can join with a correct one."""
    one = OneServer(has_cluster=False, body_bytes=BODY_BYTES_MINIMUM)
    correct = membership_of("ab")
    one.give(CreateRequested("t", CLUSTER, Membership((*correct.members, other))))
    assert (one.last.proposals[0].refusal, one.state.role) == (refusal, Role.EMPTY)
    assert one.give(CreateRequested("t", CLUSTER, correct)).proposals[0].refusal is None


def test_a_candidate_forwards_the_first_membership() -> None:
    """Then a server that `init` did not reach can vote."""
    cluster = ScriptedCluster()
    cluster.create_cluster(["a", "b"])
    cluster.settle()
    cluster.cut_off("b")
    cluster.time_out("a")
    assert cluster.find_messages("a", "c", FirstMembership)
    cluster.settle()
    cluster.advance(2_000)
    assert cluster.status("c").cluster == CLUSTER
    assert cluster.leader() in ("a", "c")


def test_a_member_answers_a_discovery_message_with_the_first_membership() -> None:
    """The sender must be in it."""
    cluster = ScriptedCluster()
    cluster.create_cluster(["a"])
    cluster.time_out("c")
    cluster.deliver("c", "a", DiscoveryMessage)
    cluster.deliver("a", "c", FirstMembership)
    assert cluster.role("c") is Role.FOLLOWER


def test_a_first_membership_on_one_server_reaches_all() -> None:
    """No matter which server it was, and which messages are lost."""
    cluster = ScriptedCluster("abcde")
    cluster.create_cluster(["d"])
    cluster.advance(3_000)
    assert {cluster.status(name).commit_index for name in "abcde"} == {2}


def test_members_that_joined_do_not_get_the_first_membership_again() -> None:
    """It is forwarded only to members that may not have it."""
    cluster = opened()
    cluster.time_out("a")
    assert cluster.find_messages(kind=FirstMembership) == []


def test_an_empty_replica_learns_that_a_cluster_exists() -> None:
    """It learns this from the servers that answer its discovery message, and from the leader.

    It records it once.
    """
    one = OneServer(has_cluster=False)
    answer = DiscoveryResponse(identity("b"), "b:6000", is_dismissed=False, is_quorum_lost=False)
    one.receive("c", answer)
    assert [(event.action, event.other) for event in one.last.trace] == [
        (Action.DISCOVERY_ANSWERED, identity("c"))
    ]
    assert one.receive("b", answer).trace == []
    status = one.server.status(0)
    assert (status.role, status.cluster, status.cluster_seen) == (Role.EMPTY, None, CLUSTER)
    assert status.leader_seen == ("b", "b:6000")


@pytest.mark.parametrize("stranger", [identity("c", life=2), identity("z")])
def test_an_unknown_server_gets_the_leaders_name_and_address(stranger: ServerId) -> None:
    """A follower sends it nothing else."""
    one = follower_of("b")
    one.greet(stranger, address="x:6000")
    assert one.receivers() == [stranger]
    assert one.sent(DiscoveryResponse) == [
        DiscoveryResponse(identity("b"), "b:6000", is_dismissed=False, is_quorum_lost=False)
    ]


def test_a_discovery_message_for_another_name_is_refused() -> None:
    """Another replica may have got its address."""
    one = OneServer()
    nobody = ServerId("b", ANY_INSTANCE)
    assert one.receive("c", DISCOVERY_OF_EMPTY, receiver=nobody, cluster=None).misaddressed == 1


def test_empty_servers_do_not_answer_one_another() -> None:
    """They have no information."""
    one = OneServer(has_cluster=False)
    one.time_out()
    one.greet(identity("b"), address="x:6000")
    assert one.last.messages == []


def test_a_committed_open_entry_opens_the_cluster() -> None:
    """Not before it is committed. It also counts for every later leader."""
    cluster = ScriptedCluster()
    cluster.create_cluster()
    cluster.settle()
    cluster.elect("a")
    cluster.propose("a", "early")
    assert cluster.machines["a"].proposals[b"early"].refusal is Refusal.NOT_OPEN
    cluster.open()
    assert all(cluster.status(name).is_open for name in "abc")
    cluster.elect("b")
    cluster.propose("b", "later")
    assert cluster.machines["b"].proposals[b"later"].refusal is None


def test_opening_twice_appends_one_entry() -> None:
    """`init` repeats the request until it gets an answer, which names the same entry."""
    one = Leading()
    one.give(OpenRequested("again"))
    assert one.last.entries == []
    assert (one.last.proposals[0].index, one.last.proposals[0].term) == (3, 2)


def test_opening_waits_for_an_entry_of_the_leaders_own_term() -> None:
    """Other servers refuse the request."""
    one = OneServer()
    one.give(OpenRequested("t"))
    assert one.last.proposals[0].refusal is Refusal.NOT_LEADER
    one.win()
    one.give(OpenRequested("t"))
    assert one.last.proposals[0].refusal is Refusal.NOT_READY
    empty = OneServer(has_cluster=False)
    empty.give(OpenRequested("t"), CommandsProposed("u", [b""]))
    assert [p.refusal for p in empty.last.proposals] == [Refusal.EMPTY, Refusal.EMPTY]
