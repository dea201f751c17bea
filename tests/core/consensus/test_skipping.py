"""A command that runs out of memory is skipped on all servers or on none."""

import pytest

from raftudp.common.old_data.levels import SKIPS
from raftudp.core.consensus.inputs import EntriesApplied, SkipRequested
from raftudp.core.consensus.outputs import Proposal, Refusal
from raftudp.core.consensus.replication_messages import AppendEntries
from raftudp.core.consensus.skipping import Applicable
from raftudp.core.consensus.vocabulary import Entry, EntryKind, Skip
from tests.core.consensus.leading import Leading
from tests.core.consensus.one_server import OneServer, command

SKIP = Entry(2, EntryKind.SKIP, Skip(2))


def test_a_follower_that_lags_waits_for_the_skip() -> None:
    """It knows that the command is committed before it has the entry that skips it."""
    one = OneServer(level=SKIPS, machine=1)
    one.receive("b", AppendEntries(2, 1, 1, 1, 3, (command(2),)))
    assert one.state.commit_index == 2 and one.server.applicable(1) == Applicable()
    one.receive("b", AppendEntries(2, 2, 2, 2, 9, (SKIP,)))
    assert one.server.applicable(1) == Applicable([command(2), SKIP], is_skipped=True)


def test_a_truncated_skip_does_not_count() -> None:
    """The next leader had enough memory."""
    one = OneServer(level=SKIPS, machine=1)
    one.receive("b", AppendEntries(2, 1, 1, 1, 1, (command(2), SKIP)))
    one.receive("c", AppendEntries(3, 1, 2, 2, 3, (command(3),)))
    assert one.server.applicable(1) == Applicable([command(2), command(3)])


def test_the_leader_skips_without_waiting_for_all_members() -> None:
    """Until the skip is committed, no follower learns that the command is."""
    one = Leading(level=SKIPS, machine=1)
    one.propose(b"huge")
    one.persist()
    index = one.state.log.last_index
    one.acknowledge("b", level=SKIPS)
    one.give(EntriesApplied(index - 1, has_failed=True), SkipRequested("token", index))
    assert one.last.proposals == [Proposal("token", Refusal.NOT_READY, index=5, term=2)]
    assert [entry.data for entry in one.last.entries] == [Skip(index)]
    one.wait(one.state.configuration.heartbeat_ms)
    assert one.state.commit_index == index
    assert {message.leader_commit for message in one.sent(AppendEntries)} == {index - 1}
    assert one.server.applicable(index - 1) == Applicable()


@pytest.mark.parametrize(("named", "skips"), [(2, []), (3, [3]), (4, [])])
def test_only_a_skip_that_names_the_failed_command_skips_it(named: int, skips: list[int]) -> None:
    """The command is from an earlier term, so only an administrator can decide."""
    one = OneServer(level=SKIPS, machine=1)
    one.receive("b", AppendEntries(2, 1, 1, 1, 3, (command(2), command(2))))
    one.give(EntriesApplied(2, has_failed=True))
    one.win()

    one.give(SkipRequested("token", named))

    assert list(one.state.log.skips) == skips


def test_a_new_leader_waits_until_a_truncated_skip_cannot_return() -> None:
    """Another server may still have the SKIP entry, and win an election (paper, figure 8)."""
    one = Leading("abcde", level=SKIPS, machine=1)
    one.propose(b"huge")
    one.persist()
    index = one.state.log.last_index
    term = one.state.current_term
    for name in "bcde":
        one.acknowledge(name, level=SKIPS)
    one.give(EntriesApplied(index - 1, has_failed=True))
    assert index in one.state.log.skips
    one.receive("c", AppendEntries(term + 1, 1, index, term, index - 1, (command(term + 1),)))
    one.win()
    assert one.state.commit_index == index and not one.state.log.skips
    assert one.server.applicable(index - 1) == Applicable()
    one.replicate("cd", level=SKIPS)
    assert one.server.applicable(index - 1).entries[0] == command(term, b"huge")


def test_a_command_that_is_left_out_is_not_skipped_again() -> None:
    """After the first SKIP entry, all servers would believe that they had executed it."""
    one = OneServer(level=SKIPS, machine=1)
    level = Entry(2, EntryKind.LEVEL, SKIPS)
    one.receive("b", AppendEntries(2, 1, 1, 1, 3, (command(2), command(2), level, SKIP)))
    one.give(EntriesApplied(2, has_failed=True))
    one.win()
    one.give(SkipRequested("token", 3))
    assert one.state.log.skips == {2: 5}
