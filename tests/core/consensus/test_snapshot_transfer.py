"""A snapshot's pieces over a channel that loses, doubles and reorders: the two ends joined."""

from collections.abc import Iterable
from random import Random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from raftudp.core.congestion.flight import OVERTAKEN_BY, single
from raftudp.core.congestion.path import FIRST_WINDOW_DATAGRAMS, Path
from raftudp.core.consensus.replication_messages import PiecesReceived
from raftudp.core.consensus.snapshot_transfer import (
    IncomingSnapshot,
    SnapshotTransfer,
    pieces_ahead,
)
from raftudp.limits import (
    REORDER_BYTES_MAXIMUM,
    SNAPSHOT_PIECES_AHEAD_MAXIMUM,
    SNAPSHOT_PIECES_AHEAD_MINIMUM,
    SNAPSHOT_RUNS_MAXIMUM,
)
from tests.core.consensus.one_server import identity

SNAPSHOT = 3
INDEX = 70
PIECE_BYTES = 1_000
ROUND_US = 50_000
"""A round's number is also its time, in these units."""


class Ends:
    """The leader's and the follower's end of a transfer."""

    def __init__(self) -> None:
        self.ahead = pieces_ahead(PIECE_BYTES)
        self.path = Path(PIECE_BYTES)
        self.transfer = SnapshotTransfer(SNAPSHOT, INDEX, self.path)
        self.now_us = 0
        self.drop()

    def drop(self) -> None:
        """The follower has no pieces from now on."""
        self.incoming = IncomingSnapshot(identity("a"), SNAPSHOT, INDEX)

    def send(self, pieces: int, round_: int) -> list[int]:
        """The numbers that the leader sends in this round, if this many pieces are made."""
        transfer = self.transfer
        numbers = []
        self.now_us = max(self.now_us, round_ * ROUND_US)
        transfer.find_losses(self.now_us)
        transfer.allow_pieces(pieces, self.ahead)
        while transfer.has_more and self.path.may_send(self.now_us):
            room_bytes = self.path.room_bytes(self.now_us)
            numbers += transfer.take_next(PIECE_BYTES, room_bytes, self.now_us)
        return numbers

    def response(self) -> PiecesReceived:
        """What the follower answers now."""
        incoming = self.incoming
        fields = 2, incoming.round, incoming.snapshot, incoming.received_below
        return PiecesReceived(*fields, incoming.runs())

    def answer(self, round_: int | None = None) -> None:
        """The leader gets that answer a millisecond later."""
        self.now_us += 1_000
        response = self.response()
        if round_ is not None:
            response = response._replace(round=round_)
        self.transfer.acknowledged(response, self.now_us)

    def deliver(self, numbers: Iterable[int], round_: int) -> set[int]:
        """These pieces arrive, and are answered. Returns the new ones."""
        taken = {
            number
            for number in numbers
            if self.incoming.receive(single(number), round_, self.ahead)
        }
        self.answer()
        return taken

    def heartbeats(self, pieces: int, rounds: range) -> set[int]:
        """Nothing is lost in these rounds. Returns the new pieces that arrived."""
        taken: set[int] = set()
        for round_ in rounds:
            self.transfer.heartbeat()
            if numbers := self.send(pieces, round_):
                taken |= self.deliver(numbers, round_)
        return taken


class Channel(Ends):
    """In each turn some messages arrive. Every fifth one has a heartbeat."""

    def __init__(self, seed: int, pieces: int, loss: float) -> None:
        super().__init__()
        self.random = Random(seed)
        self.pieces = pieces
        self.loss = loss
        self.under_way: list[list[int] | PiecesReceived] = []
        self.arrived: list[int] = []
        """The new pieces, in order of arrival."""
        self.sent = self.turns = 0
        self.drops = 0
        """How often the follower drops all that it has: at any moment, and when it has all."""

    def run(self, turns_maximum: int) -> None:
        """Until the follower has everything and the leader knows."""
        while not self.transfer.received_below == self.incoming.received_below == self.pieces:
            self.turns += 1
            assert self.turns <= turns_maximum, "it never ends"
            self.turn()
            is_whole = self.incoming.received_below == self.pieces
            if self.drops and (is_whole or self.random.random() < 0.03):
                self.drops -= 1
                self.drop()

    def turn(self) -> None:
        if self.turns % 5 == 0:
            self.transfer.heartbeat()
        numbers = self.send(self.pieces, self.turns)
        self.sent += len(numbers)
        for number in numbers:
            self.post([number, self.turns])
        assert self.path.in_flight_bytes == sum(map(len, self.transfer.flight)) * PIECE_BYTES
        arriving = self.under_way
        self.random.shuffle(arriving)
        late = len(arriving) // 4
        self.under_way = arriving[:late]
        arriving = arriving[late:]
        for one in arriving:
            if isinstance(one, PiecesReceived):
                self.transfer.acknowledged(one, self.now_us)
            elif self.incoming.receive(single(one[0]), one[1], self.ahead):
                self.arrived.append(one[0])
        if any(isinstance(one, list) for one in arriving):
            self.post(self.response())

    def post(self, one: list[int] | PiecesReceived) -> None:
        if self.random.random() < self.loss:
            copies = 0
        elif self.random.random() < 0.1:
            copies = 2
        else:
            copies = 1
        self.under_way += [one] * copies


