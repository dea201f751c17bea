"""The safety checks must find violations. Each rule is broken once."""

from collections.abc import Callable, Sequence

import pytest

from raftudp.core.consensus import membership
from raftudp.core.consensus.inputs import MemberRemovalRequested, OpenRequested, ReadRequested
from raftudp.core.consensus.messages import AddressedMessage, RequestVoteResponse
from raftudp.core.consensus.outputs import Outputs, ReadGrant
from raftudp.core.consensus.trace import LOST_WRITES, REMOVED, Action, TraceEvent
from raftudp.core.consensus.vocabulary import (
    Entry,
    EntryKind,
    HardState,
    Member,
    Membership,
    Role,
    ServerId,
)
from raftudp.simulation.checks.epoch_record import EpochRecord
from raftudp.simulation.checks.member_calls import MemberCalls
from raftudp.simulation.checks.membership_rules import (
    HEARD_US_MAXIMUM,
    MembershipChecks,
    check_vacated,
)
from raftudp.simulation.checks.violations import Violation
from raftudp.simulation.planted_bugs.planting import planted
from raftudp.simulation.schedules.scripted_cluster import CLUSTER, ScriptedCluster, opened
from tests.core.consensus.one_server import head_of, identity, membership_of
from tests.simulation.planted_bugs.all_bugs import find_planted_bug

pytestmark = pytest.mark.release

VACANT = membership.vacated(membership_of("abc"), identity("c"))
SWAPPED = Membership(
    (*membership_of("ab").members, Member("c", "c:6000", identity("c", life=2).instance_id))
)


def commit(memberships: Sequence[Membership]) -> None:
    """Check committed memberships that follow on that of a, b and c."""
    epoch_record = EpochRecord(CLUSTER)
    checks = MembershipChecks(lambda _: 0, lambda: 0, rules=True)
    for present in (membership_of("abc"), *memberships):
        found = epoch_record.commit(Entry(2, EntryKind.MEMBERSHIP, present), 2)
        if found:
            checks.check_committed(epoch_record, found)


@pytest.mark.parametrize(
    ("memberships", "check"),
    [
        ([SWAPPED], "memberships"),
        ([membership_of("a")], "memberships"),
        ([membership_of("abcde")], "memberships"),
        (
            [VACANT, membership.removed(VACANT, "c", is_dismissed=False), membership_of("abc")],
            "incarnation",
        ),
    ],
)
def test_wrong_membership_changes_are_found(memberships: list[Membership], check: str) -> None:
    """Only one member may change at a time, and a replaced instance may not return."""
    commit(memberships[:-1])
    with pytest.raises(Violation) as caught:
        commit(memberships)
    assert caught.value.check == check


@pytest.mark.parametrize(
    ("before", "after"),
    [
        (membership_of("abc"), membership_of("abC")),
        (VACANT, Membership((*VACANT.members[:2], VACANT.members[2]._replace(vacated=bytes(16))))),
    ],
)
def test_a_missing_last_instance_is_found(before: Membership, after: Membership) -> None:
    """A member without a running replica keeps the ID of its last instance."""
    with pytest.raises(Violation, match="loses its last instance"):
        check_vacated(before, after)


def test_a_change_that_counts_on_dead_members_is_found() -> None:
    """A leader may not know of a death for a short time, but not for longer."""
    cluster = opened()
    now_us = 0
    state = cluster.machines["a"].state
    checks = MembershipChecks(lambda _: 0, lambda: now_us, rules=True)
    checks.died(cluster.machines["b"].identity)
    entry = Entry(
        2,
        EntryKind.MEMBERSHIP,
        membership.vacated(state.membership, cluster.machines["c"].identity),
    )
    appended = cluster.checks.newest, state, state.log.last_index + 1, entry
    now_us = HEARD_US_MAXIMUM
    checks.check_appended(*appended)
    now_us += 1
    with pytest.raises(Violation, match="guard"):
        checks.check_appended(*appended)


def test_a_replaced_instance_that_is_appended_again_is_found() -> None:
    """That is found before the entry is committed."""
    cluster = opened()
    state = cluster.machines["a"].state
    old = cluster.machines["c"].identity
    whole = state.membership
    cluster.crash("c")
    cluster.start("c")
    cluster.advance(3_000)
    cluster.step("a", MemberRemovalRequested("remove", "c"))
    cluster.advance(1_000)
    assert old in cluster.checks.newest.vacated and state.membership.member("c") is None
    entry = Entry(2, EntryKind.MEMBERSHIP, whole)
    with pytest.raises(Violation, match="is a member again"):
        cluster.checks.membership_checks.check_appended(
            cluster.checks.newest, state, state.log.last_index + 1, entry
        )


def test_allowed_membership_changes_pass() -> None:
    """A member is replaced, another one is added, and one is removed."""
    back = membership.filled(VACANT, identity("c", life=2), "c:6000")
    grown = membership.added(back, identity("d"), "d:6000")
    memberships = [VACANT, back, grown, membership.removed(grown, "b", is_dismissed=True)]
    commit(memberships)
    for before, after in zip([membership_of("abc"), *memberships], memberships, strict=False):
        check_vacated(before, after)


