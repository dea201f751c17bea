"""Snapshots for followers that lack what the log holds no more (paper, section 7, figure 13)."""

import pytest

from raftudp.core.consensus import membership
from raftudp.core.consensus.inputs import (
    LogCompacted,
    PathMeasured,
    SnapshotArrived,
    SnapshotDamaged,
    SnapshotProduced,
)
from raftudp.core.consensus.outputs import PieceReceived
from raftudp.core.consensus.progress import Mode
from raftudp.core.consensus.replication_messages import (
    AppendEntries,
    AppendEntriesResponse,
    InstallSnapshot,
    PiecesReceived,
)
from raftudp.core.consensus.trace import Action
from raftudp.core.consensus.vocabulary import Entry, EntryKind, Role, SnapshotHead
from raftudp.limits import SNAPSHOT_PIECE_OVERHEAD_BYTES
from raftudp.simulation.schedules.scripted_cluster import CLUSTER, opened
from tests.core.consensus.leading import Leading
from tests.core.consensus.one_server import (
    BODY_BYTES,
    OneServer,
    command,
    follower_of,
    head_of,
    identity,
    membership_entry,
    membership_of,
)

CREATING = membership_entry(1, "abc")
OPEN = Entry(2, EntryKind.OPEN, CLUSTER)
COMMITTED = [CREATING, Entry(2, EntryKind.NOOP, b""), OPEN, command(2), command(2), command(2)]
HEAD = head_of(COMMITTED)


def piece(number: int = 0, term: int = 2, round_: int = 7, snapshot: int = 1) -> InstallSnapshot:
    """A piece of b's snapshot up to index 6, in three pieces."""
    return InstallSnapshot(term, round_, HEAD.index, snapshot, number, 3, b"data")


def arrived(head: SnapshotHead = HEAD, snapshot: int = 1) -> SnapshotArrived:
    """All pieces of b's are here."""
    return SnapshotArrived(identity("b"), snapshot, head)


def receiving() -> OneServer:
    """A follower with a first piece from b."""
    one = OneServer()
    one.receive("b", piece())
    return one


# ---- the follower's side


def test_each_piece_is_handed_on_once_and_answered_together() -> None:
    """The answer names the latest round, and what is missing."""
    one = OneServer(has_cluster=False)
    one.receive("b", piece(0, round_=3), piece(2, round_=5), piece(2, round_=4), piece(0, round_=3))
    assert one.last.pieces_received == [
        PieceReceived(identity("b"), piece(0, round_=3)),
        PieceReceived(identity("b"), piece(2, round_=5)),
    ]
    assert one.sent(PiecesReceived) == [PiecesReceived(2, 5, 1, 1, (2, 3, 2, 3))]
    assert one.state.role is Role.LEARNER, "a piece binds as AppendEntries do"
    assert one.state.leader == identity("b")


def test_a_follower_is_not_caught_up_before_its_snapshot_is_installed() -> None:
    one = receiving()
    assert not one.status().is_caught_up
    one.give(arrived())
    assert one.status().is_caught_up and one.state.snapshots.incoming is None


def test_a_piece_is_a_heartbeat() -> None:
    """The follower puts its election off."""
    one = receiving()
    for _ in range(20):
        one.now_us += 100_000
        one.receive("b", piece())
    assert one.state.role is Role.FOLLOWER


def test_a_piece_of_an_earlier_term_is_refused() -> None:
    """And deposes who sent it."""
    one = follower_of("c", term=3)
    one.receive("b", piece())
    (answer,) = one.sent(AppendEntriesResponse)
    assert (answer.term, answer.success) == (3, False)
    assert one.last.pieces_received == []
    assert one.state.snapshots.incoming is None


def test_a_snapshot_of_what_is_committed_here_is_not_taken() -> None:
    """It is acknowledged as held, so that the leader goes on with entries."""
    one = OneServer()
    one.receive("b", AppendEntries(2, 1, 1, 1, 6, tuple(COMMITTED[1:])))
    one.receive("b", piece())
    assert one.sent(AppendEntriesResponse) == [AppendEntriesResponse(2, 7, True, 6, 0, 0, 0)]
    assert one.last.pieces_received == []
    assert one.give(arrived()).installed is None


def test_a_transfer_ends_if_entries_overtake_it() -> None:
    """The snapshot would take the store back to an earlier state."""
    one = receiving()
    one.receive("b", AppendEntries(2, 7, 1, 1, 7, (*COMMITTED[1:], command(2))))
    one.receive("b", piece(1))
    assert one.sent(AppendEntriesResponse) == [AppendEntriesResponse(2, 7, True, 6, 0, 0, 0)]
    assert one.last.pieces_received == one.sent(PiecesReceived) == []
    assert one.give(arrived()).installed is None
    assert one.state.commit_index == 7


