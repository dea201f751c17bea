"""Properties of majorities, against a definition that is naive and plainly right."""

from itertools import combinations

from hypothesis import given
from hypothesis import strategies as st

from raftudp.core.consensus.quorum import is_quorum, quorum_size, quorum_value
from raftudp.core.consensus.vocabulary import Member, Membership, ServerId
from tests.core.consensus.one_server import SECOND_C, identity, membership_of

NAMES = "abcdefg"


@st.composite
def memberships(draw: st.DrawFn, members_maximum: int = 7) -> Membership:
    """Slots of distinct names, each vacant or filled by one of three instances."""
    names = draw(
        st.lists(st.sampled_from(NAMES), min_size=1, max_size=members_maximum, unique=True)
    )
    lives = [draw(st.sampled_from([None, 1, 2, 3])) for _ in names]
    return Membership(
        tuple(
            Member(name, f"{name}:6000", identity(name, life).instance_id if life else None)
            for name, life in zip(names, lives, strict=True)
        )
    )


@st.composite
def adjacent(draw: st.DrawFn) -> tuple[Membership, Membership]:
    """Two memberships that differ by one slot: filled, vacated, added filled, or removed."""
    before = draw(memberships(members_maximum=6))
    members = list(before.members)
    place = draw(st.integers(0, len(members)))
    if place == len(members):
        unused = sorted(set(NAMES) - {member.name for member in members})
        name = draw(st.sampled_from(unused))
        members.append(Member(name, f"{name}:6000", identity(name, 1).instance_id))
    elif members[place].instance_id is None:
        name = members[place].name
        members[place] = members[place]._replace(instance_id=identity(name, 9).instance_id)
    elif draw(st.booleans()) or len(members) == 1:
        members[place] = members[place]._replace(instance_id=None)
    else:
        del members[place]
    return before, Membership(tuple(members))


def quorums(membership: Membership) -> list[frozenset[ServerId]]:
    """All sets of identities that are a quorum."""
    members = membership.identities()
    return [
        frozenset(chosen)
        for size in range(len(members) + 1)
        for chosen in combinations(members, size)
        if is_quorum(membership, chosen)
    ]


@given(memberships())
def test_any_two_quorums_of_a_membership_share_an_identity(membership: Membership) -> None:
    """What makes a majority safe at all."""
    for one, other in combinations(quorums(membership), 2):
        assert one & other


@given(adjacent())
def test_any_two_quorums_of_adjacent_memberships_share_an_identity(
    pair: tuple[Membership, Membership],
) -> None:
    """What keeps each change by one slot safe.

    See raftudp/core/consensus/README.md#rules-for-membership-changes.
    """
    before, after = pair
    for one in quorums(before):
        for other in quorums(after):
            assert one & other


def test_a_slot_swapped_from_occupied_to_occupied_breaks_that_overlap() -> None:
    """Why a slot is vacated before it is filled anew.

    See raftudp/core/consensus/SCHEDULES.md#one-step-swap.
    """
    before = membership_of("abc")
    swapped = before.members[2]._replace(instance_id=SECOND_C.instance_id)
    after = Membership((*before.members[:2], swapped))
    assert any(not one & other for one in quorums(before) for other in quorums(after))


@given(memberships(), st.data())
def test_quorum_value_is_the_greatest_that_a_quorum_has_reached(
    membership: Membership, data: st.DataObject
) -> None:
    """Those that are vacant, unknown, or of another instance count as absent."""
    known = data.draw(
        st.dictionaries(
            st.builds(identity, st.sampled_from(NAMES), st.integers(1, 3)), st.integers(0, 9)
        )
    )
    reached = [known.get(member, 0) for member in membership.identities()]
    naive = max(
        value
        for value in range(10)
        if value == 0 or sum(r >= value for r in reached) * 2 > len(membership.members)
    )
    assert quorum_value(membership, known, absent=0) == naive


@given(memberships(), st.data())
def test_is_quorum_is_a_majority_of_all_slots(membership: Membership, data: st.DataObject) -> None:
    """Strangers among those who answered change nothing."""
    answered = data.draw(st.sets(st.builds(identity, st.sampled_from(NAMES), st.integers(1, 3))))
    counted = sum(1 for member in membership.identities() if member in answered)
    assert is_quorum(membership, answered) == (counted * 2 > len(membership.members))
    assert quorum_size(membership) * 2 > len(membership.members) >= quorum_size(membership) * 2 - 2
