"""Memberships: each change concerns one member, and wrong changes are asserted."""

from collections.abc import Callable
from itertools import combinations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from raftudp.core.consensus import membership
from raftudp.core.consensus.quorum import quorum_size
from raftudp.core.consensus.vocabulary import Member, Membership, ServerId
from raftudp.limits import DISMISSED_MAXIMUM, MEMBERS_MAXIMUM
from tests.core.consensus.one_server import identity, membership_of

CHANGES = st.lists(
    st.tuples(st.sampled_from(["vacate", "fill", "add", "remove", "allow"]), st.integers(0, 9)),
    max_size=40,
)


def test_vacate_remembers_the_instance() -> None:
    """The address stays, so that a restarted server can be recognised."""
    vacated = membership.vacated(membership_of("abc"), identity("b"))
    assert vacated.member("b") == Member("b", "b:6000", None, identity("b").instance_id)
    assert vacated.identities() == (identity("a"), identity("c"))
    assert [member.name for member in vacated.members] == ["a", "b", "c"], "the order stays"


def test_fill_takes_the_newcomers_address_and_remembers_the_one_before() -> None:
    """The newcomer itself reports its address."""
    vacated = membership.vacated(membership_of("abc"), identity("b"))
    filled = membership.filled(vacated, identity("b", life=2), "elsewhere:7")
    assert filled.member("b") == Member(
        "b", "elsewhere:7", identity("b", life=2).instance_id, identity("b").instance_id
    )


def test_a_member_that_moved_is_the_same_server() -> None:
    """All quorums stay the same, and nothing else changes."""
    vacated = membership.vacated(membership_of("abc"), identity("b"))
    moved = membership.readdressed(vacated, identity("c"), "elsewhere:7")
    assert moved.member("c") == Member("c", "elsewhere:7", identity("c").instance_id)
    assert moved.identities() == vacated.identities()
    assert moved.members[:2] == vacated.members[:2]


def test_a_removed_name_is_remembered_until_it_is_allowed_or_added() -> None:
    """Not if the server left by itself."""
    left = membership.removed(membership_of("abc"), "c", is_dismissed=False)
    assert (left.dismissed, left.member("c")) == ((), None)
    removed = membership.removed(membership_of("abc"), "c", is_dismissed=True)
    assert removed.dismissed == ("c",)
    assert membership.allowed(removed, "c") == left
    assert membership.added(removed, identity("c", life=2), "c:1").dismissed == ()
    assert membership.allowed(left, "z") == left


def test_the_oldest_removed_name_is_dropped_first() -> None:
    """At the limit, and one past it."""
    names = "abcdefghij"[: DISMISSED_MAXIMUM + 1]
    present = membership_of("z" + names)
    for name in names[:-1]:
        present = membership.removed(present, name, is_dismissed=True)
    assert present.dismissed == tuple(names[:-1])
    present = membership.removed(present, names[-1], is_dismissed=True)
    assert present.dismissed == tuple(names[1:])


def full() -> Membership:
    """A membership with the largest number of members."""
    return Membership(tuple(Member(f"s{n}", "", bytes(16)) for n in range(MEMBERS_MAXIMUM)))


@pytest.mark.parametrize(
    "change",
    [
        lambda: membership.vacated(membership_of("aBc"), identity("b")),
        lambda: membership.readdressed(membership_of("abc"), identity("b", life=2), ""),
        lambda: membership.vacated(membership_of("abc"), identity("b", life=2)),
        lambda: membership.filled(membership_of("abc"), identity("b", life=2), ""),
        lambda: membership.filled(membership_of("abc"), identity("z"), ""),
        lambda: membership.filled(
            membership.vacated(membership_of("abc"), identity("b")), identity("b"), ""
        ),
        lambda: membership.added(membership_of("abc"), identity("b", life=2), ""),
        lambda: membership.added(full(), identity("z"), ""),
        lambda: membership.removed(membership_of("abc"), "z", is_dismissed=True),
        lambda: membership.removed(membership_of("a"), "a", is_dismissed=True),
    ],
)
def test_wrong_changes_are_asserted(change: Callable[[], Membership]) -> None:
    """A member without an instance is not vacated again, one with an instance is not filled, an
    old instance never comes back, and the last member stays.
    """
    with pytest.raises(AssertionError):
        change()


def changed(present: Membership, kind: str, which: int, life: int) -> Membership:
    """A change of this kind, or none if there is nothing to change."""
    filled = present.identities()
    vacant = [member.name for member in present.members if member.instance_id is None]
    if kind == "vacate" and len(filled) > 1:
        return membership.vacated(present, filled[which % len(filled)])
    if kind == "fill" and vacant:
        return membership.filled(present, identity(vacant[which % len(vacant)], life), "x:1")
    if kind == "add":
        name = f"n{which}"
        if present.member(name) is None:
            return membership.added(present, identity(name, life), "x:1")
    if kind == "remove" and len(present.members) > 1:
        name = present.members[which % len(present.members)].name
        return membership.removed(present, name, is_dismissed=bool(which % 2))
    return membership.allowed(present, f"n{which}") if kind == "allow" else present


@given(CHANGES)
def test_any_quorums_of_adjacent_memberships_share_a_server(changes: list[tuple[str, int]]) -> None:
    """This is what the safety of every change rests on."""
    present = membership_of("abc")
    for life, (kind, which) in enumerate(changes, 2):
        following = changed(present, kind, which, life)
        assert len({member.name for member in following.members}) == len(following.members) >= 1
        if len(following.members) <= 5:
            assert not disjoint_quorums(present, following)
        present = following


def disjoint_quorums(one: Membership, other: Membership) -> list[tuple[ServerId, ...]]:
    """The quorums of one membership that have no server in common with a quorum of the other."""
    return [
        chosen
        for chosen in combinations(one.identities(), quorum_size(one))
        if len(set(other.identities()) - set(chosen)) >= quorum_size(other)
    ]


def test_larger_changes_would_not_be_safe() -> None:
    """A change from one instance to another in one step, and two additions in one step."""
    three = membership_of("abc")
    member = Member("c", "c:6000", identity("c", life=2).instance_id)
    assert disjoint_quorums(three, Membership((*three.members[:2], member)))
    assert disjoint_quorums(membership_of("ab"), membership_of("abcd")) == []
    assert disjoint_quorums(membership_of("abc"), membership_of("abcde")) != []
