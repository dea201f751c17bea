"""Tells the native module the classes, type codes and limits of messages."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final
from zlib import crc32

from cryptography.exceptions import InvalidTag

from raftudp import limits, native
from raftudp.core.congestion.runs import Run, Segments
from raftudp.core.consensus.replication_messages import (
    AppendEntries,
    AppendEntriesResponse,
    EntryPiece,
    EntryPiecesReceived,
)
from raftudp.core.consensus.vocabulary import Entry, EntryKind
from raftudp.core.store.commands import Outcome
from raftudp.core.store.keys.commands import Failure, Page
from raftudp.formats.wire.client_decoders import ANSWERS, REQUESTS
from raftudp.formats.wire.client_messages import (
    ArrivedParts,
    GetRequest,
    GetResult,
    LongGetResult,
    Part,
    PartsArrived,
    RangePage,
    Read,
    ReadAnswer,
    Write,
    WriteAnswer,
    WriteResult,
)
from raftudp.formats.wire.envelope import DecryptedDatagram
from raftudp.formats.wire.field_checks import codes_in
from raftudp.formats.wire.keys import Checksum
from raftudp.formats.wire.replication_decoders import MESSAGES

if TYPE_CHECKING:
    from raftudp.native import _native

_CLASSES: Final = (
    Write,
    Read,
    GetRequest,
    WriteAnswer,
    WriteResult,
    ReadAnswer,
    GetResult,
    LongGetResult,
    AppendEntries,
    AppendEntriesResponse,
    Entry,
    DecryptedDatagram,
    Part,
    RangePage,
    Page,
    Run,
    Segments,
    EntryPiece,
    EntryPiecesReceived,
    PartsArrived,
    ArrivedParts,
)
_LIMITS: Final = (
    "COMMANDS_PER_REQUEST_MAXIMUM",
    "COMMAND_BYTES_MAXIMUM",
    "KEY_BYTES_MAXIMUM",
    "VALUE_BYTES_MAXIMUM",
    "ENTRIES_PER_MESSAGE_MAXIMUM",
    "PARTS_MAXIMUM",
    "MESSAGE_BYTES_MAXIMUM",
    "DATAGRAM_BYTES_MAXIMUM",
    "LIST_ITEMS_MAXIMUM",
    "ENTRY_PIECES_MAXIMUM",
    "ENTRY_RUNS_MAXIMUM",
    "TRANSFERS_PER_ACKNOWLEDGEMENT_MAXIMUM",
)


def make_codec() -> _native.Codec | None:
    """Create the native codec, configured with the message classes and limits. Returns None if the
    native module is not active.
    """
    if native.Codec is None:
        return None

    return native.Codec(
        {
            **{message.__name__: message for message in _CLASSES},
            **{name: getattr(limits, name) for name in _LIMITS},
            "outcomes": tuple(Outcome),
            "command_kind": EntryKind.COMMAND,
            "no_failure": Failure.NONE,
            "codes": codes_in(MESSAGES, REQUESTS, ANSWERS),
            "Checksum": Checksum,
            "crc32": crc32,
            "InvalidTag": InvalidTag,
        }
    )


CODEC: Final = make_codec()
"""The native module's encoder and decoder of messages. None if that module is not active."""
