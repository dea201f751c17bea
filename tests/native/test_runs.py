"""Runs are cut and joined in the same way with and without the native module."""

from __future__ import annotations

from random import Random

import pytest

from raftudp.core.congestion.runs import (
    RUN_BYTES_MAXIMUM,
    RUN_PIECES_MAXIMUM,
    Run,
    cut,
    datagram_count,
    split_segments,
)
from raftudp.formats.wire import batches
from raftudp.formats.wire.client_messages import Part
from raftudp.formats.wire.envelope import DatagramEncryptor, KeyRing
from raftudp.limits import REPLAY_WINDOW_BITS
from tests.native.both_modes import ADDRESS, SERVER, modes
from tests.native.random_runs import OTHER_ADDRESS, Comparison, parts, pieces_of

pytestmark = pytest.mark.skipif(batches.CODEC is None, reason="the native module is not active")


@modes
def test_random_runs_give_the_same_pieces(keys: KeyRing | None) -> None:
    """Valid and invalid runs of each type, also after the network has changed them."""
    comparison = Comparison(keys)
    chance = Random(1)
    for _ in range(100):
        comparison.receive(comparison.random_batch(chance))


@modes
def test_a_run_arrives_as_it_was_sent(keys: KeyRing | None) -> None:
    """The segments end where the number needs another byte, and the run goes on."""
    comparison = Comparison(keys).introduce()
    run = parts(250, 100, first=20)
    sent = comparison.send(run)
    assert [len(split_segments([one])) for one in sent] == [4, 64, 64, 64, 40, 14]
    assert comparison.messages(sent) == [run]


@pytest.mark.parametrize("size", [10, 1_300, 59_000])
def test_a_received_run_has_a_limit(size: int) -> None:
    """The piece after the longest run begins the next one."""
    most = min(RUN_PIECES_MAXIMUM, RUN_BYTES_MAXIMUM // size)
    comparison = Comparison(None).introduce()
    messages = comparison.messages(comparison.send(parts(most + 2, size)))
    assert [datagram_count(message) for message in messages] == [(Part, most), (Part, 2)]


def test_what_ends_a_run() -> None:
    """A short piece, a longer one, a gap, another field, another sender or another address."""
    comparison = Comparison(None).introduce()
    first = parts(2, 10)
    third = first.message._replace(number=2, data=bytes(10))
    for other in (
        third._replace(data=bytes(11)),
        third._replace(data=b""),
        third._replace(number=3),
        third._replace(transfer=2),
        third._replace(total_bytes=9),
    ):
        assert comparison.messages(comparison.send(first) + comparison.send(other)) == [
            first,
            other,
        ]
    assert comparison.messages(comparison.send(first) + comparison.send(third, 1)) == [first, third]
    batch = [*comparison.send(first), (comparison.send(third)[0][0], OTHER_ADDRESS)]
    assert comparison.messages(batch) == [first, third]
    short = Run(first.message._replace(data=bytes(19)), 10)
    assert comparison.messages(comparison.send(short) + comparison.send(third)) == [short, third]


def test_an_invalid_piece_is_not_hidden_in_a_run() -> None:
    """The number of the last part is not below the count, so it has no message."""
    comparison = Comparison(None).introduce()
    for results in comparison.receive(comparison.send(parts(3, 10, first=998))):
        assert results[-1][0].message is None
        assert len(pieces_of(results[:-1])) == 2


def test_each_piece_has_its_own_counter() -> None:
    """A repeated run is refused piece by piece. A late one is accepted within the window."""
    comparison = Comparison(None).introduce()
    run = parts(4, 10)
    late = comparison.send(run)
    for _ in range(REPLAY_WINDOW_BITS // 64 - 1):
        comparison.send(parts(64, 1))
    comparison.receive(comparison.send(parts(62, 1)))
    refused, again, rest = comparison.messages(late)
    assert (refused, again, list(cut(rest))) == ("replayed", "replayed", list(cut(run))[2:])
    assert comparison.messages(late) == ["replayed"] * 4


@pytest.mark.parametrize(
    "run",
    [
        Run(parts(2, 10).message, 0),
        Run(parts(2, 10).message._replace(data="text"), 1),
        Run(parts(2, 10).message._replace(count=-1), 10),
        Run((), 1),
    ],
)
def test_a_wrong_run_is_an_error(run: Run) -> None:
    """A fault of the caller gives an exception, and no datagram."""
    with pytest.raises((ValueError, OverflowError)):
        batches.encrypt_requests(
            DatagramEncryptor(None, b"p" * 16), SERVER, [((ADDRESS, None), run)]
        )