@settings(max_examples=60, deadline=None)
@given(
    seed=st.integers(0, 2**32),
    pieces=st.integers(1, 400),
    loss=st.sampled_from([0.0, 0.05, 0.3, 0.6]),
)
def test_each_piece_arrives_once_within_bounded_work(seed: int, pieces: int, loss: float) -> None:
    """Whatever is lost, doubled or reordered; and no more is sent than the losses ask for."""
    channel = Channel(seed, pieces, loss)
    channel.run(turns_maximum=40_000 + 1_000 * pieces)
    assert sorted(channel.arrived) == list(range(pieces))
    if not loss:
        assert channel.sent <= 3 * pieces + 8


@settings(max_examples=100, deadline=None)
@given(
    seed=st.integers(0, 2**32),
    pieces=st.integers(1, 60),
    loss=st.sampled_from([0.0, 0.05, 0.3]),
    drops=st.integers(1, 3),
)
def test_all_pieces_arrive_although_the_follower_drops_them(
    seed: int, pieces: int, loss: float, drops: int
) -> None:
    """Damaged pieces are dropped silently, and the answers around that may be lost."""
    channel = Channel(seed, pieces, loss)
    channel.drops = drops
    channel.run(turns_maximum=20_000)


@pytest.mark.parametrize("pieces", [1, 3, 5_000])
def test_in_order_and_without_loss_each_piece_is_sent_once(pieces: int) -> None:
    """The work grows with the pieces and with nothing else."""
    ends = Ends()
    sent: list[int] = []
    for round_ in range(1, pieces + 1):
        numbers = ends.send(pieces, round_)
        sent += numbers
        assert ends.deliver(numbers, round_) == set(numbers)
    assert sent == list(range(pieces))
    assert ends.transfer.received_below == pieces


def test_only_pieces_that_exist_and_fit_the_window_are_sent() -> None:
    """A snapshot is sent while it is being made."""
    ends = Ends()
    assert ends.send(2, 1) == [0, 1]
    assert ends.send(2, 1) == []
    assert ends.send(1_000, 2) == list(range(2, FIRST_WINDOW_DATAGRAMS))


def test_only_the_lost_piece_is_sent_again_and_only_once() -> None:
    """Later reports that still lack it say nothing about its repetition."""
    ends = Ends()
    ends.send(20, 1)
    ends.deliver(range(1, OVERTAKEN_BY + 1), 1)
    assert ends.send(20, 1) == [0]
    for number in range(OVERTAKEN_BY + 1, 20):
        ends.incoming.receive(single(number), 1, ends.ahead)
        ends.transfer.acknowledged(ends.response(), ends.now_us)
        assert ends.send(20, 1) == []


def test_no_piece_is_sent_that_the_follower_would_not_keep() -> None:
    """The first piece is lost again and again."""
    ends = Ends()
    highest = 0
    ends.ahead = SNAPSHOT_PIECES_AHEAD_MINIMUM
    for round_ in range(1, 200):
        numbers = ends.send(5_000, round_)
        highest = max([highest, *numbers])
        ends.deliver([number for number in numbers if number], round_)
    assert highest == SNAPSHOT_PIECES_AHEAD_MINIMUM - 1


def test_the_last_pieces_are_sent_again_after_a_timeout() -> None:
    """First one as a probe. Its answer shows that the others were lost."""
    ends = Ends()
    assert ends.send(3, 1) == [0, 1, 2]
    assert ends.send(3, 2) == []
    assert ends.send(3, 10) == [2]
    ends.deliver([2], 10)
    assert ends.send(3, 10) == [0, 1]


def test_a_transfer_continues_after_a_whole_large_window_was_lost() -> None:
    """The answer to the probe shows all gaps."""
    ends = Ends()
    pieces = 2 * SNAPSHOT_RUNS_MAXIMUM
    ends.path.window_bytes = pieces * PIECE_BYTES
    assert len(ends.send(pieces, 1)) == pieces
    assert ends.heartbeats(pieces, range(2, 200)) == set(range(pieces))


def test_a_follower_that_dropped_its_pieces_gets_all_from_the_first() -> None:
    """They were damaged. An older answer of the same kind says nothing."""
    ends = Ends()
    ends.deliver(ends.send(5, 1), 1)
    ends.drop()
    ends.answer(0)
    assert ends.transfer.received_below == 5
    ends.answer(3)
    assert ends.transfer.received_below == 0
    assert ends.send(5, 4) == [0, 1, 2, 3, 4]
    ends.answer(3)
    assert ends.send(5, 4) == [], "it began again once"


