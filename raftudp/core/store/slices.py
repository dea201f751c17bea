"""A *slice* is a batch of the store's state that is small enough to save or load in one step.

For example, a `RecordsSlice` has the next keys with their values, about 64 KiB in all. A snapshot
or a backup is a sequence of slices. Between two slices, the replica can serve its clients.

Slices come in this order: all sessions by last use, a user's own state machine with the results of
its commands, all keys in order, the times to live of keys, leases, a pending restore with
its blocks, the log's clock, revisions, then the parts of an incomplete large command.
"""

from collections.abc import Sequence
from typing import NamedTuple

from raftudp.core.store.keys.revisions import Revisions
from raftudp.core.store.keys.slices import LeasesSlice, RecordsSlice, TtlsSlice
from raftudp.core.store.machine_slice import MachineSlice
from raftudp.core.store.restores.commands import BeginRestore, RestoreBlock


class FrozenSession(NamedTuple):
    """One client's session."""

    client_id: bytes
    opened_at: int
    first_incomplete: int
    results: tuple[int, ...]
    """The stored results as a flat tuple, with three integers for each command: its sequence
    number, `Outcome` and log index. They are ordered by sequence number.
    """


class SessionsSlice(NamedTuple):
    """A snapshot's batch of client sessions, in order of last use."""

    sessions: tuple[FrozenSession, ...]


class CallResultsSlice(NamedTuple):
    """Results of the commands of a user's state machine, in case clients repeat them."""

    revisions: Sequence[int]
    """The log indexes of the commands, in order."""
    results: Sequence[bytes]


class RestoreSlice(NamedTuple):
    """A pending restore without its blocks, which follow. See `PendingRestore`."""

    begin: BeginRestore
    begun_at: int
    is_closed: bool
    revoked: Sequence[bytes]


class ClockSlice(NamedTuple):
    """The fields of `LogClock` in a snapshot. The slice is omitted until the first `Tick`
    command.
    """

    reading_us: int
    recovered_us: int


class RevisionsSlice(NamedTuple):
    """How log indexes become revisions. Only from feature level 5 on."""

    revisions: Revisions
    changed_at: int
    """The log index of the current revision."""


class PartsSlice(NamedTuple):
    """The parts received so far of an incomplete large command. This is the last slice."""

    parts_term: int
    parts_bytes: int
    """The size of all parts so far, including those dropped because the command was too large."""
    joined: bytes


type Slice = (
    SessionsSlice
    | MachineSlice
    | CallResultsSlice
    | RecordsSlice
    | TtlsSlice
    | LeasesSlice
    | RestoreSlice
    | RestoreBlock
    | ClockSlice
    | RevisionsSlice
    | PartsSlice
)


def slice_work(content: Slice) -> int:
    """The units of work to read and encode a slice, or to decode and load it, excluding the cost
    per byte.
    """
    match content:
        case SessionsSlice(sessions):
            return sum(2 + len(session.results) // 3 for session in sessions)
        case RecordsSlice() | TtlsSlice() | LeasesSlice():
            return len(content.records)
        case RestoreBlock():
            return content.work
        case CallResultsSlice(revisions):
            return 1 + len(revisions) // 4
        case _:
            return 1
