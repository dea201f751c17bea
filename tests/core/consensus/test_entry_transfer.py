"""What a leader sends to a follower with gaps: only the lost messages, within the path's limits."""

import pytest

from raftudp.core.congestion.path import Path
from raftudp.core.consensus import replication
from raftudp.core.consensus.entry_transfer import (
    WATCHED_ROUNDS_MAXIMUM,
    EntryTransfer,
    SentMessage,
    key_of,
)
from raftudp.core.consensus.inputs import LogCompacted
from raftudp.core.consensus.progress import Mode
from raftudp.core.consensus.replication_messages import AppendEntries, AppendEntriesResponse
from raftudp.limits import BODY_BYTES_MINIMUM, MIB, REORDER_BYTES_MAXIMUM
from tests.core.consensus.leading import HEARTBEAT_MS, Leading
from tests.core.consensus.one_server import OneServer, command, identity


def leader_with_messages(count: int) -> tuple[Leading, list[AppendEntries]]:
    """A leader that has sent so many messages to b, each with one entry."""
    one = Leading()
    one.propose(*[bytes(700)] * count)
    return one, one.sent(AppendEntries, "b")


def buffers(one: Leading, message: AppendEntries) -> list[AppendEntries]:
    """b answers that this message came after a gap. Returns what the leader sends to it then."""
    match_index = one.state.as_leader.progress[identity("b")].match_index
    one.receive("b", one.rejection(message.previous_log_index, match_index))
    return one.sent(AppendEntries, "b")


def places(messages: list[AppendEntries]) -> list[int]:
    return [message.previous_log_index for message in messages]


def test_only_the_lost_messages_are_sent_again() -> None:
    """Each once, although all later messages are rejected."""
    one, sent = leader_with_messages(12)
    again = [m for number in (1, 2, 3, 4, 6, 7, 8, 9, 10, 11) for m in buffers(one, sent[number])]
    assert places(again) == places([sent[0], sent[5]])
    assert again[0].entries == sent[0].entries


def test_a_rejected_heartbeat_is_not_taken_for_the_next_message() -> None:
    """Both have the same `previous_log_index`."""
    one, (first,) = leader_with_messages(1)
    one.time_out()
    rejection = one.rejection(first.previous_log_index + 1, first.previous_log_index)
    one.propose(b"next")
    one.receive("b", rejection)

    flight = one.state.as_leader.progress[identity("b")].entries.flight
    assert any(key_of(first.previous_log_index + 1) in keys for keys in flight)


def test_all_is_sent_again_to_a_follower_that_dropped_its_buffer() -> None:
    """It restarted. One message for each round trip would take too long."""
    one, sent = leader_with_messages(9)
    for message in sent[1:]:
        buffers(one, message)
    one.acknowledge("b", match_index=sent[1].previous_log_index)
    assert one.sent(AppendEntries, "b") == []
    one.time_out()
    (heartbeat,) = one.sent(AppendEntries, "b")
    assert places(buffers(one, heartbeat)) == places(sent[1:])


def test_the_bytes_in_flight_to_a_follower_stay_within_its_window() -> None:
    """The window may be exceeded by less than one message, and moves with the answers."""
    one, sent = leader_with_messages(1_100)
    path = one.state.as_leader.progress[identity("b")].path
    assert path.window_bytes <= path.in_flight_bytes < path.window_bytes + 2 * BODY_BYTES_MINIMUM
    one.propose(b"more")
    assert one.sent(AppendEntries, "b") == []
    one.acknowledge("b", match_index=sent[2].previous_log_index)
    assert one.sent(AppendEntries, "b")
    assert one.sent(AppendEntries, "c") == []


