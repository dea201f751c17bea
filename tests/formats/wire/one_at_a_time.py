"""Checks `decrypt_batch` against a receiver that decrypts and decodes one datagram at a time."""

from collections.abc import Sequence
from typing import Any

from raftudp.core.congestion.runs import RUN_BYTES_MAXIMUM, RUN_PIECES_MAXIMUM, Run, cut, cut_runs
from raftudp.errors import DatagramRefusal, DecodeError, EnvelopeError
from raftudp.formats.encoding import cbor
from raftudp.formats.wire.all_decoders import CODES
from raftudp.formats.wire.batches import decrypt_batch
from raftudp.formats.wire.codec import decode_answer, decode_message, decode_request
from raftudp.formats.wire.envelope import DatagramDecryptor, KeyRing, Kind
from tests.formats.wire.checked_decoding import is_exactly

DECODERS = {Kind.SERVER: decode_message, Kind.REQUEST: decode_request, Kind.ANSWER: decode_answer}


class Receivers:
    """Two receivers that get the same datagrams: one in batches, and one singly."""

    def __init__(self, keys: KeyRing | None) -> None:
        self._of_batches = DatagramDecryptor(keys)
        self._of_singles = DatagramDecryptor(keys)

    def replace_keys(self, keys: KeyRing) -> None:
        self._of_batches.replace_keys(keys)
        self._of_singles.replace_keys(keys)

    def receive(
        self, batch: Sequence[tuple[bytes, Any]]
    ) -> tuple[list[Any], list[DatagramRefusal]]:
        """Check that both get the same. Returns the batch's messages and reasons of refusal."""
        opened, reasons = decrypt_batch(self._of_batches, batch)
        messages = [message for _, message, _ in opened]
        for message in messages:
            if type(message) is Run:
                check_run(message)

        accepted = []
        expected_reasons = []
        for datagram, address in batch:
            try:
                accepted.append((self._of_singles.decrypt(datagram), address))
            except EnvelopeError as error:
                expected_reasons.append(error.reason)
        assert reasons == expected_reasons

        for (header, message, address), (single, source) in zip(
            cut_runs(opened, 1), accepted, strict=True
        ):
            assert (header, address) == (single[: len(header)], source)
            check_message(message, single.kind, single.body)
        return messages, reasons


def check_run(run: Run) -> None:
    assert 2 <= len(list(cut(run))) <= RUN_PIECES_MAXIMUM
    assert len(run.message.data) <= RUN_BYTES_MAXIMUM


def check_message(message: Any, kind: Kind, body: bytes) -> None:
    """The message is the one that `body` contains, or None if it contains none."""
    try:
        expected = DECODERS[kind](body)
    except DecodeError:
        expected = None

    if message is None:
        assert expected is None
        return

    assert is_exactly(message, type(message))
    if expected is None:
        # The inner pieces of a run are compared by value, so 1.0 or true can stand for 1.
        assert cbor.decode(body) == (CODES[type(message)], *message)
        assert {type(field) for field in cbor.decode(body)} - {int, bytes}
        assert DECODERS[kind](cbor.encode((CODES[type(message)], *message))) == message
    else:
        assert (type(message), message) == (type(expected), expected)