def test_a_whole_snapshot_takes_the_place_of_a_log_that_it_goes_beyond() -> None:
    """Rule 7: everything is discarded. The membership and the opening are the snapshot's."""
    one = receiving()
    one.give(arrived())
    assert one.last.installed == HEAD
    assert (one.last.truncate_after, one.last.entries, list(one.last.committed)) == (None, [], [])
    assert one.sent(AppendEntriesResponse) == [AppendEntriesResponse(2, 7, True, 6, 0, 0, 0)]
    state = one.state
    assert (state.log.base, state.commit_index, state.delivered_index) == (HEAD, 6, 6)
    assert state.is_open
    assert (state.membership, state.log.membership_index) == (membership_of("abc"), 1)
    one.receive("b", AppendEntries(2, 8, 6, 2, 7, (command(2, b"next"),)))
    assert (one.last.first_index, one.last.first_committed) == (7, 7)
    assert one.last.committed == [command(2, b"next")]


def test_what_follows_the_snapshot_in_a_log_that_agrees_is_kept() -> None:
    """Rule 6; and is written anew behind it."""
    one = OneServer()
    following = command(2, b"kept")
    one.receive("b", AppendEntries(2, 1, 1, 1, 1, (*COMMITTED[1:], following)))
    one.receive("b", piece())
    one.give(arrived())
    assert one.last.installed == HEAD
    assert (one.last.first_index, one.last.entries) == (7, [following])
    assert one.state.log.last_index == 7
    assert one.state.commit_index == 6


def test_a_log_that_conflicts_with_the_snapshot_is_dropped() -> None:
    """All of it: its entries are of a leader that was deposed."""
    one = follower_of("c", terms=[2] * 9)
    one.receive("b", piece(term=3))
    conflicting = HEAD._replace(term=3)
    one.give(arrived(conflicting))
    assert one.last.installed == conflicting
    assert one.last.entries == []
    assert (one.state.log.last_index, one.state.log.last_term) == (6, 3)


def test_a_snapshot_never_takes_a_server_back() -> None:
    """The log has come further while the pieces came."""
    one = receiving()
    one.receive("b", AppendEntries(2, 8, 1, 1, 6, tuple(COMMITTED[1:])))
    one.give(arrived())
    assert one.last.installed is None
    assert (one.state.log.base.index, one.state.commit_index) == (0, 6)


@pytest.mark.parametrize(
    "other",
    [
        arrived(snapshot=2),
        SnapshotArrived(identity("c"), 1, HEAD),
        arrived(HEAD._replace(index=5)),
    ],
)
def test_a_snapshot_that_is_not_the_one_that_was_coming_is_not_installed(
    other: SnapshotArrived,
) -> None:
    """Another number, another leader, another end."""
    one = receiving()
    assert one.give(other).installed is None
    assert one.state.log.base.index == 0


def test_a_snapshot_is_installed_after_a_change_of_leader() -> None:
    """What it stands for is committed. Only its sender is told, if it still leads."""
    one = receiving()
    one.receive("c", AppendEntries(3, 1, 9, 3, 1, ()))
    one.give(arrived())
    assert one.last.installed == HEAD
    assert one.last.messages == []
    candidate = receiving()
    candidate.campaign()
    candidate.give(arrived())
    assert candidate.last.installed == HEAD
    assert candidate.state.role is Role.FOLLOWER


def test_an_answer_names_no_round_of_an_earlier_term() -> None:
    """Its sender was restarted, leads again, and may come to a round of that number once more."""
    one = receiving()
    one.receive("b", AppendEntries(3, 1, 9, 3, 1, ()))
    one.give(arrived())
    assert one.sent(AppendEntriesResponse, to="b") == [
        AppendEntriesResponse(3, 0, True, HEAD.index, 0, 0, 0)
    ]


def test_a_newer_snapshot_of_the_leader_replaces_the_one_that_was_coming() -> None:
    """A late piece of the older one does not come back."""
    one = receiving()
    one.receive("b", piece(1, snapshot=2), piece(1))
    assert [received.message.snapshot for received in one.last.pieces_received] == [2]
    assert one.sent(PiecesReceived)[0].snapshot == 2
    assert one.give(arrived()).installed is None


