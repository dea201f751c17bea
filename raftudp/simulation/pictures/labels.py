"""Short texts for messages and log entries."""

from typing import Final

from raftudp.core.consensus import messages
from raftudp.core.consensus.messages import Message
from raftudp.core.consensus.replication_messages import (
    AppendEntries,
    AppendEntriesResponse,
    EntryPiece,
    EntryPiecesReceived,
    InstallSnapshot,
    PiecesReceived,
)
from raftudp.core.consensus.vocabulary import Entry, EntryKind
from raftudp.core.store.commands import CompareAndSet, Delete, Put, PutWithTtl
from raftudp.errors import DecodeError
from raftudp.formats.encoding.records import decode_command
from raftudp.timeline.details import MessageKind

CHARACTERS_MAXIMUM: Final = 16
ENTRIES_NAMED: Final = 2
_KINDS: Final = {
    EntryKind.NOOP: "no-op",
    EntryKind.OPEN: "setup",
    EntryKind.LEVEL: "setup",
    EntryKind.MEMBERSHIP: "members",
    EntryKind.COMMAND_PART: "part",
}
_WORDS: Final[dict[type, str]] = {
    messages.DiscoveryMessage: "who leads?",
    messages.DiscoveryResponse: "the cluster exists",
    messages.Challenge: "are you running?",
    messages.ChallengeResponse: "I am",
    PiecesReceived: "got it",
}
_RELEASED_NAMES: Final = {
    "RenewTtl": "RenewLease",
    "ExpireKey": "ExpireLease",
    "ExpireLease": "ExpireSharedLease",
}
"""The names that timelines show for renamed commands, by current class name."""


def entry_text(entry: Entry) -> str:
    """A short description of a log entry's content, such as `x=1`."""
    if entry.kind is not EntryKind.COMMAND or not isinstance(entry.data, bytes):
        return _KINDS.get(entry.kind, entry.kind.name.lower())

    try:
        operation = decode_command(entry.data).operation
    except DecodeError:  # a script proposes plain text, and the last part of a command is none
        text = entry.data.decode("ascii", "replace").partition(" ")[0]
        return _shortened(text) if text.isascii() and text.isprintable() else "part"

    if isinstance(operation, Put | PutWithTtl | CompareAndSet):
        return _shortened(f"{_text(operation.key)}={_text(operation.value)}")
    if isinstance(operation, Delete):
        return _shortened(f"del {_text(operation.key)}")
    name = type(operation).__name__
    return _RELEASED_NAMES.get(name, name)


def _text(data: bytes) -> str:
    return repr(data[: CHARACTERS_MAXIMUM + 1])[2:-1]


def _shortened(text: str) -> str:
    return text if len(text) <= CHARACTERS_MAXIMUM else f"{text[: CHARACTERS_MAXIMUM - 1]}…"


def message_label(message: Message) -> tuple[MessageKind, str]:
    """The kind of a message, and the label of its arrow in the timeline. `Traffic` later gives an
    answer the kind of its request, if the request is known.
    """
    match message:
        case messages.RequestPreVote():
            return MessageKind.ELECTION, "pre-vote?"
        case messages.RequestVote() | messages.TimeoutNow():
            return MessageKind.ELECTION, type(message).__name__
        case messages.RequestPreVoteResponse(vote_granted=is_granted):
            answer = "yes" if is_granted else "no"
            return MessageKind.ELECTION, answer
        case messages.RequestVoteResponse(vote_granted=is_granted):
            answer = "vote" if is_granted else "no vote"
            return MessageKind.ELECTION, answer
        case AppendEntries() | AppendEntriesResponse():
            return _replication_label(message)
        case EntryPiece() | EntryPiecesReceived():
            return MessageKind.ENTRIES, piece_text(message)
        case InstallSnapshot():
            return MessageKind.ENTRIES, "snapshot"
        case _:
            return MessageKind.MEMBERSHIP, _WORDS.get(type(message), type(message).__name__)


def piece_text(message: EntryPiece | EntryPiecesReceived) -> str:
    """The label for a piece of a large log entry, or for its acknowledgement, such as `piece 1/3 of
    entry 5` or `I have pieces 1, 3-4 of entry 5`. Labels number the pieces from 1.
    """
    entry = f"of entry {message.previous_log_index + 1}"
    if isinstance(message, EntryPiece):
        count = -(-message.entry_bytes // message.piece_bytes)
        return f"piece {message.number + 1}/{count} {entry}"

    runs = zip(message.runs[::2], message.runs[1::2], strict=True)
    numbers = ", ".join(_range_text(at + 1, end) for at, end in runs)
    if not numbers:
        return f"I have no piece {entry}"

    noun = "piece" if numbers.isdigit() else "pieces"
    return f"I have {noun} {numbers} {entry}"


def _range_text(first: int, last: int) -> str:
    return f"{last}" if first == last else f"{first}-{last}"


def _replication_label(
    message: AppendEntries | AppendEntriesResponse,
) -> tuple[MessageKind, str]:
    if isinstance(message, AppendEntries):
        after = f"after {message.previous_log_index}"
        if not message.entries:
            return MessageKind.HEARTBEAT, f"heartbeat {after}"
        if len(message.entries) > ENTRIES_NAMED:
            return MessageKind.ENTRIES, f"{len(message.entries)} entries {after}"
        entries = ", ".join(map(entry_text, message.entries))
        return MessageKind.ENTRIES, f"[{entries}] {after}"

    if message.success:
        return MessageKind.ENTRIES, f"ok up to {message.match_index}"
    if not message.round:
        return MessageKind.ENTRIES, f"no, term {message.term} now"
    if message.hint_index == message.rejected_index:
        return MessageKind.ENTRIES, f"no, my {message.rejected_index} differs"
    return MessageKind.ENTRIES, f"no, I lack {message.rejected_index}"


def message_text(message: Message) -> str:
    """The name of a message in the code, and its fields."""
    name = type(message).__name__
    match message:
        case AppendEntries():
            entries = ", ".join(map(entry_text, message.entries[:8])) or "no entries"
            if len(message.entries) > 8:
                entries += ", …"
            return (
                f"{name} of term {message.term}: {entries}"
                f" after index {message.previous_log_index} of term {message.previous_log_term};"
                f" committed up to {message.leader_commit}"
            )
        case messages.RequestVote() | messages.RequestPreVote():
            return (
                f"{name} for term {message.term}: my log ends at index {message.last_log_index}"
                f" of term {message.last_log_term}"
            )
        case _:
            _, label = message_label(message)
            return name if label == name else f"{name}: {label}"


def is_refusal(message: Message) -> bool:
    """Whether `message` refuses a vote, a pre-vote or an `AppendEntries`."""
    if isinstance(message, messages.RequestVoteResponse | messages.RequestPreVoteResponse):
        return not message.vote_granted
    return isinstance(message, AppendEntriesResponse) and not message.success
