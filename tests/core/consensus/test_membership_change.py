"""The rules by which a leader changes the membership.

See raftudp/core/consensus/README.md#rules-for-membership-changes.
"""

import pytest

from raftudp.core.consensus import membership
from raftudp.core.consensus.inputs import MemberRemovalRequested, TransferRequested
from raftudp.core.consensus.messages import Removed
from raftudp.core.consensus.replication_messages import AppendEntries
from raftudp.core.consensus.trace import Action
from raftudp.core.consensus.vocabulary import Entry, EntryKind, MembershipPosition, Role
from tests.core.consensus.leading import (
    ELECTION_TIMEOUT_MS,
    HEARTBEAT_MS,
    Leading,
    changes,
    vacating,
)
from tests.core.consensus.one_server import (
    SECOND_C,
    OneServer,
    command,
    identity,
    membership_entry,
    membership_of,
)

# ---- when nothing may be changed


def test_no_change_before_the_leader_has_committed_an_entry_of_its_own_term() -> None:
    """Otherwise two leaders could make two changes whose quorums share no server.

    See raftudp/core/consensus/SCHEDULES.md#change-before-an-own-term-commit.
    """
    one = Leading()
    one.receive("c", AppendEntries(3, 1, 3, 2, 3, ()))
    one.win()
    assert one.state.current_term == 4
    one.returns("c")
    own = one.state.log.last_index
    for _ in range(40):
        one.time_out()
        one.acknowledge("b", match_index=own - 1)
        one.acknowledge(SECOND_C, match_index=own - 1)
        for receiver, challenge in one.challenges[-1:]:
            one.prove(receiver, challenge)
    assert one.state.role is Role.LEADER
    assert one.state.commit_index < own
    assert one.changes() == []
    one.until(Action.VACATE)
    assert one.state.commit_index >= own


def test_one_uncommitted_membership_at_a_time() -> None:
    """Other changes wait."""
    one = Leading("abcde")
    one.returns("c")
    one.returns("d")
    one.until(Action.VACATE, is_answered=False)
    one.give(MemberRemovalRequested("out", "e"))
    assert changes(one) == ["a b -c d e"]
    index = one.state.log.membership_index
    for _ in range(8):
        one.time_out()
        one.replicate("be", match_index=index - 1)
    assert changes(one) == ["a b -c d e"]
    one.beat()
    one.beats(200)
    assert changes(one)[1] == "a b -c -d e"


def test_no_change_during_a_leadership_transfer() -> None:
    """The target would need it too."""
    one = Leading()
    one.returns("c")
    one.beats(500)
    one.give(TransferRequested("t", "b"))
    one.beats(500)
    assert changes(one) == []
    one.until(Action.VACATE)


@pytest.mark.parametrize("is_behind", [True, False])
def test_vacate_needs_a_quorum_of_the_new_membership(is_behind: bool) -> None:
    """Its members have an instance, answered within an election timeout, and are caught up."""
    one = Leading("abcd")
    one.falls_silent("b")
    behind = one.state.log.last_index
    one.propose(b"x")
    one.beat()
    assert one.state.commit_index == behind + 1, "by a, c and d"
    one.returns("c")
    for _ in range(11 if not is_behind else 40):
        one.beat()
        if is_behind:
            one.acknowledge("b", match_index=behind)
    assert one.state.role is Role.LEADER
    assert changes(one) == []
    one.answering.add(identity("b"))
    one.until(Action.VACATE)


# ---- return


def test_vacate_only_once_the_predecessor_has_been_silent_for_an_election_timeout() -> None:
    """It happens at the first heartbeat after that."""
    one = Leading()
    silent_since_us = one.now_us
    one.beat()
    heard_us = one.state.as_leader.progress[identity("c")].last_heard_us
    one.returns("c")
    one.until(Action.VACATE)
    assert heard_us is not None and silent_since_us <= heard_us
    silence_ms = (one.now_us - heard_us) // 1_000
    assert ELECTION_TIMEOUT_MS < silence_ms <= ELECTION_TIMEOUT_MS + HEARTBEAT_MS
    assert changes(one) == ["a b -c"]


def test_vacate_only_if_the_newcomer_proved_itself_after_the_predecessor_was_heard_last() -> None:
    """An earlier answer may come from an instance that the predecessor has replaced."""
    one = Leading()
    one.joins(SECOND_C)
    one.beats(400)
    assert one.state.as_leader.newcomers["c"].proved_us > 0
    one.proving.clear()
    one.beats(200)
    one.falls_silent("c")
    one.beats(2_000)
    assert changes(one) == []
    one.proving.add(SECOND_C)
    one.until(Action.VACATE)


