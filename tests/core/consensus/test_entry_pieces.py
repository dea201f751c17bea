"""An entry that does not fit into a datagram travels in pieces, and reaches a log only whole."""

from random import Random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from raftudp.common.old_data.levels import WHOLE_COMMANDS
from raftudp.core.congestion.path import FIRST_WINDOW_DATAGRAMS
from raftudp.core.congestion.runs import cut_runs, run_of
from raftudp.core.consensus.incoming_entries import IncomingEntries
from raftudp.core.consensus.inputs import LevelRequested, LogCompacted, PathMeasured
from raftudp.core.consensus.messages import Message
from raftudp.core.consensus.progress import Mode
from raftudp.core.consensus.replication_messages import (
    AppendEntries,
    EntryPiece,
    EntryPiecesReceived,
    acceptance,
    rejection,
)
from raftudp.core.consensus.vocabulary import Entry, EntryKind, Role
from raftudp.errors import DecodeError
from raftudp.formats.wire.batches import join_runs
from raftudp.formats.wire.codec import decode_message, encode_message
from raftudp.limits import (
    BODY_BYTES_MINIMUM,
    COMMAND_BYTES_MAXIMUM,
    ENTRY_PIECES_MAXIMUM,
    ENTRY_RUNS_MAXIMUM,
    REORDER_BYTES_MAXIMUM,
)
from raftudp.server.runtime.status.network_measurements import followers_of
from raftudp.simulation.schedules.scripted_cluster import CLUSTER
from tests.core.consensus.leading import HEARTBEAT_MS, Leading
from tests.core.consensus.one_server import OneServer, command, follower_of, identity

COMMAND = Random(0).randbytes(4_000)


def pieces_of(
    data: bytes = COMMAND, previous: int = 1, size: int = 1_000, term: int = 2, round_: int = 1
) -> list[EntryPiece]:
    """The pieces of an entry of this term. Entry 1 is the first membership."""
    head = term, round_, previous, 1 if previous == 1 else term, 1, term, len(data), size
    return [
        EntryPiece(*head, number, data[at : at + size])
        for number, at in enumerate(range(0, len(data), size))
    ]


def commands_of(one: OneServer) -> list[object]:
    return [entry.data for entry in one.state.log.between(2, one.state.log.last_index)]


def answers_of(one: OneServer) -> list[Message]:
    return [sent.message for sent in one.last.messages]


# ---- the follower


def test_pieces_are_reported_and_only_the_whole_entry_is_accepted() -> None:
    """In any order, and also if some come twice."""
    one = follower_of("b")
    pieces = pieces_of()
    for number, runs in [(3, (3, 4)), (0, (0, 1, 3, 4)), (0, (0, 1, 3, 4)), (2, (0, 1, 2, 4))]:
        one.receive("b", pieces[number])
        assert answers_of(one) == [EntryPiecesReceived(2, 1, 1, 1_000, runs)]
        assert not one.last.entries
    one.receive("b", pieces[1])
    assert answers_of(one) == [acceptance(2, 1, 2, 0, 0)]
    assert list(one.last.entries) == [Entry(2, EntryKind.COMMAND, COMMAND)]
    assert one.state.replication.incoming_entries.size_bytes == 0


def test_an_entry_of_an_earlier_term_keeps_its_term() -> None:
    """A new leader sends what its predecessor has appended."""
    one = follower_of("b")
    one.receive("c", *[piece._replace(term=3) for piece in pieces_of()])
    assert (one.terms(), one.state.current_term) == ([1, 2], 3)


def test_a_burst_of_pieces_gets_one_acceptance_and_one_report() -> None:
    """They say all that the answers to the single pieces would say."""
    one = follower_of("b")
    one.receive("b", *pieces_of(), *pieces_of(previous=2), *pieces_of(previous=3)[:2])
    report = EntryPiecesReceived(2, 1, 3, 1_000, (0, 2))
    assert answers_of(one) == [acceptance(2, 1, 3, 0, 0), report]


def test_pieces_of_two_leaders_are_not_joined() -> None:
    """Although index and sizes are the same. The old leader learns the new term, and no round."""
    one = follower_of("b")
    old = pieces_of()
    new = pieces_of(COMMAND[::-1], term=3)
    one.receive("b", *old[:2])
    one.receive("c", *new[2:])
    one.receive("b", *old[:2])
    assert answers_of(one) == [rejection(3, 0, 1, (0, 0), 0)] * 2
    assert commands_of(one) == []
    one.receive("c", *new[:2])
    assert commands_of(one) == [COMMAND[::-1]]


