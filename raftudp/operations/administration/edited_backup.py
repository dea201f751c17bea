"""A backup in which single keys are added, replaced or left out, without a copy of its file."""

from bisect import bisect_right
from collections.abc import Iterator, Mapping
from functools import cached_property
from typing import Final

from raftudp.core.store.keys.records import page_bytes
from raftudp.core.store.keys.slices import LeasesSlice, RecordsSlice
from raftudp.core.store.slices import Slice
from raftudp.limits import KEY_MEMORY_BYTES
from raftudp.operations.administration.backup_file import BackupFacts, CheckedBackup

type Edits = Mapping[bytes, bytes | None]
"""Changes to a backup: a mapping from each edited key to its new encoded record, or to None if the
key is left out.
"""


class EditedBackup:
    """A view of a `CheckedBackup` in which the keys in `edits` are added, replaced or left out."""

    def __init__(self, backup: CheckedBackup, edits: Edits) -> None:
        self._backup: Final = backup
        self._edits: Final = edits

    def __str__(self) -> str:
        return str(self._backup)

    @cached_property
    def facts(self) -> BackupFacts:
        """The facts of the file, with the number and the size of the keys after the edits."""
        old = {key: record for key, record in records_of(self._backup) if key in self._edits}
        new = {key: record for key, record in self._edits.items() if record is not None}
        facts = self._backup.facts
        return facts._replace(
            keys=facts.keys + len(new) - len(old),
            memory_bytes=facts.memory_bytes + _memory_of(new) - _memory_of(old),
        )

    def slices(self) -> Iterator[Slice]:
        """Yield the backup's slices with the edits applied. Each new record gets its own slice, so
        that no existing slice grows.
        """
        waiting = sorted(self._edits)
        for taken in self._backup.slices():
            if isinstance(taken, RecordsSlice) and taken.keys:
                keys, records = taken
                due = bisect_right(waiting, keys[-1])

                start = 0
                for key in waiting[:due]:
                    after = bisect_right(keys, key)
                    is_in_slice = after > 0 and keys[after - 1] == key
                    end = after - 1 if is_in_slice else after
                    if start < end:
                        yield RecordsSlice(keys[start:end], records[start:end])
                    yield from self._new([key])
                    start = after

                del waiting[:due]
                if start < len(keys):
                    yield RecordsSlice(keys[start:], records[start:])
                continue

            if isinstance(taken, LeasesSlice):  # all keys come before the leases
                yield from self._new(waiting)
                waiting = []
            yield taken

        yield from self._new(waiting)

    outline = slices

    def keys_with_ttl(self) -> Iterator[bytes]:
        """The file's keys that have their own time to live, except those that are left out."""
        return (
            key for key in self._backup.keys_with_ttl() if self._edits.get(key, b"") is not None
        )

    def _new(self, keys: list[bytes]) -> list[RecordsSlice]:
        edits = [(key, self._edits[key]) for key in keys]
        return [RecordsSlice([key], [record]) for key, record in edits if record]


def records_of(data: CheckedBackup) -> Iterator[tuple[bytes, bytes]]:
    """All keys in order, each with its record. Raises BackupError if they can't be read."""
    for taken in data.slices():
        if isinstance(taken, RecordsSlice):
            yield from zip(taken.keys, taken.records, strict=True)


def _memory_of(records: Mapping[bytes, bytes]) -> int:
    data_bytes = page_bytes(list(records), list(records.values()))
    return KEY_MEMORY_BYTES * len(records) + data_bytes
