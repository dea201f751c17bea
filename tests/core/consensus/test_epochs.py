"""Recovery and recovery epochs.

See raftudp/core/consensus/MEMBERS.md#lost-quorums-and-recovery-epochs.
"""

import pytest

from raftudp.core.consensus.inputs import (
    CommandsProposed,
    OpenRequested,
    ReadRequested,
    RecoverRequested,
)
from raftudp.core.consensus.membership import vacated
from raftudp.core.consensus.messages import (
    EpochNotice,
    Message,
    RequestPreVote,
    RequestVote,
    RequestVoteResponse,
)
from raftudp.core.consensus.outputs import Refusal
from raftudp.core.consensus.replication_messages import AppendEntries, AppendEntriesResponse
from raftudp.core.consensus.vocabulary import (
    Cluster,
    Entry,
    EntryKind,
    HardState,
    Membership,
    MembershipPosition,
    Role,
)
from raftudp.feature_level import FLOOR
from raftudp.simulation.schedules.scripted_cluster import CLUSTER, opened
from tests.core.consensus.leading import Leading
from tests.core.consensus.one_server import (
    OneServer,
    command,
    identity,
    learner_with,
    membership_entry,
    membership_of,
)

SECOND = CLUSTER._replace(epoch=2, epoch_id=b"the second epoch")
THIRD = CLUSTER._replace(epoch=3, epoch_id=b"the third epoch.")
ELSEWHERE = SECOND._replace(cluster_id=b"another cluster!")
ALONE = membership_of("a")


def survivor() -> OneServer:
    """A follower of term 2 with two entries of that term, one of them committed."""
    one = OneServer()
    one.receive("b", AppendEntries(2, 1, 1, 1, 2, (command(2, b"x"), command(2, b"y"))))
    return one


def recovered() -> OneServer:
    """The server has started the second epoch, and committed its whole log."""
    one = survivor()
    one.give(RecoverRequested("recover", SECOND))
    one.persist()
    return one


def test_a_surviving_server_continues_alone_with_its_whole_log() -> None:
    """Entries that were not committed are committed too. It is the only member."""
    one = survivor()
    outputs = one.give(RecoverRequested("recover", SECOND))
    assert outputs.proposals[0].refusal is None
    assert outputs.joined_cluster == SECOND
    assert outputs.truncate_after is None
    assert outputs.entries[0] == membership_entry(3, ALONE)
    assert outputs.hard_state == HardState(4, one.identity), "its term rose before it campaigned"
    one.persist()
    assert one.state.role is Role.LEADER
    assert [entry.data for entry in one.last.committed[:2]] == [b"y", ALONE]


def test_a_surviving_server_keeps_its_data_although_its_log_has_its_own_vacate() -> None:
    """The recovery commits that entry. The server may have the last copy of the data."""
    one = OneServer()
    vacate = membership_entry(2, vacated(one.state.membership, one.identity))
    one.receive("b", AppendEntries(2, 1, 1, 1, 1, (vacate,)))
    one.give(RecoverRequested("recover", SECOND))
    one.persist()
    assert not one.state.instance_ended
    assert vacate in one.last.committed


def test_a_surviving_server_ends_only_when_its_latest_vacate_is_committed() -> None:
    """It reads the VACATE from before the recovery again, as after a restart."""
    one = OneServer()
    both = membership_of("ab")
    before, after = (vacated(members, one.identity) for members in (one.state.membership, both))
    entries = tuple(membership_entry(2, members) for members in (before, ALONE, both, after))
    one.receive("b", AppendEntries(2, 1, 1, 1, 4, entries))
    assert (one.state.commit_index, one.state.instance_ended) == (4, False)
    assert one.receive("b", AppendEntries(2, 2, 5, 2, 5, ())).instance_ended


