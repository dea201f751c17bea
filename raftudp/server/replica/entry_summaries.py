"""Summarises log entries in a few words, such as `put colour`.

Summaries omit values, lease and session IDs, and system keys, because people paste them into
reports.
"""

from collections.abc import Sequence
from typing import Final

from raftudp.core.consensus.vocabulary import Entry, EntryKind, Membership, Skip
from raftudp.core.store.commands import Put, Transaction, changed_keys
from raftudp.core.store.keys.commands import (
    DeletePrefix,
    DeleteRange,
    PlainPut,
    PutKey,
    Step,
    Txn,
)
from raftudp.core.store.keys.visibility import APPLICATION_KEYS
from raftudp.errors import DecodeError
from raftudp.formats.encoding.records import decode_command, operation_key, operation_type
from raftudp.formats.wire.admin_messages import SummarisedEntry
from raftudp.limits import SUMMARY_CHARACTERS, SUMMARY_DECODED_BYTES

_VERBS: Final[dict[type, str]] = {Put: "put", PlainPut: "put", Txn: "transaction"}
"""The word for an operation in a summary, by class. Other operations are named after their class.
"""


def summarised(entries: Sequence[Entry]) -> list[SummarisedEntry]:
    """Returns a summary of each entry. The entries must be consecutive in the log."""
    found = []
    is_rest = False
    term = 0
    for entry in entries:
        # The last part of a large command begins in the middle of a value.
        is_last_part = is_rest and entry.kind is EntryKind.COMMAND
        summary = None if is_last_part else _summary(entry, term)
        text = summary or ""  # the wire has no None
        if len(text) > SUMMARY_CHARACTERS:
            text = f"{text[: SUMMARY_CHARACTERS - 3]}..."
        found.append(SummarisedEntry(entry.term, entry.kind.name.lower(), text))
        is_rest = entry.kind is EntryKind.COMMAND_PART
        term = entry.term
    return found


def _summary(entry: Entry, previous_term: int) -> str | None:
    match entry.kind, entry.data:
        case EntryKind.COMMAND, bytes(data):
            return _of_command(data)
        case EntryKind.NOOP, _ if entry.term == previous_term:
            return "test the followers' disks"
        case EntryKind.NOOP, _:
            return f"begin term {entry.term}"
        case EntryKind.OPEN, _:
            return "accept clients"
        case EntryKind.LEVEL, int(level):
            return f"use feature level {level}"
        case _, Membership() as membership:
            return f"voters: {', '.join(one.name for one in membership.identities())}"
        case _, Skip(skipped):
            return f"skip index {skipped}"
        case _:
            return None


def _of_command(data: bytes) -> str | None:
    if (kind := operation_type(data)) is None:
        return None

    verb = _VERBS.get(kind) or _in_words(kind.__name__)
    if key := operation_key(data):
        return f"{verb} {_shown(key)}"
    if len(data) > SUMMARY_DECODED_BYTES:
        return f"{verb} ({len(data):,} bytes)"

    try:
        operation = decode_command(data).operation
    except DecodeError:
        return None

    match operation:
        case DeletePrefix(prefix):
            return f"{verb} {_shown(prefix)}"
        case Transaction():
            steps = []
            for changed_key, is_deleted in changed_keys(operation):
                step_verb = "delete" if is_deleted else "put"
                steps.append(f"{step_verb} {_shown(changed_key)}")
        case Txn():
            steps = list(filter(None, map(_of_step, operation.success)))
        case _:
            steps = []
    return f"{verb}: {', '.join(steps)}" if steps else verb


def _in_words(class_name: str) -> str:
    """Split a name such as `DeletePrefix` into words in lower case."""
    words = ""
    for letter in class_name:
        if letter.isupper():
            words += f" {letter.lower()}"
        else:
            words += letter
    return words.lstrip()


def _of_step(step: Step | Txn) -> str | None:
    match step:
        case PutKey(key):
            return f"put {_shown(key)}"
        case DeleteRange(key, end):
            verb = "delete from" if end else "delete"
            return f"{verb} {_shown(key)}"
        case _:
            return None


def _shown(key: bytes) -> str:
    if not APPLICATION_KEYS.shows(key):
        return "(a key of the system)"
    text = key[: 4 * SUMMARY_CHARACTERS].decode(errors="backslashreplace")
    return text if text and text.isprintable() else repr(text)
