"""The order of clusters and epochs, and the membership changes between them."""

from itertools import combinations, product

from raftudp.core.consensus.vocabulary import Cluster, Entry, EntryKind, Member, Membership
from raftudp.simulation.checks.epoch_record import EpochRecord, is_before

FIRST = Cluster(b"c" * 16, 1, b"e" * 16)
RECOVERED = FIRST._replace(epoch=2, epoch_id=b"f" * 16)
CREATED_ANEW = Cluster(b"b" * 16, 1, b"g" * 16)
EPOCH_RECORDS = (EpochRecord(FIRST), EpochRecord(RECOVERED), EpochRecord(CREATED_ANEW))


def test_the_order_is_that_of_their_beginnings() -> None:
    """This holds for epochs and for clusters. Cluster IDs have no order. There is no statement
    about equal or unknown ones.
    """
    order = [FIRST, RECOVERED, CREATED_ANEW]
    pairs = product([*order, None], repeat=2)
    assert [pair for pair in pairs if is_before(EPOCH_RECORDS, *pair)] == list(
        combinations(order, 2)
    )


def test_the_first_membership_of_an_epoch_may_be_uncommitted() -> None:
    """The surviving replica has the first membership of its epoch, which is uncommitted.

    It is recovered again, and commits that membership in the next epoch. This changes several
    members at once, as every recovery does, and is no violation.
    """
    members = tuple(Member(name, f"{name}:1", name.encode() * 16) for name in "abc")
    all_of_them = Entry(1, EntryKind.MEMBERSHIP, Membership(members))
    alone = Entry(2, EntryKind.MEMBERSHIP, Membership(members[:1]))
    first = EpochRecord(FIRST)
    assert first.commit(all_of_them, 1) == []
    second = first.next_epoch(RECOVERED, committed=1, last_index=1)
    third = second.next_epoch(RECOVERED._replace(epoch=3), committed=1, last_index=2)
    assert third.commit(alone, 4) == []
    assert third.commit(Entry(4, EntryKind.MEMBERSHIP, Membership(members[1:2])), 4) == []
    assert len(third.commit(Entry(4, EntryKind.MEMBERSHIP, Membership(members)), 4)) == 2