def test_a_follower_is_sent_no_more_than_it_can_buffer() -> None:
    """However large the window is."""
    one = Leading()
    progress = one.state.as_leader.progress[identity("b")]
    progress.path.window_bytes = 2 * REORDER_BYTES_MAXIMUM
    replication.append_commands(one.state, [bytes(MIB)] * (REORDER_BYTES_MAXIMUM // MIB + 1))
    one.give()
    assert MIB < progress.entries.unacknowledged_bytes <= REORDER_BYTES_MAXIMUM


def test_a_single_message_is_sent_twice_on_a_lossy_path() -> None:
    """Only there."""
    one = Leading()
    one.state.as_leader.progress[identity("b")].path.note_outcome(99, 1)
    one.propose(b"x")
    assert (len(one.sent(AppendEntries, "b")), len(one.sent(AppendEntries, "c"))) == (2, 1)


def test_unanswered_heartbeats_count_as_lost() -> None:
    """So the loss is known while nothing is written."""
    one = Leading()
    for number in range(200):
        one.answering = {identity("c")} | ({identity("b")} if number % 10 else set())
        one.beat()
    losses = [progress.path.loss for progress in one.state.as_leader.progress.values()]
    assert losses == [pytest.approx(0.1, abs=0.01), 0]


def test_a_burst_gets_one_answer_for_each_round() -> None:
    """The last acceptance says all that the earlier ones say."""
    one = OneServer()
    burst = [
        AppendEntries(2, 1 + i // 5, i, 2 if i > 1 else 1, 1, (command(2),)) for i in range(1, 8)
    ]
    one.receive("b", *burst)
    answers = one.sent(AppendEntriesResponse)
    assert [(answer.round, answer.match_index) for answer in answers] == [(1, 5), (2, 8)]


def test_a_lost_message_whose_beginning_was_compacted_needs_no_snapshot() -> None:
    """The follower has acknowledged the first half, which it had from an earlier leader."""
    one = Leading()
    one.propose(*[b"x"] * 10)
    (message,) = one.sent(AppendEntries, "b")
    first = message.previous_log_index
    one.replicate(["c"])
    one.acknowledge("b", match_index=first + 5)
    one.give(LogCompacted(first + 3))
    one.wait(HEARTBEAT_MS)
    (again,) = buffers(one, one.sent(AppendEntries, "b")[0])
    assert (again.previous_log_index, again.entries) == (first + 5, message.entries[5:])


def test_a_run_has_a_piece_even_if_the_message_before_has_taken_the_room() -> None:
    """A small message counts only when another one follows. An empty run would never arrive or be
    lost, so the leader would not sleep, and would find no later loss.
    """
    path = Path(1_000)
    transfer = EntryTransfer(path)
    path.sent(path.room_bytes(0) - 1, 0)
    transfer.send(SentMessage(1, 2, 500), 1, 0)
    assert path.may_send(0)
    assert transfer.send(SentMessage(2, 3, 5_000, 872), 2, 0) == range(1)


def test_heartbeats_whose_answers_wait_for_a_slow_disk_are_not_lost() -> None:
    path = Path(1_000)
    transfer = EntryTransfer(path)
    rounds = range(1, 2 * WATCHED_ROUNDS_MAXIMUM)
    for round_ in rounds:
        transfer.watch(round_, 1, round_)
    for round_ in rounds:
        transfer.answered(round_, 4_000_000)
        transfer.find_losses(4_000_000)
    assert (path.lost_count, path.loss) == (0, 0)


def test_an_overtaken_round_is_lost_only_until_all_its_answers_have_come() -> None:
    path = Path(1_000)
    transfer = EntryTransfer(path)
    transfer.watch(1, 2, 0)
    transfer.watch(2, 1, 0)
    transfer.answered(2, 1_000)
    transfer.find_losses(50_000)
    for lost in (1, 0, 0):
        transfer.answered(1, 60_000)
        assert (path.lost_count, path.arrived_count, path.loss) == (lost, 2 - lost, lost / 2)


def test_an_unanswered_log_probe_is_repeated_once_at_each_heartbeat() -> None:
    """New entries cause no further probe between two heartbeats."""
    one = Leading()
    one.state.as_leader.progress[identity("b")].mode = Mode.PROBE
    one.propose(bytes(700), bytes(700))
    (probe,) = one.sent(AppendEntries, "b")
    assert probe.entries
    for _ in range(3):
        one.propose(bytes(700))
        assert not one.sent(AppendEntries, "b")
        one.time_out()
        assert [again.entries for again in one.sent(AppendEntries, "b")] == [probe.entries]


@pytest.mark.parametrize("is_late", [False, True])
def test_a_message_to_a_late_follower_causes_no_early_heartbeat(is_late: bool) -> None:
    """b answers the first of two messages. The second has a timer only if b was not late then."""
    one = Leading("ab")
    one.state.configuration = one.state.configuration._replace(has_early_heartbeats=True)
    one.propose(b"first")
    first_answer = one.answer()
    if is_late:
        one.now_us = one.server.next_deadline()
    one.propose(b"second")
    one.receive("b", first_answer)

    one.now_us = one.state.as_leader.heartbeat_deadline_us - 1
    one.give()

    early_heartbeats = one.sent(AppendEntries, "b")
    assert bool(early_heartbeats) is not is_late
