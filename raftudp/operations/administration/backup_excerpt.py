"""Extracts the parts of a backup that a restore into a new cluster may leave out, for `raftudp
inspect`.

Only keys below `raftudp/`, keys with a lease, and keys of known programs such as Patroni can be
left out. Most slices (groups of consecutive keys) have no such key, so they need not be decoded
again.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from itertools import repeat
from typing import Final

from raftudp.core.store.keys.records import leased_keys
from raftudp.core.store.keys.slices import RecordsSlice
from raftudp.core.store.slices import Slice
from raftudp.limits import RESERVED_PREFIX
from raftudp.operations.administration.backup_file import OwnBackup
from raftudp.operations.administration.program_prefixes import widest_prefix

RUN_KEYS: Final = 256
"""The number of keys at which a group of consecutive snapshot slices (`_SliceRun`) is full.
`SliceNotes` keeps one record per group, not per slice, to save memory.
"""


@dataclass(slots=True)
class _SliceRun:
    """A summary of consecutive slices of a backup: their key range, and whether any key has a
    lease.
    """

    first_key: bytes = b""
    last_key: bytes = b""
    keys: int = 0
    slices: int = 0
    has_leases: bool = False

    def add(self, taken: RecordsSlice) -> None:
        """Include the next slice in the summary."""
        self.slices += 1
        if not taken.keys:
            return

        if not self.keys:
            self.first_key = taken.keys[0]
        self.last_key = taken.keys[-1]
        self.keys += len(taken.keys)
        if not self.has_leases:
            self.has_leases = bool(leased_keys(*taken))


class SliceNotes:
    """Records the key ranges of a backup's slices, and which ranges contain keys with a lease. It
    is filled while the backup is verified.
    """

    def __init__(self) -> None:
        self._runs = [_SliceRun()]

    def see(self, taken: Slice) -> None:
        """Note the next slice."""
        if not isinstance(taken, RecordsSlice):
            return
        if self._runs[-1].keys >= RUN_KEYS:
            self._runs.append(_SliceRun())
        self._runs[-1].add(taken)

    def are_needed(self, prefixes: set[bytes]) -> Iterator[bool]:
        """Yield one flag for each slice of keys in the backup: True if the slice may contain a key
        that has a lease or starts with one of `prefixes`.
        """
        for run in self._runs:
            is_near = any(run.first_key[: len(one)] <= one <= run.last_key for one in prefixes)
            yield from repeat(is_near or run.has_leases, run.slices)


class BackupExcerpt:
    """A `CheckedBackup` with only the parts that a restore may leave out. Its facts are those of
    the whole backup.
    """

    def __init__(self, backup: OwnBackup, notes: SliceNotes) -> None:
        self._backup = backup
        self._notes = notes
        self.facts: Final = backup.facts

    def __str__(self) -> str:
        return str(self._backup)

    def slices(self) -> Iterator[Slice]:
        folders = self.facts.folders
        prefixes = {widest_prefix(folder, program) for folder, program in folders.items()}
        prefixes.add(RESERVED_PREFIX)
        return self._backup.some_slices(self._notes.are_needed(prefixes))

    outline = slices

    def keys_with_ttl(self) -> Iterator[bytes]:
        return (key for key in self._backup.keys_with_ttl() if key.startswith(RESERVED_PREFIX))