def test_pieces_for_another_instance_or_epoch_are_ignored() -> None:
    """As an AppendEntries is."""
    one = follower_of("b")
    assert one.receive("b", *pieces_of(), receiver=identity("a", 2)).misaddressed == 4
    assert one.receive("b", *pieces_of(), cluster=CLUSTER._replace(epoch=2)).misaddressed == 4
    assert commands_of(one) == []


def test_pieces_of_a_later_round_with_another_size_replace_the_others() -> None:
    """Late pieces of the old size are then ignored."""
    one = follower_of("b")
    old = pieces_of(size=1_300)
    new = pieces_of(round_=2)
    one.receive("b", *old[:2], *new[2:], *old[:3])
    assert answers_of(one)[-1] == EntryPiecesReceived(2, 1, 1, 1_300, ())
    one.receive("b", *new[:2])
    assert commands_of(one) == [COMMAND]


def test_a_piece_of_an_entry_that_the_log_has_is_accepted_at_once() -> None:
    """The first acceptance was lost. An entry of another term at that index does not count."""
    one = follower_of("b")
    one.receive("b", *pieces_of(), AppendEntries(2, 1, 2, 2, 1, (command(2),)))
    one.receive("b", pieces_of(round_=2)[1])
    assert answers_of(one) == [acceptance(2, 2, 2, 0, 0)]
    other = pieces_of(COMMAND[::-1], term=3)
    one.receive("c", other[0])
    assert one.sent(EntryPiecesReceived) and one.terms() == [1, 2, 2]
    one.receive("c", *other[1:])
    assert commands_of(one) == [COMMAND[::-1]]


def test_a_piece_after_a_conflict_is_rejected_at_once() -> None:
    """The leader need not send the whole entry to learn that."""
    one = follower_of("b", terms=[2])
    one.receive("c", pieces_of(previous=2, term=3)[0])
    assert answers_of(one) == [rejection(3, 1, 2, (2, 2), 0)]
    assert one.state.replication.incoming_entries.size_bytes == 0


def test_entries_behind_an_incomplete_one_wait_in_the_buffer() -> None:
    """Small and large ones. A repeated piece of a buffered entry does not begin it again."""
    one = follower_of("b")
    first = pieces_of()
    third = pieces_of(previous=3)
    one.receive("b", *first[1:], AppendEntries(2, 1, 2, 2, 1, (command(2),)), *third)
    one.receive("b", third[0]._replace(round=2))
    assert answers_of(one) == [rejection(2, 2, 3, (1, 1), 0)]
    one.receive("b", first[0]._replace(round=3, leader_commit=2))
    assert answers_of(one) == [acceptance(2, 3, 4, 0, 0)]
    assert one.state.commit_index == 2


def test_pieces_are_dropped_when_their_entry_comes_whole() -> None:
    """Otherwise they would keep their memory until the next term."""
    one = follower_of("b")
    one.receive("b", pieces_of()[0])
    one.receive("b", AppendEntries(2, 2, 1, 1, 1, (Entry(2, EntryKind.COMMAND, COMMAND),)))
    assert one.state.replication.incoming_entries.size_bytes == 0


def test_a_candidate_drops_what_it_has_buffered() -> None:
    """Otherwise it would keep that memory for as long as it leads."""
    one = follower_of("b")
    one.receive("b", pieces_of()[0], *pieces_of(previous=2))
    one.campaign()
    assert (
        one.state.replication.incoming_entries.size_bytes
        == one.state.replication.reorder_buffer.size_bytes
        == 0
    )


def test_a_piece_is_a_heartbeat() -> None:
    """So an entry may take longer than an election timeout."""
    one = follower_of("b")
    for piece in pieces_of(size=400):
        one.wait(250)
        assert one.state.role is Role.FOLLOWER
        one.receive("b", piece)
    assert commands_of(one) == [COMMAND]