@pytest.mark.parametrize("level", [FLOOR - 1, FLOOR])
def test_the_first_command_is_stored_with_the_new_epoch(level: int) -> None:
    """So no crash comes between them. It needs the floor, which comes before it."""
    one = survivor()
    one.state.configuration = one.state.configuration._replace(level=FLOOR, floor=FLOOR)
    one.state.log.append([Entry(2, EntryKind.LEVEL, level)])
    outputs = one.give(RecoverRequested("recover", SECOND, b"first"))
    assert outputs.joined_cluster == SECOND
    assert outputs.entries[-1] == command(4, b"first")
    assert one.state.log.level == FLOOR


def test_removed_names_stay_removed_in_the_new_epoch() -> None:
    """Except the name of the surviving server itself."""
    for dismissed, kept in ((("d", "e"), ("d", "e")), (("d", "a"), ("d",))):
        one = survivor()
        before = Membership(membership_of("abc").members, dismissed)
        entry = membership_entry(2, before)
        one.receive("b", AppendEntries(2, 2, 3, 2, 4, (entry,)))
        one.give(RecoverRequested("recover", SECOND))
        assert one.last.entries[0].data == Membership(ALONE.members, kept)


def test_a_surviving_server_serves_no_client_before_its_epoch_is_open() -> None:
    """The OPEN entry of the epoch before does not count."""
    one = Leading()
    one.give(RecoverRequested("recover", SECOND))
    one.persist()
    one.give(CommandsProposed("t", [b"x"]), ReadRequested("r"))
    assert one.last.proposals[0].refusal is Refusal.NOT_OPEN
    assert one.last.reads[0].refusal is Refusal.NOT_OPEN
    one.give(OpenRequested("open"))
    assert one.last.entries == [Entry(one.state.current_term, EntryKind.OPEN, SECOND)]
    one.persist()
    one.give(CommandsProposed("t", [b"x"]))
    assert one.last.proposals[0].refusal is None


def test_a_leader_that_starts_an_epoch_refuses_waiting_requests() -> None:
    """The reads could return outdated values."""
    one = Leading()
    one.read("r")
    one.give(RecoverRequested("recover", SECOND))
    assert [(grant.token, grant.refusal) for grant in one.last.reads] == [("r", Refusal.NOT_LEADER)]


def test_a_learner_becomes_a_member_by_a_recovery() -> None:
    """If it loses its membership later, the same instance can't become a member again."""
    one = learner_with(membership_entry(1, "bc"), commit_index=1)
    assert one.state.membership_position == MembershipPosition(False, 1, 1)
    one.give(RecoverRequested("recover", SECOND))
    assert one.state.membership_position == MembershipPosition(True, 3, 2)


@pytest.mark.parametrize(
    "cluster",
    [
        CLUSTER._replace(epoch=0),
        CLUSTER._replace(epoch_id=b"same number: no."),
        ELSEWHERE,
        ELSEWHERE._replace(epoch=1),
    ],
)
def test_lower_epochs_and_other_clusters_are_refused(cluster: Cluster) -> None:
    """They change nothing."""
    one = survivor()
    before = (one.state.current_term, one.state.log.last_index, one.state.role)
    one.give(RecoverRequested("recover", cluster))
    assert one.last.proposals[0].refusal is Refusal.OTHER_EPOCH
    assert (one.state.current_term, one.state.log.last_index, one.state.role) == before
    assert one.state.cluster == CLUSTER
    higher = recovered()
    higher.give(RecoverRequested("recover", CLUSTER))
    assert higher.last.proposals[0].refusal is Refusal.OTHER_EPOCH


def test_an_empty_server_can_not_be_recovered_from() -> None:
    """It has no data."""
    one = OneServer(has_cluster=False)
    one.give(RecoverRequested("recover", SECOND))
    assert one.last.proposals[0].refusal is Refusal.EMPTY
    assert one.state.role is Role.EMPTY


