"""A simulated disk, on which writes and directory changes are durable only after a sync.

It simulates lost and torn writes, changed bits, misplaced data, and failing operations.
"""

from collections.abc import Callable
from random import Random
from typing import Final

from raftudp.limits import SECTOR_BYTES

NO_SPACE: Final = 28
IO_ERROR: Final = 5
FilesByName = dict[str, "SimulatedFile"]


class PowerLost(Exception):
    """The machine lost its power during an operation."""


class SimulatedFile:
    """One file: what readers see, and what is durable."""

    def __init__(self, disk: SimulatedFiles, data: bytes = b"") -> None:
        self._disk = disk
        self.data = bytearray(data)
        self.durable = bytearray(data)
        self.dirty: set[int] = set()
        """The numbers of the sectors that were written since the last sync."""

    def read(self, offset: int, length: int) -> bytes:
        """Read what was written last, whether or not it was synced."""
        return bytes(self.data[offset : offset + length])

    def write(self, offset: int, data: bytes) -> None:
        """Write to the cache of the operating system."""
        self._disk.operate()

        gap_bytes = max(0, offset - len(self.data))
        self.data.extend(bytes(gap_bytes))
        self.data[offset : offset + len(data)] = data

        first = offset // SECTOR_BYTES
        last = (offset + len(data) - 1) // SECTOR_BYTES
        self.dirty.update(range(first, last + 1))

    def sync(self) -> None:
        """Make all writes durable.

        If that fails, the operating system drops the writes from its cache.
        """
        try:
            self._disk.operate()
        except OSError:
            self.dirty.clear()
            raise
        for sector in sorted(self.dirty):
            self._harden(sector)
        self.dirty.clear()

    def _harden(self, sector: int) -> None:
        begin = sector * SECTOR_BYTES
        gap_bytes = max(0, begin - len(self.durable))
        self.durable.extend(bytes(gap_bytes))
        self.durable[begin : begin + SECTOR_BYTES] = self.data[begin : begin + SECTOR_BYTES]

    def size(self) -> int:
        """The size that readers see."""
        return len(self.data)

    def reserve(self, size_bytes: int) -> bool:
        # For readers, and in a crash, this is like writing zeros.
        self.write(0, bytes(size_bytes))
        return True

    def is_linked(self) -> bool:
        """Whether the file still has an entry in its directory."""
        return self._disk.has(self)

    def release_cache(self, end: int) -> None:
        """Do nothing: synced data reads the same from the cache and from the disk."""

    def mark_changed(self) -> None:
        """Do nothing: a simulated file has no times."""

    def close(self) -> None:
        """Do nothing: a simulated file holds no resources."""

    # ---- faults

    def lose(self, survives: Callable[[int], bool]) -> None:
        """Simulate a power failure. Each unsynced sector is kept only if `survives` returns true
        for its number.
        """
        for sector in sorted(self.dirty):
            if survives(sector):
                self._harden(sector)
        self.data[:] = self.durable
        self.dirty.clear()

    def rot(self, random: Random) -> None:
        """Damage the file: one bit changes, a sector has the data of another one, or the end is
        missing.
        """
        data = self.durable
        kind = random.randrange(3)
        if not data:
            return

        if kind == 0:
            offset = random.randrange(len(data))
            bit = random.randrange(8)
            data[offset] ^= 1 << bit
        elif kind == 1:
            sectors = range(0, len(data), SECTOR_BYTES)
            sector = random.choice(sectors)
            others = [begin for begin in sectors if begin != sector]
            written = [begin for begin in others if any(data[begin : begin + SECTOR_BYTES])]
            if written:
                source = random.choice(written)
                data[sector : sector + SECTOR_BYTES] = data[source : source + SECTOR_BYTES]
        else:
            kept_bytes = random.randrange(len(data))
            del data[kept_bytes:]

        self.data[:] = data