def test_a_candidate_that_is_no_member_is_found() -> None:
    """Only members may campaign."""
    cluster = opened()
    state = cluster.machines["b"].state
    state.role = Role.CANDIDATE
    state.log.append([Entry(2, EntryKind.MEMBERSHIP, membership_of("ac"))])
    with pytest.raises(Violation, match="campaign"):
        cluster.checks.after_step(state, Outputs(trace=(TraceEvent(Action.PRE_CAMPAIGN, 2, 3),)))


def committed_log(cluster: ScriptedCluster) -> list[Entry]:
    """Commit a command on all servers, and return the log."""
    cluster.propose("a", "x")
    cluster.settle()
    cluster.beat()
    return list(cluster.machines["b"].committed)


@pytest.mark.parametrize(
    ("alter", "complaint"),
    [
        (lambda log: [*log, Entry(9, EntryKind.COMMAND, b"more")], "is not committed"),
        (lambda log: log[:-1], "an older snapshot"),
    ],
)
def test_a_wrong_snapshot_is_found(
    alter: Callable[[list[Entry]], list[Entry]], complaint: str
) -> None:
    """A snapshot has committed entries only, and more than its server had committed."""
    cluster = opened()
    head = head_of(alter(committed_log(cluster)))
    state = cluster.machines["b"].state
    state.log.install(head)
    with pytest.raises(Violation, match=complaint):
        cluster.checks.after_step(state, Outputs(installed=head))


def test_a_snapshot_with_other_contents_is_found() -> None:
    """The store that a snapshot gives must equal those of the other servers."""
    cluster = opened()
    cluster.compact("a")
    cluster.forget("c").store.digest = lambda: b"other"
    with pytest.raises(Violation, match="equal states"):
        cluster.advance(3_000)


def test_a_gap_in_the_applied_entries_is_found() -> None:
    """Entries are applied in order, and once."""
    cluster = opened()
    log = committed_log(cluster)
    state = cluster.machines["b"].state
    for index in (len(log), len(log) + 2):
        with pytest.raises(Violation, match="state machine safety"):
            cluster.checks.after_step(state, Outputs(first_committed=index, committed=log[-1:]))


def test_a_second_surviving_replica_in_one_epoch_is_found() -> None:
    """Only one replica may start an epoch."""
    cluster = opened()
    cluster.recover("a")
    state = cluster.machines["b"].state
    state.cluster = cluster.machines["a"].state.cluster
    with pytest.raises(Violation, match="one epoch"):
        cluster.checks.after_step(state, Outputs(trace=(TraceEvent(Action.ADOPT_EPOCH, 3, 4),)))


def test_a_server_that_leaves_its_cluster_is_found() -> None:
    """An instance belongs to one cluster until its end."""
    cluster = opened()
    state = cluster.machines["b"].state
    state.cluster = None
    with pytest.raises(Violation, match="one cluster"):
        cluster.checks.after_step(state, Outputs())


def test_terms_that_decrease_along_a_log_are_found() -> None:
    """No entry has a lower term than the one before it."""
    cluster = opened()
    state = cluster.machines["a"].state
    entry = Entry(1, EntryKind.COMMAND, b"x")
    cluster.checks.epoch_records[-1].leaders[1] = state.identity
    outputs = Outputs(entries=[entry], first_index=state.log.last_index + 1)
    with pytest.raises(Violation, match="log matching"):
        cluster.checks.after_step(state, outputs)


def test_a_second_vote_in_one_term_is_found() -> None:
    """A vote is final, whether or not the core reports it as an event."""
    cluster = opened()
    voter = identity("a")
    one = ServerId("b", b"b" * 16)
    other = ServerId("c", b"c" * 16)
    voter = cluster.machines["a"].identity
    cluster.checks.after_write(voter, Outputs(hard_state=HardState(9, one)))
    with pytest.raises(Violation, match="one vote"):
        cluster.checks.after_write(voter, Outputs(hard_state=HardState(9, other)))
    vote = AddressedMessage(voter, other, CLUSTER, RequestVoteResponse(9, True))
    with pytest.raises(Violation, match="durability"):
        cluster.checks.before_send(vote)


def test_a_read_of_uncommitted_entries_is_found() -> None:
    """The read index is at most the last committed index."""
    cluster = opened()
    cluster.propose("a", "x")
    cluster.step("a")
    state = cluster.machines["a"].state
    seen = cluster.checks._instances[state.identity]
    seen.reads["token"] = cluster.checks.moment()
    with pytest.raises(Violation, match="read index"):
        cluster.checks.after_step(state, Outputs(reads=[ReadGrant("token", None, 99)]))


def test_a_truncation_of_committed_entries_is_found() -> None:
    """Also in a step that commits nothing. Entries after the committed ones may go."""
    cluster = opened()
    committed = len(committed_log(cluster))
    state = cluster.machines["b"].state
    allowed, wrong = (TraceEvent(Action.TRUNCATE, 2, kept) for kept in (committed, committed - 1))
    cluster.checks.after_step(state, Outputs(trace=(allowed,)))
    with pytest.raises(Violation, match="committed truncated"):
        cluster.checks.after_step(state, Outputs(trace=(wrong,)))


