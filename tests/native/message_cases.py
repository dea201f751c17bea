"""Messages of all kinds, and a comparison of their native and Python decoding."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from raftudp.core.consensus.replication_messages import (
    AppendEntries,
    AppendEntriesResponse,
    EntryPiece,
    EntryPiecesReceived,
)
from raftudp.core.consensus.vocabulary import Entry, EntryKind
from raftudp.core.store.commands import Outcome
from raftudp.core.store.keys.commands import Failure, Page
from raftudp.formats.wire import client_messages as w
from raftudp.formats.wire import codec
from raftudp.formats.wire.envelope import Kind
from raftudp.formats.wire.native_codec import CODEC
from tests.formats.wire import strategies

FAMILIES: dict[Kind, tuple[Callable[[Any], bytes], Callable[[bytes], Any], Any]] = {
    Kind.SERVER: (codec.encode_message, codec.decode_message, strategies.messages),
    Kind.REQUEST: (codec.encode_message, codec.decode_request, strategies.requests),
    Kind.ANSWER: (codec.encode_message, codec.decode_answer, strategies.answers),
}
PROCESS = b"p" * 16
PAGE = Page(3, (b"a", b"b"), (bytes(9), b"\x40" + bytes(40)))
COMMON = [
    (Kind.REQUEST, w.Write(PROCESS, 7, (b"command", b""))),
    (Kind.REQUEST, w.Read(False, (w.GetRequest(1, b"key"), w.GetRequest(2, b"")))),
    (Kind.ANSWER, w.WriteAnswer(PROCESS, (w.WriteResult(2**40, Outcome.ABSENT, 3),))),
    (Kind.ANSWER, w.ReadAnswer(9, (w.GetResult(1, b"value", 4), w.GetResult(2, None, 0)))),
    (Kind.ANSWER, w.Part(2**50, 1, 2, 9, b"data")),
    (Kind.ANSWER, w.RangePage(1, Failure.NONE, 7, 9, b"a", PAGE, False, True)),
    (Kind.SERVER, AppendEntries(4, 1, 9, 3, 8, (Entry(3, EntryKind.COMMAND, b"data"),) * 30)),
    (Kind.SERVER, AppendEntriesResponse(4, 1, True, 10, 0, 0, 0)),
    (Kind.SERVER, EntryPiece(4, 1, 9, 3, 8, 4, 14, 4, 2, b"data")),
    (Kind.SERVER, EntryPiecesReceived(4, 1, 9, 4, (0, 2, 3, 4))),
    (Kind.REQUEST, w.Part(2**50, 1, 2, 9, b"data")),
    (Kind.REQUEST, w.PartsArrived((w.ArrivedParts(2**62, b"\x05"),) * 2)),
    (Kind.ANSWER, w.PartsArrived((w.ArrivedParts(2**62, b"\x05"),))),
]


def types_of(value: object) -> object:
    """The types of a value and of all that it contains."""
    inner = [types_of(item) for item in value] if isinstance(value, tuple) else []
    return type(value), inner


def check(kind: Kind, data: bytes) -> bool:
    """Compare both decoders. Returns whether the native one decoded `data`."""
    assert CODEC is not None
    decoded = CODEC.decode(kind, data)
    if decoded is None:
        return False
    expected = FAMILIES[kind][1](data)  # must not raise DecodeError
    assert decoded == expected
    assert types_of(decoded) == types_of(expected)
    return True
