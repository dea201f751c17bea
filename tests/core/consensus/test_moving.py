"""A member restarts from disk at another address. Its slot is corrected soon, and servers that look
for the leader learn the new address at once.
"""

from raftudp.core.consensus.messages import DiscoveryMessage, DiscoveryResponse, RequestVote
from raftudp.core.consensus.outputs import Outputs
from raftudp.core.consensus.recovered import RecoveredState
from raftudp.core.consensus.replication_messages import AppendEntries
from raftudp.core.consensus.trace import Action
from raftudp.core.consensus.vocabulary import (
    NOTHING,
    HardState,
    Membership,
    MembershipPosition,
    ServerId,
)
from raftudp.feature_level import LEVEL_SUPPORTED
from raftudp.simulation.schedules.scripted_cluster import CLUSTER
from tests.core.consensus.leading import Leading
from tests.core.consensus.one_server import OneServer, identity, membership_entry, membership_of

DISCOVERY_MS = 250


def says_where(one: OneServer, member: ServerId, address: str, nonce: int = 0) -> Outputs:
    """A member sends a discovery message with its address."""
    return one.greet(member, MembershipPosition(True, 1, 1), address, nonce)


def addresses(membership: Membership) -> list[str]:
    """The addresses in the membership."""
    return [member.address for member in membership.members]


def moved() -> OneServer:
    """Server "a" after a restart from its disk, at another address than in the membership."""
    disk = RecoveredState(CLUSTER, HardState(1, None), NOTHING, [membership_entry(1, "abc")], True)
    one = OneServer(disk=disk, address="new:1", level=LEVEL_SUPPORTED)
    one.give()
    return one


def test_the_membership_gets_new_addresses() -> None:
    """There is one entry for each change, and the next one follows when it is committed."""
    one = Leading()
    says_where(one, identity("b"), "new:2")
    says_where(one, identity("c"), "new:3")
    one.until(Action.READDRESS, is_answered=False)
    one.beats(2)
    assert len(one.changes()) == 1, "it is not committed yet"
    one.beats(1_000)
    assert [addresses(each) for each in one.changes()] == [
        ["a:6000", "new:2", "c:6000"],
        ["a:6000", "new:2", "new:3"],
    ]
    assert {each.identities() for each in one.changes()} == {membership_of("abc").identities()}


def test_only_the_member_itself_changes_its_address() -> None:
    """Not an empty replica with its name, nor an earlier instance."""
    one = Leading()
    one.greet(identity("b", life=2))
    says_where(one, identity("b", life=3), "new:2")
    one.beats(1_000)
    assert one.changes() == []
    assert one.state.address_of(identity("b")) == "b:6000"


def test_a_possible_old_copy_changes_no_address() -> None:
    """It still asks what others observed of it, and may have to start empty.

    The member itself may run elsewhere.
    """
    one = Leading()
    says_where(one, identity("b"), "new:2", nonce=7)
    one.beats(1_000)
    assert one.changes() == []
    says_where(one, identity("b"), "new:2")
    one.until(Action.READDRESS)


def test_a_leader_corrects_its_own_address() -> None:
    """No other server has to report it."""
    one = moved()
    one.state.rollback.check = None
    one.lead()
    one.time_out()
    assert addresses(one.state.membership) == ["new:1", "b:6000", "c:6000"]
    assert not one.state.discovery.has_wrong_address


def test_a_candidate_says_where_it_is() -> None:
    """Servers that learn of a leader send clients to its address. So a candidate reports its new
    address. After the election it would be too late, because its entries are sent first.
    """
    one = moved()
    one.state.rollback.check = None
    one.campaign()
    assert one.sent(RequestVote, "b")
    assert [discovery_message.address for discovery_message in one.sent(DiscoveryMessage, "b")] == [
        "new:1"
    ]


def test_a_follower_reports_its_address_until_it_is_corrected() -> None:
    """Its first discovery messages may have been lost, or their receiver may no longer lead.

    Also, they only ask what others observed of it.
    """
    one = moved()
    nonce = one.sent(DiscoveryMessage, "b")[0].nonce
    one.receive("b", AppendEntries(2, 1, 1, 1, 1, ()))
    for name in "bc":
        one.receive(name, DiscoveryResponse(identity("b"), "b:6000", False, False, nonce))
    for round_ in range(2, 5):
        one.now_us += DISCOVERY_MS * 1_000
        one.receive("b", AppendEntries(2, round_, 1, 1, 1, ()))
        assert [(each.address, each.nonce) for each in one.sent(DiscoveryMessage, "b")] == [
            ("new:1", 0)
        ]
    members = tuple(member._replace(address="new:1") for member in membership_of("a").members)
    mended = Membership((*members, *membership_of("bc").members))
    one.receive("b", AppendEntries(2, 5, 1, 1, 1, (membership_entry(2, mended),)))
    one.now_us += DISCOVERY_MS * 1_000
    one.receive("b", AppendEntries(2, 6, 2, 2, 1, ()))
    assert not one.sent(DiscoveryMessage)


def test_a_follower_names_the_leaders_new_address_at_once() -> None:
    """A copy of the leader's directory may run at the old address.

    A later change of the membership counts more than earlier messages.
    """
    one = OneServer()
    assert Action.MOVED in [event.action for event in says_where(one, identity("b"), "new:2").trace]
    one.follow("b")
    assert one.status().leader_address == "new:2"
    members = tuple(member._replace(address="newer:2") for member in membership_of("abc").members)
    entry = membership_entry(2, Membership(members))
    one.receive("b", AppendEntries(2, 2, 1, 1, 1, (entry,)))
    assert one.status().leader_address == "newer:2"