def test_two_instances_that_answer_are_reported() -> None:
    """Once. Nothing is changed."""
    one = Leading()
    one.joins(SECOND_C)
    one.beats(3_000)
    assert one.actions == [Action.DUPLICATE_IDENTITY]
    assert one.changes() == []
    assert SECOND_C not in one.state.as_leader.progress


def test_a_silent_member_keeps_its_instance() -> None:
    """Until it returns or is removed."""
    one = Leading()
    one.falls_silent("c")
    one.beats(5_000)
    assert one.changes() == []


def test_fill_only_when_caught_up() -> None:
    """The newcomer answers each challenge, but has no data."""
    one = vacating()
    one.answering.remove(SECOND_C)
    one.beats(1_500)
    assert changes(one) == ["a b -c"]
    one.answering.add(SECOND_C)
    one.until(Action.FILL)
    assert changes(one) == ["a b -c", "a b c'2"]


def test_a_newcomer_without_the_vacate_is_not_caught_up() -> None:
    """Although it has everything that was committed before.

    It must know that its predecessor was removed.
    """
    one = vacating(is_answered=False)
    vacate = one.state.log.membership_index
    one.answering.clear()
    one.beat()
    one.acknowledge(SECOND_C, match_index=vacate - 1)
    assert one.state.as_leader.progress[SECOND_C].caught_up_us is not None
    one.acknowledge("b")
    assert one.state.commit_index >= vacate
    one.beat()
    assert Action.CAUGHT_UP not in one.actions
    one.answering |= {identity("b"), SECOND_C}
    one.until(Action.CAUGHT_UP)
    assert one.state.as_leader.progress[SECOND_C].match_index >= vacate


def test_fill_only_after_a_second_fresh_challenge() -> None:
    """The answer shows that the newcomer runs after it has caught up.

    Replayed answers show nothing.
    """
    one = vacating()
    one.proving.clear()
    old = [challenge for _, challenge in one.challenges]
    one.until(Action.CAUGHT_UP)
    caught_up_us = one.state.as_leader.newcomers["c"].caught_up_us
    fresh = one.challenges[-1]
    for _ in range(4):
        one.beat()
        for challenge in old:
            one.prove(SECOND_C, challenge)
        one.greet(SECOND_C)
    assert changes(one) == ["a b -c"]
    one.prove(*fresh)
    one.beat()
    assert changes(one) == ["a b -c", "a b c'2"]
    assert (
        one.state.as_leader.newcomers == {}
        or one.state.as_leader.newcomers["c"].proved_us >= caught_up_us
    )


def test_a_server_counts_only_after_fill() -> None:
    """The acknowledgement of a learner commits nothing."""
    one = vacating()
    one.until(Action.CAUGHT_UP)
    index = one.propose(b"x").proposals[0].index
    one.persist()
    one.acknowledge(SECOND_C)
    assert one.state.commit_index < index
    one.acknowledge("b")
    one.until(Action.FILL)
    one.persist()
    one.acknowledge(SECOND_C)
    assert one.state.commit_index == one.state.log.last_index


def test_an_old_instance_never_becomes_a_member_again() -> None:
    """Neither discovery messages nor answers change that.

    It learns that it was replaced. See
    raftudp/core/consensus/SCHEDULES.md#fill-a-vacated-instance-again.
    """
    one = vacating()
    one.ends(SECOND_C)
    first = identity("c")
    one.beats(ELECTION_TIMEOUT_MS + 100)
    one.joins(first)
    one.beats(400)
    assert all(newcomer.identity != first for newcomer in one.state.as_leader.newcomers.values())
    one.greet(first, MembershipPosition(True, 0, 0))
    assert one.sent(Removed) == [Removed(2, one.state.commit_index)]
    one.beats(2_000)
    assert changes(one) == ["a b -c"]
    assert first not in one.state.as_leader.progress


@pytest.mark.parametrize("index", [3, 4])
def test_a_server_that_reads_its_own_vacate_restarts_empty(index: int) -> None:
    """When the entry is committed, and not before."""
    one = OneServer()
    vacated = membership.vacated(membership_of("abc"), identity("a"))
    entries = (Entry(2, EntryKind.NOOP, b""), command(2), membership_entry(2, vacated))
    one.receive("b", AppendEntries(2, 1, 1, 1, index, entries))
    assert one.last.instance_ended == (index == 4)
    if not one.last.instance_ended:
        assert one.state.role is Role.LEARNER
