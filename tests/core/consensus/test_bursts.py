"""A follower that joins the messages of a burst does the same as one that takes each alone."""

from collections.abc import Iterator
from typing import Any

import pytest

from raftudp.core.congestion.runs import Run
from raftudp.core.consensus import bursts
from raftudp.core.consensus.messages import AddressedMessage
from raftudp.core.consensus.replication_messages import AppendEntries, EntryPiece
from raftudp.simulation.schedules.scripted_cluster import CLUSTER
from tests.core.consensus.one_server import command, follower_of, identity

PIECES = EntryPiece(2, 5, 3, 2, 2, 2, entry_bytes=6, piece_bytes=2, number=0, data=b"pieces")
MESSAGES: list[Any] = [
    AppendEntries(2, 5, 1, 1, 2, (command(1), command(2))),
    Run(PIECES, 2),
    AppendEntries(2, 5, 4, 2, 2, (command(2, b"last"),)),
]
BURST = [AddressedMessage(identity("b"), identity("a"), CLUSTER, one) for one in MESSAGES]


def test_a_burst_is_one_message() -> None:
    """Also with an entry whose pieces have arrived together."""
    entries = (command(1), command(2), command(2, b"pieces"), command(2, b"last"))
    whole = BURST[0]._replace(message=AppendEntries(2, 5, 1, 1, 2, entries))
    joined = bursts.joined(follower_of("b").state, BURST)
    assert list(joined) == [whole]


def replacements(sent: Any) -> Iterator[list[AddressedMessage]]:
    yield from ([], [sent, sent], [BURST[-1], sent])
    yield [sent._replace(sender=identity("c"))]
    yield [sent._replace(receiver=identity("a", life=2))]
    yield [sent._replace(cluster=CLUSTER._replace(epoch=9))]
    if type(sent.message) is Run:
        yield [sent._replace(message=Run(PIECES._replace(data=b"piec"), 2))]
        return
    for field, value in zip(AppendEntries._fields[:5], sent.message, strict=False):
        for other in (value - 1, value + 1):
            yield [sent._replace(message=sent.message._replace(**{field: other}))]


@pytest.mark.parametrize("at", range(len(BURST)))
def test_joining_changes_no_output(at: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """Whichever message is lost, repeated, early or incomplete, or has another field."""
    cases = [[*BURST[:at], *other, *BURST[at + 1 :]] for other in replacements(BURST[at])]
    outputs = [follower_of("b").give(*case) for case in cases]
    monkeypatch.setattr(bursts, "joined", lambda _, inputs: inputs)
    assert outputs == [follower_of("b").give(*case) for case in cases]