def test_a_late_piece_of_an_installed_snapshot_does_not_end_the_next_transfer() -> None:
    """The next snapshot is whole, and being loaded; nobody would send its pieces once more."""
    one = receiving()
    one.give(arrived())
    later = HEAD._replace(index=9, term=2)
    for number in range(3):
        one.receive("b", piece(number, snapshot=2)._replace(index=later.index))
    one.receive("b", piece(1))
    assert one.sent(AppendEntriesResponse) == [AppendEntriesResponse(2, 7, True, 6, 0, 0, 0)]
    assert one.give(arrived(later, snapshot=2)).installed == later


def test_a_damaged_snapshot_is_requested_again_from_the_first_piece() -> None:
    """The answer to the next piece says that none is here."""
    one = receiving()
    one.give(SnapshotDamaged(identity("b"), 1))
    one.receive("b", piece(2, round_=9))
    assert one.last.pieces_received == [PieceReceived(identity("b"), piece(2, round_=9))]
    assert one.sent(PiecesReceived) == [PiecesReceived(2, 9, 1, 0, (2, 3))]


def test_a_snapshot_without_a_slot_for_the_server_makes_it_a_learner() -> None:
    """And one that remembers it as vacated ends it."""
    one = receiving()
    one.give(arrived(HEAD._replace(membership=membership_of("bcd"))))
    assert one.state.role is Role.LEARNER
    vacated = membership.vacated(membership_of("abc"), identity("a"))
    assert receiving().give(arrived(HEAD._replace(membership=vacated))).instance_ended


# ---- the leader's side


def leading() -> tuple[Leading, int]:
    """A leader that has compacted all but the last of its entries; b lacks them, c does not."""
    one = Leading()
    one.falls_silent("b")
    one.propose(*(b"%d" % n for n in range(8)))
    one.beat()
    one.give(LogCompacted(one.state.log.last_index - 1))
    progress = one.state.as_leader.progress[identity("b")]
    one.receive("b", one.rejection(progress.next_index - 1, 3))
    one.beat()
    return one, one.state.log.base.index


def test_a_follower_that_lacks_what_was_compacted_is_sent_a_snapshot() -> None:
    """The runtime is asked for one; heartbeats go on, and carry no entries."""
    one, base = leading()
    assert one.state.as_leader.progress[identity("b")].mode is Mode.SNAPSHOT
    one.time_out()
    assert one.last.wants_snapshot
    assert not one.last.pieces
    assert [len(message.entries) for message in one.sent(AppendEntries, "b")] == [0]
    one.give(SnapshotProduced(1, base, 1_700, 800, False))
    assert not one.last.wants_snapshot
    assert [(p.receiver, p.message.number, p.pieces, p.message.count) for p in one.last.pieces] == [
        (identity("b"), 0, 2, 0),
    ]
    one.give(SnapshotProduced(1, base, 2_000, 800, True))
    assert [(p.message.number, p.message.count) for p in one.last.pieces] == [(2, 3)]
    assert {p.message.round for p in one.last.pieces} == {one.state.replication.round}
    one.receive("b", AppendEntriesResponse(2, one.state.replication.round, True, base, 0, 0, 0))
    assert one.state.as_leader.progress[identity("b")].mode is Mode.REPLICATE
    (message,) = one.sent(AppendEntries, "b")
    assert (message.previous_log_index, len(message.entries)) == (base, 1)


def test_a_snapshot_that_ends_before_the_log_begins_is_of_no_use() -> None:
    """At the log's base, and one below it."""
    one, base = leading()
    one.give(SnapshotProduced(1, base - 1, 2_000, 800, True))
    assert one.last.wants_snapshot
    assert not one.last.pieces
    one.give(SnapshotProduced(2, base, 2_000, 800, True))
    assert not one.last.wants_snapshot
    assert [run.pieces for run in one.last.pieces] == [3]