def test_an_instance_must_not_end_because_of_lost_writes() -> None:
    """A real replica survives that. Other ends are allowed."""
    cluster = opened()
    state = cluster.machines["b"].state
    lost, removed = (
        Outputs(instance_ended=True, trace=(TraceEvent(Action.OVER, 2, 2, detail=why),))
        for why in (LOST_WRITES, REMOVED)
    )
    with pytest.raises(Violation, match="committed truncated"):
        cluster.checks.after_step(state, lost)
    cluster.checks.after_step(state, removed)


@pytest.mark.parametrize(
    ("name", "outputs", "check"),
    [
        ("b", Outputs(trace=(TraceEvent(Action.BECOME_LEADER, 2, 2),)), "one leader"),
        ("a", Outputs(truncate_after=2), "leader append-only"),
        ("b", Outputs(entries=[Entry(2, EntryKind.COMMAND, b"x")], first_index=9), "leader append"),
    ],
)
def test_a_step_against_the_rules_for_leaders_is_found(
    name: str, outputs: Outputs, check: str
) -> None:
    """A term has one leader. Only it makes entries, and it never removes any."""
    cluster = opened()
    with pytest.raises(Violation) as caught:
        cluster.checks.after_step(cluster.machines[name].state, outputs)
    assert caught.value.check == check


def test_a_leader_that_is_no_member_is_found() -> None:
    """Its votes don't matter then."""
    cluster = opened()
    state = cluster.machines["b"].state
    state.role = Role.LEADER
    state.current_term = 3
    state.log.append([Entry(2, EntryKind.MEMBERSHIP, membership_of("ac"))])
    with pytest.raises(Violation, match="leads, but is no member"):
        cluster.checks.after_step(state, Outputs(trace=(TraceEvent(Action.BECOME_LEADER, 3, 3),)))


def test_a_term_that_is_led_before_it_is_durable_is_found() -> None:
    """After a crash, the server could lead the same term again."""
    cluster = opened()
    cluster.propose("a", "x")
    sent = cluster.take("a", "b")[0]
    with pytest.raises(Violation, match="leads term 3 before it is durable"):
        cluster.checks.before_send(sent._replace(message=sent.message._replace(term=3)))


def test_a_return_to_an_earlier_epoch_is_found() -> None:
    """The epoch of an instance only rises."""
    cluster = opened()
    state = cluster.machines["a"].state
    before = state.cluster
    cluster.recover("a")
    state.cluster = before
    with pytest.raises(Violation, match="one cluster"):
        cluster.checks.after_step(state, Outputs())


def test_a_read_in_an_earlier_epoch_is_found() -> None:
    """The old leader lacks what the new epoch has committed."""
    cluster = opened()
    state = cluster.machines["a"].state
    cluster.cut_off("a", "c")
    cluster.recover("b")
    cluster.time_out("b")
    cluster.step("b", OpenRequested("open"))
    cluster.checks.before_step(state.identity, ReadRequested("token"))
    with pytest.raises(Violation, match="old epoch"):
        cluster.checks.after_step(state, Outputs(reads=[ReadGrant("token", None, 2)]))


def test_a_removal_that_was_only_reported_is_found() -> None:
    """The member is still in the committed membership."""
    calls = MemberCalls(opened().checks)
    with pytest.raises(Violation, match="but never was"), calls.watching("c", removes=True):
        pass


def test_a_removal_counts_in_an_epoch_that_is_not_open_yet() -> None:
    cluster = opened()
    cluster.cut_off("a", "c")
    cluster.recover("b")
    cluster.time_out("b")
    calls = MemberCalls(cluster.checks)
    record = cluster.checks.epoch_records[-1]
    with pytest.raises(Violation, match="but never was"), calls.watching("c", removes=True):
        pass
    with calls.watching("c", removes=True):
        term = record.committed[-1].term
        without = Membership(record.membership.members, ("c",))
        record.commit(Entry(term, EntryKind.MEMBERSHIP, without), term)


def test_an_epoch_that_never_opened_does_not_count_for_later_calls() -> None:
    cluster = opened()
    cluster.cut_off("a", "c")
    for _ in range(2):
        cluster.recover("b")
        cluster.time_out("b")
    record = cluster.checks.newest = cluster.checks.epoch_records[-1]
    term = record.committed[-1].term
    without = Membership(record.membership.members, ("c",))
    record.commit(Entry(term, EntryKind.OPEN, record.cluster), term)
    record.commit(Entry(term, EntryKind.MEMBERSHIP, without), term)
    readmission = MemberCalls(cluster.checks).watching("c", removes=False)
    with pytest.raises(Violation, match="but never was"), readmission:
        pass


# ---- planted bugs in a whole cluster


def test_a_replacement_in_one_step_is_found() -> None:
    """A member's instance may not be replaced in one entry."""
    bug = find_planted_bug("one-step-swap")
    assert bug is not None
    cluster = opened()
    cluster.forget("c")
    with planted(bug), pytest.raises(Violation, match="memberships"):
        cluster.advance(3_000)
