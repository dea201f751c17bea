"""The slices in which a frozen state machine is read out and loaded again.

They come in this order: all sessions by last use, a user's own state machine with the results of
its commands, all keys in order, the times to live of keys, shared leases, revisions, then the parts
of an incomplete large command.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple, TypeAlias

from raftudp.store.keys.revisions import Revisions
from raftudp.store.keys.slices import LeasesSlice, RecordsSlice


class FrozenSession(NamedTuple):
    """One client's session."""

    client_id: bytes
    opened_at: int
    first_incomplete: int
    results: tuple[int, ...]
    """Sequence, outcome and revision of each result, one after the other, in order of sequence."""


class SessionsSlice(NamedTuple):
    """The next sessions in order of last use."""

    sessions: tuple[FrozenSession, ...]


class MachineSlice(NamedTuple):
    """The next piece of a user's own state machine."""

    name: str
    version: int
    """The version that the cluster uses. 0: a piece of a backup that is being restored."""
    data: bytes


class CallResultsSlice(NamedTuple):
    """Results of commands of that state machine, in case clients repeat them."""

    revisions: Sequence[int]
    """The log indexes of the commands, in order."""
    results: Sequence[bytes]


class SharedLeasesSlice(NamedTuple):
    """The next shared leases, in order."""

    names: Sequence[bytes]
    records: Sequence[bytes]
    """As in `LeasesSlice`."""


class RevisionsSlice(NamedTuple):
    """How log indexes become revisions."""

    revisions: Revisions
    changed_at: int
    """The log index of the current revision."""


class PartsSlice(NamedTuple):
    """The parts received so far of an incomplete large command. This is the last slice."""

    parts_term: int
    parts_bytes: int
    """The size of all parts so far, including those dropped because the command was too large."""
    joined: bytes


Slice: TypeAlias = (
    SessionsSlice
    | MachineSlice
    | CallResultsSlice
    | RecordsSlice
    | LeasesSlice
    | SharedLeasesSlice
    | RevisionsSlice
    | PartsSlice
)


def slice_work(content: Slice) -> int:
    """The work to read and encode a slice, or to decode and load it, without its bytes."""
    match content:
        case SessionsSlice(sessions):
            return sum(2 + len(session.results) // 3 for session in sessions)
        case RecordsSlice() | LeasesSlice() | SharedLeasesSlice():
            return len(content.records)
        case CallResultsSlice(revisions):
            return 1 + len(revisions) // 4
        case _:
            return 1
