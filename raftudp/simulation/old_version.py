"""An old version, as far as the others can tell: 0.1.0, which has no feature levels, or 0.2.0,
which supports level 1.

The process runs the present code, which does the same at that level. What the old version cannot
decode never reaches it.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from raftudp.compat.levels import SKIPS
from raftudp.congestion.runs import cut_runs, message_of
from raftudp.consensus.messages import AddressedMessage, AppendEntries, EntryPiece, InstallSnapshot
from raftudp.consensus.vocabulary import EntryKind
from raftudp.disk.files import Files
from raftudp.disk.manifest import read_manifest
from raftudp.encoding.records import decode_command
from raftudp.encoding.snapshots import FORMAT_VERSION
from raftudp.errors import DamageError, DecodeError
from raftudp.replica.received import ReceivedRequest
from raftudp.store.commands import Command, level_of
from raftudp.wire.client_messages import (
    Admin,
    Ask,
    EventsRequest,
    KeyspaceRead,
    RaiseLevel,
    RangeRequest,
    StartMachine,
    Write,
)

_VERSION_OFFSET = 6
"""Where the first piece of a snapshot has the format version: after the length of the first record,
the head of an array and the kind of record.
"""


def readable_messages(messages: Sequence[AddressedMessage], level: int) -> list[AddressedMessage]:
    """The messages of other servers that a version with this level can decode."""
    return [addressed for addressed in cut_runs(messages) if _is_readable(addressed, level)]


def _is_readable(addressed: AddressedMessage, level: int) -> bool:
    match message_of(addressed.message):
        case AppendEntries(entries=entries):
            levels = [entry.data for entry in entries if entry.kind is EntryKind.LEVEL]
            levels += [SKIPS for entry in entries if entry.kind is EntryKind.SKIP]
            return all(isinstance(data, int) and data <= level for data in levels)
        case InstallSnapshot(number=0, data=data):
            return data[_VERSION_OFFSET] <= FORMAT_VERSION + level
        case EntryPiece():
            return False
        case _:
            return True


def readable_requests(requests: Sequence[ReceivedRequest], level: int) -> list[ReceivedRequest]:
    """The requests of clients that a version with this level can decode."""
    return [received for received in requests if not _has_news(received, level)]


def _has_news(received: ReceivedRequest, level: int) -> bool:
    request = received.request
    if isinstance(request, Write):
        operations = [decode_command(data).operation for data in request.commands]
        return any(level_of(operation) > level for operation in operations)
    if isinstance(request, Admin):
        is_first_news = isinstance(request.action, RaiseLevel) and not level
        return is_first_news or isinstance(request.action, StartMachine)
    return isinstance(request, Ask | RangeRequest | KeyspaceRead | EventsRequest)


def decoder_of(decode: Callable[[bytes], Command], level: int) -> Callable[[bytes], Command]:
    """The same without later operations, for a store."""

    def decode_as_before(data: bytes) -> Command:
        command = decode(data)
        if level_of(command.operation) > level:
            raise DecodeError("not an operation")
        return command

    return decode_as_before


def can_start_on(files: Files, level: int) -> bool:
    """Whether the old version starts on this disk. It refuses one whose log has a higher level."""
    try:
        manifest = read_manifest(files)
    except DamageError:
        return True
    return manifest is None or manifest.level <= level