def test_in_a_full_buffer_earlier_entries_push_out_later_ones() -> None:
    """So the entry that the log needs next always has room."""
    incoming = IncomingEntries()
    piece = pieces_of()[0]._replace(entry_bytes=COMMAND_BYTES_MAXIMUM)

    def is_kept(previous: int) -> bool:
        report = incoming.add(piece._replace(previous_log_index=previous), range(1))
        assert incoming.size_bytes <= REORDER_BYTES_MAXIMUM
        return isinstance(report, EntryPiecesReceived) and report.runs == (0, 1)

    kept = [previous for previous in range(10, 20) if is_kept(previous)]
    assert len(kept) == REORDER_BYTES_MAXIMUM // COMMAND_BYTES_MAXIMUM
    assert is_kept(9) and not is_kept(kept[-1])


def test_a_report_with_too_many_gaps_names_the_piece_that_it_answers() -> None:
    """No such report replaces another one, so the leader learns of every piece."""
    one = follower_of("b")
    pieces = pieces_of(size=10)[: 6 * ENTRY_RUNS_MAXIMUM : 2]
    one.receive("b", *pieces)
    reports = one.sent(EntryPiecesReceived)
    assert max(len(report.runs) for report in reports) == 2 * ENTRY_RUNS_MAXIMUM
    assert {first for one in reports for first in one.runs[::2]} == {p.number for p in pieces}


