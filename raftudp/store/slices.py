"""The slices in which a frozen state machine is read out and loaded again.

They come in this order: all sessions by last use, a user's own state machine with the results of
its commands, all keys in order, the times to live of keys, then the parts of an incomplete large
command.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple, TypeAlias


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


class RecordsSlice(NamedTuple):
    """The next keys in order, with one record for each.

    A record is the revision in 8 bytes, followed by the value. The store uses the same form, so a
    million of them need no conversion.
    """

    keys: Sequence[bytes]
    records: Sequence[bytes]


class LeasesSlice(NamedTuple):
    """The next keys that have a time to live, in order. Only from feature level 2 on."""

    latest_token: int
    """The latest fencing token. The same in each slice."""
    keys: Sequence[bytes]
    records: Sequence[bytes]
    """The log index of the latest renewal and the time to live in milliseconds, 8 bytes each."""


class PartsSlice(NamedTuple):
    """The parts received so far of an incomplete large command. This is the last slice."""

    parts_term: int
    parts_bytes: int
    """The size of all parts so far, including those dropped because the command was too large."""
    joined: bytes


Slice: TypeAlias = (
    SessionsSlice | MachineSlice | CallResultsSlice | RecordsSlice | LeasesSlice | PartsSlice
)