class SimulatedFiles:
    """A simulated directory. Creations, renames and deletions of files become durable in order. A
    crash loses only the latest of these changes, as on a file system with a journal.
    """

    def __init__(self) -> None:
        self.files: FilesByName = {}
        self.aside: dict[str, FilesByName] = {}
        self._history: list[tuple[FilesByName, dict[str, FilesByName]]] = []
        """Copies of `files` and `aside` from before each change of the directory since its last
        sync. A power failure may return to any of them.
        """
        self._operations_left: int | None = None
        self._fails_with: Exception = PowerLost()
        self._fails_for_good = True

    # ---- operations that the log uses

    def names(self) -> list[str]:
        return sorted(self.files)

    def folders(self) -> list[str]:
        return sorted(self.aside)

    def open(self, name: str) -> SimulatedFile:
        file = self.files.get(name)
        if file is None:
            raise FileNotFoundError(name)
        return file

    def create(self, name: str) -> SimulatedFile:
        # A loss of power before `sync_names` can undo this.
        self._change()
        file = self.files[name] = SimulatedFile(self)
        return file

    def rename(self, name: str, new_name: str) -> None:
        """Rename a file atomically."""
        self._change()
        if name not in self.files:
            raise FileNotFoundError(name)
        self.files[new_name] = self.files.pop(name)

    def remove(self, name: str) -> None:
        # The file can come back if the power fails before `sync_names`.
        self._change()
        self.files.pop(name, None)

    def sync_names(self) -> None:
        """Sync the directory, which makes all creations, renames and deletions of files durable."""
        self.operate()
        self._history.clear()

    def make_folder(self, folder: str) -> None:
        self._change()
        self.aside[folder] = {}

    def move(self, name: str, folder: str) -> None:
        self._change()
        self.aside[folder] = {**self.aside[folder], name: self.files.pop(name)}

    def remove_folder(self, folder: str) -> None:
        # The folder's files are removed too. A loss of power before `sync_names` can undo this.
        self._change()
        del self.aside[folder]

    def has(self, file: SimulatedFile) -> bool:
        """Whether this file has a name in the directory."""
        return file in self.files.values()

    def _change(self) -> None:
        self.operate()
        self._history.append((dict(self.files), dict(self.aside)))

    # ---- faults

    def operate(self) -> None:
        """Count one change or sync of the disk, and raise the planned error if it is due."""
        if self._operations_left is not None:
            if self._operations_left == 0:
                if not self._fails_for_good:
                    self._operations_left = None
                raise self._fails_with
            self._operations_left -= 1

    def stop_after(self, operations: int) -> None:
        """Let `operations` more changes or syncs succeed, and raise `PowerLost` for all later
        ones.
        """
        self._operations_left = operations
        self._fails_with = PowerLost()
        self._fails_for_good = True

    def fail_after(self, operations: int, code: int) -> None:
        """Let `operations` more changes or syncs succeed, and then raise OSError with the errno
        `code`.

        A full disk fails from then on. An input/output error happens once.
        """
        why = {NO_SPACE: "No space left on device", IO_ERROR: "Input/output error"}[code]
        self._operations_left = operations
        self._fails_with = OSError(code, why)
        self._fails_for_good = code == NO_SPACE

    def mend(self) -> None:
        """End all planned errors."""
        self._operations_left = None

    def lose_power(self, random: Random) -> None:
        """Simulate a power failure, which loses a random part of the unsynced writes and directory
        changes.
        """
        if self._history:
            kept = random.randrange(len(self._history) + 1)
            if kept < len(self._history):
                self.files, self.aside = self._history[kept]
        self._history.clear()

        survival = random.choice((0.0, 0.5, 0.9, 1.0))
        for name in self.names():
            self.files[name].lose(lambda _: random.random() < survival)

    def rot(self, random: Random) -> None:
        """Damage one of the files."""
        names = self.names()
        if names:
            self.files[random.choice(names)].rot(random)