def test_a_transfer_follows_the_size_of_the_path() -> None:
    """Each size has a higher number. After the path has shrunk, the pieces don't grow again."""
    one, base = leading()
    one.give(SnapshotProduced(1, base, 10**7, 32_000, True))
    sent = [one.last.pieces[0]]
    for body_bytes in (9_000, 1_400):
        one.give(PathMeasured("b", body_bytes))
        sent.append(one.last.pieces[0])
    sizes = [run.piece_bytes + SNAPSHOT_PIECE_OVERHEAD_BYTES for run in sent]
    assert sizes == [BODY_BYTES, 9_000, 1_400]
    assert [(run.source, run.message.snapshot, run.message.number) for run in sent] == [
        (1, snapshot, 0) for snapshot in (1, 2, 3)
    ]
    assert [run.message.count for run in sent] == [-(-(10**7) // run.piece_bytes) for run in sent]
    one.give(PathMeasured("b", 9_000))
    assert not one.last.pieces
    one.give(SnapshotProduced(2, base, 10**7, 32_000, True))
    assert one.last.pieces[0].message.snapshot == 4
    assert one.last.pieces[0].piece_bytes == sent[1].piece_bytes


@pytest.mark.parametrize("first_block_bytes", [None, 59_000])
def test_a_transfer_continues_when_blocks_begin_and_end(first_block_bytes: int | None) -> None:
    """It is early enough for larger pieces, if the path itself had grown."""
    one, base = leading()
    one.give(PathMeasured("b", 1_400, first_block_bytes))
    one.give(SnapshotProduced(1, base, 10**8, 32_000, True))
    sent = list(one.last.pieces)

    for block_bytes in (59_000, None, 59_000, None):
        count = sum(run.pieces for run in sent)
        one.now_us += 1_000
        one.give(PathMeasured("b", 1_400, block_bytes))
        assert not one.last.pieces

        one.receive("b", PiecesReceived(2, one.state.replication.round, 1, count, ()))
        assert one.last.pieces[0].message.number == count
        sent += one.last.pieces

    cuts = {(run.message.snapshot, run.piece_bytes) for run in sent}
    assert cuts == {(1, 1_400 - SNAPSHOT_PIECE_OVERHEAD_BYTES)}


def test_a_transfer_that_has_come_far_keeps_its_smaller_pieces() -> None:
    """To begin again would cost more than larger pieces save."""
    one, base = leading()
    one.give(SnapshotProduced(1, base, 100_000, 32_000, True))
    (first,) = one.last.pieces
    one.give(PathMeasured("b", 9_000))
    one.receive("b", PiecesReceived(2, one.state.replication.round, 1, first.pieces, ()))
    run = one.last.pieces[0]
    assert (run.message.number, run.piece_bytes) == (first.pieces, first.piece_bytes)


def test_answers_to_pieces_show_that_a_follower_is_alive_and_not_that_it_is_caught_up() -> None:
    """They name the round after which it was alive."""
    one, base = leading()
    one.give(SnapshotProduced(1, base, 2_000, 800, True))
    before = one.state.as_leader.progress[identity("b")].caught_up_us
    one.receive("b", PiecesReceived(2, one.state.replication.round, 1, 2, ()))
    progress = one.state.as_leader.progress[identity("b")]
    assert progress.acknowledged_round == one.state.replication.round
    assert progress.caught_up_us == before
    assert progress.snapshot is not None and progress.snapshot.received_below == 2
    assert one.server.first_needed_index(one.now_us) == base + 1


def test_entries_that_followers_lack_are_kept() -> None:
    """The runtime compacts no further than the furthest behind needs, of those that answer."""
    one = Leading()
    assert one.server.first_needed_index(one.now_us) == one.state.log.last_index + 1
    one.falls_silent("b")
    one.propose(b"x", b"y")
    one.beat()
    assert one.server.first_needed_index(one.now_us) == one.state.log.last_index - 1
    later_us = one.now_us + one.state.configuration.election_timeout_us_maximum
    assert one.server.first_needed_index(later_us + 1) == one.state.log.last_index + 1


def test_only_applied_entries_are_compacted() -> None:
    """Whatever the runtime asks for."""
    one = Leading()
    committed = one.state.commit_index
    one.propose(b"x")
    one.give(LogCompacted(99))
    assert one.state.log.base.index == committed
    assert one.state.log.last_index == committed + 1


@pytest.mark.parametrize("names", ["abc", "abcde"])
def test_a_leader_that_compacts_all_the_time_still_brings_an_empty_replica_up(names: str) -> None:
    """And a change of leader in the middle begins anew, with the next leader's snapshot."""
    cluster = opened(names)
    for round_ in range(60):
        cluster.propose(cluster.leader(), *(f"{round_} {n}" for n in range(3)))
        cluster.advance(60)
        for name in names:
            cluster.compact(name)
        if round_ == 5:
            cluster.forget("c")
        if round_ == 30:
            cluster.elect("b")
    cluster.advance(1_000)
    actions = [event.action for event in cluster.machines["c"].trace]
    assert Action.SNAPSHOT_INSTALLED in actions
    logs = [cluster.machines[name].committed for name in names]
    assert all(log == logs[0] for log in logs)
    assert len(cluster.commands("c")) == 180