def test_a_recovery_can_be_repeated() -> None:
    """The administrator's command repeats it until it gets an answer."""
    one = recovered()
    before = (one.state.current_term, one.state.log.last_index, one.state.commit_index)
    one.give(RecoverRequested("again", SECOND))
    assert one.last.proposals[0].refusal is None
    assert one.last.joined_cluster is None
    assert (one.state.current_term, one.state.log.last_index, one.state.commit_index) == before
    assert one.state.role is Role.LEADER


def test_a_second_recovery_has_a_higher_epoch() -> None:
    """The marker file decides which one counts."""
    one = recovered()
    one.give(RecoverRequested("recover", THIRD))
    assert one.state.cluster == THIRD
    assert [entry.data for entry in one.last.entries if isinstance(entry.data, Membership)] == [
        ALONE
    ]


@pytest.mark.parametrize(
    "message",
    [
        AppendEntries(9, 1, 3, 2, 3, (command(9),)),
        AppendEntriesResponse(9, 1, True, 3, 0, 0, 0),
        RequestVote(9, 9, 9),
        RequestPreVote(9, 1, 9, 9),
        RequestVoteResponse(9, True),
    ],
)
def test_messages_of_other_epochs_are_ignored(message: Message) -> None:
    """Of an older one, and of a newer one that is not known to be open."""
    for one, cluster in ((recovered(), CLUSTER), (survivor(), SECOND), (survivor(), ELSEWHERE)):
        before = (one.state.current_term, one.state.log.last_index)
        outputs = one.receive("b", message, cluster=cluster)
        assert outputs.misaddressed == 1
        assert (one.state.current_term, one.state.log.last_index) == before


@pytest.mark.parametrize("is_open", [True, False])
@pytest.mark.parametrize("is_discovering", [True, False])
def test_servers_in_an_old_epoch_are_told_when_the_new_one_is_open(
    is_discovering: bool, is_open: bool
) -> None:
    """Before that, they may have the last copy of the data."""
    one = recovered()
    if is_open:
        one.give(OpenRequested("open"))
        one.persist()
    if is_discovering:
        one.greet(identity("b"), MembershipPosition(True, 1, 1))
    else:
        one.receive("b", AppendEntries(9, 1, 3, 2, 3, ()), cluster=CLUSTER)
    assert one.sent(EpochNotice) == ([EpochNotice()] if is_open else [])
    assert [addressed.cluster for addressed in one.last.messages] == ([SECOND] if is_open else [])
    one.receive("b", AppendEntries(9, 1, 3, 2, 3, ()), cluster=THIRD)
    assert one.sent(EpochNotice) == []
    one.receive("b", AppendEntries(9, 1, 3, 2, 3, ()), cluster=ELSEWHERE)
    assert one.sent(EpochNotice) == []


@pytest.mark.parametrize(
    ("cluster", "instance_ended"),
    [(CLUSTER, False), (SECOND, True), (THIRD, True), (ELSEWHERE, False)],
)
def test_a_server_in_an_old_epoch_restarts_empty(cluster: Cluster, instance_ended: bool) -> None:
    """It ignores lower epochs, its own one, and those of other clusters."""
    assert survivor().receive("b", EpochNotice(), cluster=cluster).instance_ended == instance_ended
    assert not recovered().receive("b", EpochNotice(), cluster=CLUSTER).instance_ended


def test_two_servers_of_one_epoch_can_not_meet_in_the_next() -> None:
    """An empty server in the new epoch is a new name, and is added like any other."""
    cluster = opened()
    cluster.propose("a", "x")
    cluster.settle()
    cluster.beat()
    cluster.forget("b")
    cluster.forget("c")
    cluster.advance(1_500)
    cluster.recover("a")
    cluster.settle()
    cluster.advance(200)
    assert cluster.role("a") is Role.LEADER
    cluster.open()
    cluster.advance(3_000)
    identities = {machine.identity for machine in cluster.machines.values()}
    assert set(cluster.status("a").membership.identities()) == identities
    assert {cluster.status(name).commit_index for name in "abc"} == {
        cluster.status("a").commit_index
    }
    assert all(cluster.commands(name) == [b"x"] for name in "abc")
