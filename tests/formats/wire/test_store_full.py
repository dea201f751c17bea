"""A refusal because the store is full, for clients of all versions."""

from __future__ import annotations

from raftudp.formats.encoding import cbor
from raftudp.formats.wire.client_messages import LeaderHint, RefusalReason, WriteRefused
from raftudp.formats.wire.codec import decode_answer, encode_answer
from raftudp.server.replica.compat.answers import BY_TYPE

REFUSED = WriteRefused(bytes(16), 7, RefusalReason.STORE_FULL, LeaderHint("", ""), (3, 4))


def test_newer_clients_read_the_reason() -> None:
    """It arrives as it was sent."""
    assert decode_answer(encode_answer(REFUSED)) == REFUSED


def test_older_clients_read_that_the_write_is_too_large() -> None:
    """They know this reason and report that the write was not done. They ignore the sequence number
    that no write has.
    """
    old = BY_TYPE[WriteRefused](REFUSED)
    _, _, attempt, reason, _, sequences = cbor.decode(encode_answer(old))
    assert (attempt, reason) == (7, 7)
    assert sequences[:2] == (3, 4)
    assert min(sequences[2:]) > 2**60


def test_a_write_that_is_too_large_stays_so() -> None:
    """The real TOO_LARGE has no such number."""
    too_large = REFUSED._replace(reason=RefusalReason.TOO_LARGE)
    assert BY_TYPE[WriteRefused](too_large) == too_large