@settings(deadline=None)
@given(st.lists(st.tuples(st.sampled_from([300, 700]), st.integers(0, 13), st.integers(1, 14))))
def test_any_runs_give_the_command_or_nothing(runs: list[tuple[int, int, int]]) -> None:
    """Overlapping ones, and ones of different sizes."""
    incoming = IncomingEntries()
    for round_, (size, first, count) in enumerate(runs):
        if pieces := pieces_of(size=size, round_=round_ // 3)[first : first + count]:
            run = pieces[0]._replace(data=b"".join(piece.data for piece in pieces))
            joined = incoming.add(run, range(first, first + len(pieces)))
            if isinstance(joined, AppendEntries):
                assert joined.entries == (Entry(2, EntryKind.COMMAND, COMMAND),)


@pytest.mark.parametrize(
    "message",
    [
        pieces_of()[0]._replace(data=b"short"),
        pieces_of()[0]._replace(number=4, data=b""),
        pieces_of()[0]._replace(entry_term=3),
        pieces_of()[0]._replace(entry_term=0),
        pieces_of()[0]._replace(entry_bytes=COMMAND_BYTES_MAXIMUM + 1),
        pieces_of(size=1)[0]._replace(entry_bytes=ENTRY_PIECES_MAXIMUM + 1),
        EntryPiecesReceived(2, 1, 1, 1_000, (1,)),
        EntryPiecesReceived(2, 1, 1, 1_000, (2, 1)),
        EntryPiecesReceived(2, 1, 1, 1_000, (0, ENTRY_PIECES_MAXIMUM + 1)),
        EntryPiecesReceived(2, 1, 1, 1_000, tuple(range(2 * ENTRY_RUNS_MAXIMUM + 2))),
    ],
    ids=lambda message: type(message).__name__,
)
def test_a_message_that_contradicts_itself_is_not_decoded(message: Message) -> None:
    """So the core can rely on its sizes and terms."""
    with pytest.raises(DecodeError):
        decode_message(encode_message(message))


# ---- the leader


class Sending(Leading):
    """A leader whose log has whole commands."""

    def __init__(self) -> None:
        super().__init__(level=WHOLE_COMMANDS, body_bytes=BODY_BYTES_MINIMUM)
        self.replicate("bc", level=WHOLE_COMMANDS)
        self.give(LevelRequested("level", WHOLE_COMMANDS))
        self.replicate("bc", level=WHOLE_COMMANDS)
        self.previous = self.state.log.last_index
        self.b = self.state.as_leader.progress[identity("b")]

    def pieces(self, to: str = "b") -> list[EntryPiece]:
        """The pieces of the latest step."""
        sent = [one.message for one in cut_runs(self.last.messages) if one.receiver.name == to]
        return [message for message in sent if isinstance(message, EntryPiece)]

    def numbers(self) -> list[int]:
        """Those of the latest pieces for b."""
        return [piece.number for piece in self.pieces()]

    def reports(self, piece: EntryPiece, *runs: int) -> None:
        """b reports these runs in its answer to the piece."""
        fields = piece.term, piece.round, piece.previous_log_index, piece.piece_bytes
        self.receive("b", EntryPiecesReceived(*fields, runs))

    def rejects_heartbeat(self) -> None:
        """b gets the next heartbeat, and its log still ends at `previous`."""
        self.wait(HEARTBEAT_MS)
        (heartbeat,) = self.sent(AppendEntries, "b")
        hint = self.previous, 2
        answer = rejection(2, heartbeat.round, heartbeat.previous_log_index, hint, WHOLE_COMMANDS)
        self.receive("b", answer)


def test_a_command_is_one_entry_and_one_run_and_needs_one_answer() -> None:
    """Each piece fits into a datagram."""
    one = Sending()
    outputs = one.propose(COMMAND)
    assert list(outputs.entries) == [Entry(2, EntryKind.COMMAND, COMMAND)]
    whole = one.pieces()[0]._replace(data=COMMAND)
    assert answers_of(one) == [run_of(whole, whole.piece_bytes)] * 2
    assert max(len(encode_message(piece)) for piece in one.pieces()) <= BODY_BYTES_MINIMUM
    one.replicate("b", level=WHOLE_COMMANDS)
    assert one.state.commit_index == one.previous + 1
    assert one.b.path.in_flight_bytes == one.b.entries.unacknowledged_bytes == 0


def test_the_leader_tells_which_followers_get_blocks() -> None:
    status = Sending().server.status(0)
    assert followers_of(status, block_names=[status.followers[1].name]).with_blocks == (1,)


def test_the_leader_tells_of_a_follower_that_lacks_a_few_large_entries() -> None:
    """Entries that are not committed yet don't count."""
    one = Sending()
    for _ in range(3):
        assert followers_of(one.server.status(0)).lag_bytes is None
        one.propose(bytes(3_000_000))
        one.replicate("b", level=WHOLE_COMMANDS)
    one.propose(bytes(3_000_000))
    status = one.server.status(0)
    assert [each.lag_bytes // 1_000_000 for each in status.followers] == [0, 9]
    assert followers_of(status).lag_bytes == status.followers[1].lag_bytes


def test_each_follower_gets_messages_of_its_own_size() -> None:
    """A large path needs no pieces."""
    one = Sending()
    one.give(PathMeasured("c", 9_000))
    one.propose(COMMAND, *[bytes(400)] * 4)
    assert [len(message.entries) for message in one.sent(AppendEntries, "c")] == [5]
    assert [len(message.entries) for message in one.sent(AppendEntries, "b")] == [2, 2]
    assert one.numbers() == [0, 1, 2, 3, 4]


def test_a_report_confirms_a_read_and_commits_nothing() -> None:
    """Not even one that names all pieces."""
    one = Sending()
    one.propose(COMMAND)
    piece = one.pieces()[0]
    one.persist()
    one.read("read")
    one.reports(piece._replace(round=one.state.replication.round), 0, 5)
    assert [grant.token for grant in one.last.reads] == ["read"]
    assert one.b.match_index == one.state.commit_index == one.previous


def test_only_lost_pieces_are_sent_again() -> None:
    """A lost last piece shows in the answer to the next heartbeat."""
    one = Sending()
    one.propose(COMMAND * 3)
    pieces = one.pieces()
    one.reports(pieces[0], 0, 2, 4, len(pieces) - 1)
    assert one.numbers() == [2, 3]
    one.reports(one.pieces()[0], 0, len(pieces) - 1)
    again = one.numbers()
    one.rejects_heartbeat()
    assert again + one.numbers() == [len(pieces) - 1]


def test_all_pieces_are_sent_again_to_a_follower_that_dropped_some() -> None:
    """It has reported each of them, and its log does not have the entry."""
    one = Sending()
    one.propose(COMMAND)
    piece = one.pieces()[0]
    one.reports(piece, 0, 2)
    one.reports(piece, 2, 5)
    one.rejects_heartbeat()
    assert one.numbers() == [0, 1, 2, 3, 4]
    in_flight_bytes = one.b.path.in_flight_bytes
    one.reports(piece, 0, 2)  # a late copy
    assert one.b.path.in_flight_bytes == in_flight_bytes


def test_a_heartbeat_in_the_middle_of_an_entry_follows_the_entry_before() -> None:
    """So the follower accepts it, and learns the commit index."""
    one = Sending()
    one.propose(COMMAND * 100)
    one.wait(HEARTBEAT_MS)
    assert [sent.previous_log_index for sent in one.sent(AppendEntries, "b")] == [one.previous]


def test_after_a_path_has_shrunk_the_entry_is_cut_again() -> None:
    """A report of the old pieces says nothing about the new ones."""
    one = Sending()
    one.give(PathMeasured("b", 1_400))
    one.propose(COMMAND)
    old = one.pieces()[0]
    one.give(PathMeasured("b", BODY_BYTES_MINIMUM))
    assert b"".join(piece.data for piece in one.pieces()) == COMMAND
    assert max(len(encode_message(piece)) for piece in one.pieces()) <= BODY_BYTES_MINIMUM
    in_flight_bytes = one.b.path.in_flight_bytes
    one.reports(old._replace(round=one.state.replication.round), 0, 2)
    assert one.b.path.in_flight_bytes == in_flight_bytes


def test_pieces_that_still_fit_are_not_sent_again_after_a_path_has_shrunk() -> None:
    """Otherwise a size that keeps changing would send a long entry again and again."""
    one = Sending()
    one.propose(COMMAND * 100)
    assert 0 in one.numbers()
    for body_bytes in (1_400, BODY_BYTES_MINIMUM):
        one.give(PathMeasured("b", body_bytes))
        assert 0 not in one.numbers()


def test_after_a_path_has_shrunk_a_whole_message_is_cut() -> None:
    """Also if it is the only one under way, or if the one before it still fits."""
    for commands in ([bytes(1_000)], [bytes(800), bytes(1_000)]):
        one = Sending()
        one.give(PathMeasured("b", 1_400))
        one.propose(*commands)
        assert not one.pieces()
        one.give(PathMeasured("b", BODY_BYTES_MINIMUM))
        assert b"".join(piece.data for piece in one.pieces()) == commands[-1]


def test_an_entry_travels_in_a_block_and_in_pieces_after_blocks_have_ended() -> None:
    one = Sending()
    one.give(PathMeasured("b", 1_400, 59_000))
    one.propose(COMMAND)
    (whole,) = one.sent(AppendEntries, "b")
    assert [entry.data for entry in whole.entries] == [COMMAND]

    one.give(PathMeasured("b", 1_400))
    assert b"".join(piece.data for piece in one.pieces()) == COMMAND
    assert max(len(encode_message(piece)) for piece in one.pieces()) <= 1_400


def test_small_messages_are_not_sent_again_after_blocks_have_ended() -> None:
    one = Sending()
    one.give(PathMeasured("b", 1_400, 59_000))
    one.propose(bytes(1_000))
    one.give(PathMeasured("b", 1_400))
    assert not one.sent(AppendEntries, "b")
    assert not one.pieces()


def test_blocks_do_not_enlarge_the_first_window() -> None:
    """Otherwise a new leader would send two megabytes at once."""
    one = Sending()
    one.give(PathMeasured("b", 1_400, 59_000))
    one.propose(bytes(2_000_000))
    assert one.b.path.window_bytes == FIRST_WINDOW_DATAGRAMS * 1_400
    assert one.numbers() == [0]


def test_a_new_follower_has_the_known_sizes_of_its_path() -> None:
    one = Sending()
    one.give(PathMeasured("d", 1_400, 59_000))
    progress = one.state.new_progress(identity("d"), next_index=1)
    assert (progress.body_bytes, progress.message_bytes) == (1_400, 59_000)


def test_after_a_path_has_grown_only_the_next_entry_has_larger_pieces() -> None:
    """What has arrived is not sent again."""
    one = Sending()
    one.propose(COMMAND)
    old = one.pieces()[0]
    one.give(PathMeasured("b", 1_400))
    one.reports(old, 1, 5)
    assert [(piece.number, piece.data) for piece in one.pieces()] == [(0, old.data)]
    one.propose(COMMAND)
    assert one.pieces()[0].piece_bytes > old.piece_bytes


def test_a_probe_has_no_pieces() -> None:
    """They follow when the logs are known to agree."""
    one = Sending()
    one.propose(COMMAND, COMMAND)
    hint = one.previous + 1, 1  # an entry of an earlier leader
    one.b.match_index = 0
    one.receive(
        "b", rejection(2, one.state.replication.round, one.previous + 1, hint, WHOLE_COMMANDS)
    )
    assert one.b.mode is Mode.PROBE
    one.b.next_index = one.previous + 1
    one.wait(HEARTBEAT_MS)
    assert [sent.entries for sent in one.sent(AppendEntries, "b")] == [()] and not one.pieces()
    one.acknowledge("b", match_index=one.previous, level=WHOLE_COMMANDS)
    assert one.numbers()[:5] == [0, 1, 2, 3, 4]


def test_an_entry_that_is_compacted_in_the_middle_needs_a_snapshot() -> None:
    """Its pieces leave the window, and a late report of them is ignored."""
    one = Sending()
    one.propose(COMMAND * 100)
    piece = one.pieces()[0]
    one.replicate("c", level=WHOLE_COMMANDS)
    assert one.give(LogCompacted(one.previous + 1)).wants_snapshot
    one.reports(piece, 0, 5)
    assert one.b.path.in_flight_bytes == 0 and not one.pieces()


def test_a_follower_is_sent_no_more_large_entries_than_it_can_buffer() -> None:
    """However large the window is."""
    one = Sending()
    one.b.path.window_bytes = 4 * REORDER_BYTES_MAXIMUM
    one.propose(*[bytes(COMMAND_BYTES_MAXIMUM)] * 7)
    room_bytes = REORDER_BYTES_MAXIMUM - one.b.entries.unacknowledged_bytes
    assert 0 <= room_bytes < COMMAND_BYTES_MAXIMUM


# ---- both together


@settings(deadline=None, max_examples=25)
@given(st.integers(0, 2**32), st.sampled_from([0.0, 0.05, 0.3]))
def test_all_entries_arrive_whatever_happens_to_pieces(seed: int, loss: float) -> None:
    """Datagrams are lost, doubled and reordered, the path changes its size and drops what is
    larger, and the follower drops what it has buffered.
    """
    random = Random(seed)
    leader = Sending()
    follower = OneServer(level=WHOLE_COMMANDS)  # it takes the leader for b
    follower.receive("b", AppendEntries(2, 0, 1, 1, 1, tuple(leader.state.log.between(2, 99))))
    sizes = [random.choice([9, 800, 900, 4_000, 60_000]) for _ in range(8)]
    waiting = [random.randbytes(size) for size in sizes]
    body_bytes = BODY_BYTES_MINIMUM
    under_way: dict[OneServer, list[tuple[Message]]] = {leader: [], follower: []}

    def post(sender: OneServer, receiver: OneServer) -> None:
        for sent in cut_runs(sender.last.messages):
            if (
                sent.receiver.name == "b"
                and len(encoded := encode_message(sent.message)) <= body_bytes
            ):
                copies = random.choices([0, 1, 2], [loss, 1 - loss, loss / 2])[0]
                under_way[receiver] += [(decode_message(encoded),)] * copies

    for turn in range(3_000):
        if waiting and random.random() < 0.3:
            leader.propose(waiting.pop())
            post(leader, follower)
        if turn < 40 and random.random() < 0.1:
            body_bytes = random.choice([BODY_BYTES_MINIMUM, 1_400, 9_000])
            leader.give(PathMeasured("b", body_bytes))
            post(leader, follower)
        if turn < 40 and random.random() < 0.1:
            follower.state.replication.incoming_entries.clear()
            follower.state.replication.reorder_buffer.clear()
        for one, other in ((follower, leader), (leader, follower)):
            one.now_us += 5_000
            due = under_way[one]
            under_way[one] = []
            arrived: list[tuple[Message]] = []
            for message in due:
                (under_way[one] if random.random() < loss else arrived).append(message)
            one.receive("b", *[message for (message,) in join_runs(arrived)])
            post(one, other)
        # c keeps the leader in office, and b never times out.
        leader.acknowledge("c", match_index=leader.previous, level=WHOLE_COMMANDS)
        post(leader, follower)
        follower.now_us = 0
        if not waiting and leader.b.match_index == leader.state.log.last_index:
            break
    assert commands_of(follower) == commands_of(leader)
    assert leader.b.match_index == leader.previous + len(sizes)
    assert leader.b.path.in_flight_bytes == leader.b.entries.unacknowledged_bytes == 0
