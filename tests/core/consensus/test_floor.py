"""A leader raises its log to the floor."""

from functools import partial

import pytest

from raftudp.core.consensus.inputs import (
    OpenRequested,
    ReadRequested,
    RecoverRequested,
)
from raftudp.core.consensus.membership import vacated
from raftudp.core.consensus.outputs import ReadGrant, Refusal
from raftudp.core.consensus.replication_messages import AppendEntries
from raftudp.core.consensus.vocabulary import Entry, EntryKind
from raftudp.feature_level import FLOOR
from tests.core.consensus.one_server import OneServer, command, identity


@pytest.fixture
def one() -> OneServer:
    return OneServer(level=FLOOR, floor=FLOOR)


def open_earlier(one: OneServer) -> None:
    """An earlier release has opened the cluster."""
    one.receive("b", AppendEntries(2, 1, 1, 1, 2, (Entry(2, EntryKind.OPEN, one.state.cluster),)))


def test_the_first_new_leader_raises_the_level_to_the_floor(one: OneServer) -> None:
    """A majority is enough, and the next leader adds no second entry."""
    open_earlier(one)
    assert [entry.kind for entry in one.win().entries] == [EntryKind.NOOP, EntryKind.LEVEL]
    one.replicate("b", level=FLOOR)
    assert one.state.log.level_at(one.state.commit_index) == FLOOR
    one.follow(term=one.state.current_term + 1)
    assert [entry.kind for entry in one.win().entries] == [EntryKind.NOOP]


@pytest.mark.parametrize(("epoch", "is_compacted"), [(1, False), (2, False), (2, True)])
@pytest.mark.parametrize("level_of_c", [None, FLOOR, FLOOR + 1])
def test_a_new_cluster_opens_with_the_level_of_all_members(
    level_of_c: int | None, epoch: int, is_compacted: bool
) -> None:
    """If one stays silent, that is the floor. After a total loss, the epoch is above 1."""
    one = OneServer(level=FLOOR + 1, floor=FLOOR)
    request = OpenRequested("open", level=FLOOR + 1)
    one.state.cluster = one.state.cluster._replace(epoch=epoch)
    one.receive = partial(one.receive, cluster=one.state.cluster)
    one.win()
    one.replicate("b", level=FLOOR + 1)
    if is_compacted:
        one.state.log.compact(one.state.commit_index)
    assert one.give(request).proposals[0].refusal is Refusal.NOT_READY
    if level_of_c:
        one.acknowledge("c", level=level_of_c)
    else:
        for _ in range(41):
            one.wait(50)
            one.acknowledge("b", level=FLOOR + 1)
    assert [entry.kind for entry in one.give(request).entries] == [EntryKind.LEVEL, EntryKind.OPEN]
    assert one.state.log.level == (level_of_c or FLOOR)


@pytest.mark.parametrize("log", ["not opened", "opened", "compacted"])
def test_a_recovery_keeps_its_level(log: str) -> None:
    """The other members may return with the previous release."""
    one = OneServer(level=FLOOR + 1, floor=FLOOR)
    if log != "not opened":
        open_earlier(one)
    one.give(RecoverRequested("recover", one.state.cluster._replace(epoch=2)))
    one.persist()
    if log == "compacted":
        one.state.log.compact(one.state.commit_index)
    outputs = one.give(OpenRequested("open", level=FLOOR + 1))
    assert [entry.kind for entry in outputs.entries] == [EntryKind.OPEN]
    assert one.state.log.level == FLOOR


def test_a_vacant_member_keeps_a_new_cluster_at_the_floor() -> None:
    """It has restarted empty during the creation, and may run the previous release."""
    one = OneServer(level=FLOOR + 1, floor=FLOOR)
    entry = Entry(2, EntryKind.MEMBERSHIP, vacated(one.state.membership, identity("c")))
    one.receive("b", AppendEntries(2, 1, 1, 1, 2, (entry,)))
    one.win()
    for _ in range(41):
        one.wait(50)
        one.replicate("b", level=FLOOR + 1)
    one.give(OpenRequested("open", level=FLOOR + 1))
    assert one.state.log.level == FLOOR


def test_no_read_comes_before_the_floor(one: OneServer) -> None:
    """Also if a follower acknowledges the NOOP alone."""
    open_earlier(one)
    one.win()
    one.persist()
    one.give(ReadRequested("read"))
    for _ in range(2):
        one.acknowledge("b", level=FLOOR, match_index=3)
        assert not one.last.reads
    for _ in range(2):
        one.acknowledge("b", level=FLOOR)
    assert one.last.reads == [ReadGrant("read", None, 4)]


def test_parts_of_an_earlier_leader_are_forwarded_as_they_are(one: OneServer) -> None:
    """The NOOP ends the incomplete command, so no later command is joined with it."""
    part = Entry(2, EntryKind.COMMAND_PART, b"part")
    one.receive("b", AppendEntries(2, 1, 1, 1, 1, (part, command(2), part)))
    first = one.win().entries
    one.acknowledge("c", level=FLOOR, match_index=1)
    assert one.sent(AppendEntries, to="c")[0].entries == (part, command(2), part, *first)