@pytest.mark.parametrize("pieces", [1, 5])
def test_a_transfer_restarts_if_the_follower_dropped_a_complete_snapshot(pieces: int) -> None:
    """Its last answer said that everything had come: nothing else is under way to be answered."""
    ends = Ends()
    ends.deliver(ends.send(pieces, 1), 1)
    assert ends.transfer.received_below == pieces
    ends.drop()
    assert ends.heartbeats(pieces, range(2, 8)) == set(range(pieces))
    assert ends.transfer.received_below == pieces


def test_a_transfer_restarts_after_dropped_pieces_while_others_are_lost() -> None:
    """The answer to a probe shows it."""
    ends = Ends()
    ends.deliver(ends.send(1_000, 1), 1)
    ends.send(1_000, 2)
    ends.drop()
    ends.heartbeats(1_000, range(3, 6))
    assert ends.incoming.received_below > 0


@pytest.mark.parametrize("ahead", [0, 1])
def test_dropped_pieces_are_noticed_even_if_the_first_ones_arrived_again(ahead: int) -> None:
    """The leader knows that all of six pieces but the first have come. The follower drops them, and
    then gets the first one again, so its first missing piece is higher than before.
    """
    pieces = 6
    ends = Ends()
    first, *others = ends.send(pieces, 1)
    ends.deliver(others, 1)
    ends.drop()
    ends.deliver([first, pieces - 1][: 1 + ahead], 2)
    ends.heartbeats(pieces, range(3, 8))
    assert ends.transfer.received_below == ends.incoming.received_below == pieces


def test_a_late_report_from_before_a_drop_does_not_hide_later_ones() -> None:
    """They have the same runs."""
    ends = Ends()
    ends.send(2, 1)
    ends.incoming.receive(single(1), 1, ends.ahead)
    ends.answer(0)
    ends.drop()
    ends.heartbeats(2, range(2, 20))
    assert ends.transfer.received_below == 2


def test_a_transfer_begun_anew_sends_only_what_the_follower_lacks() -> None:
    """The leader's log was compacted meanwhile: the follower has kept its pieces."""
    ends = Ends()
    for number in range(1_000):
        ends.incoming.receive(single(number), 1, ends.ahead)
    first = ends.send(1_200, 2)
    ends.answer(2)
    sent = list(first)
    for round_ in range(3, 30):
        numbers = ends.send(1_200, round_)
        sent += numbers
        ends.deliver(numbers, round_)
    assert ends.transfer.received_below == 1_200
    assert sent == [*first, *range(1_000, 1_200)]


def test_a_follower_takes_each_piece_once_and_none_beyond_its_window() -> None:
    """At the bound, and one past it."""
    incoming = IncomingSnapshot(identity("a"), SNAPSHOT, INDEX)
    assert incoming.receive(single(99), 1, 100)
    assert not incoming.receive(single(100), 1, 100)
    assert not incoming.receive(single(99), 2, 100)
    assert incoming.receive(single(0), 2, 100)
    assert not incoming.receive(single(0), 3, 100)
    assert incoming.receive(single(100), 3, 100)
    assert (incoming.received_below, incoming.round) == (1, 3)


def test_only_the_new_pieces_of_a_run_are_taken() -> None:
    """Runs may overlap, and reach beyond the window."""
    incoming = IncomingSnapshot(identity("a"), SNAPSHOT, INDEX)
    assert incoming.receive(range(5, 9), 1, 20) == [range(5, 9)]
    assert incoming.receive(range(3, 30), 1, 20) == [range(3, 5), range(9, 20)]
    assert (incoming.received_below, incoming.runs()) == (0, (5, 9, 3, 20))
    assert incoming.receive(range(10), 1, 20) == [range(3)]
    assert (incoming.received_below, incoming.runs()) == (20, ())


def test_the_pieces_that_a_follower_keeps_are_limited_in_number_and_size() -> None:
    """The leader sends no more."""
    assert pieces_ahead(0) == pieces_ahead(1) == SNAPSHOT_PIECES_AHEAD_MAXIMUM
    assert pieces_ahead(8_192) * 8_192 == REORDER_BYTES_MAXIMUM
    assert pieces_ahead(32_768) == SNAPSHOT_PIECES_AHEAD_MINIMUM


def test_the_latest_runs_are_reported() -> None:
    """So any number of gaps is reported in the end."""
    incoming = IncomingSnapshot(identity("a"), SNAPSHOT, INDEX)
    for number in (0, 5, 6, 7, 8, 10):
        incoming.receive(single(number), 1, 1_000)
    assert incoming.runs() == (5, 9, 10, 11)
    for number in range(20, 500, 2):
        incoming.receive(single(number), 1, 1_000)
    assert len(incoming.runs()) == 2 * SNAPSHOT_RUNS_MAXIMUM
    assert incoming.runs()[-2:] == (498, 499)
