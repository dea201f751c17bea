"""A disk in memory. In a crash, the test chooses which sectors are lost of everything that was not
synced.
"""

from __future__ import annotations

from collections.abc import Callable

import pytest

SECTOR = 512
Survives = Callable[[int], bool]
"""Of the sectors written since the last sync, by number in order of writing."""


class MemoryFile:
    """One file: the content that readers see, and the durable content."""

    def __init__(self, data: bytes = b"") -> None:
        self.data = bytearray(data)
        self.durable = bytes(data)
        self.dirty: list[int] = []
        self.names = 1
        self.is_closed = False

    def read(self, offset: int, length: int) -> bytes:
        return bytes(self.data[offset : offset + length])

    def write(self, offset: int, data: bytes) -> None:
        self.data.extend(bytes(max(0, offset - len(self.data))))
        self.data[offset : offset + len(data)] = data
        first, last = offset // SECTOR, (offset + len(data) - 1) // SECTOR
        self.dirty += [each for each in range(first, last + 1) if each not in self.dirty]

    def reserve(self, size_bytes: int) -> bool:
        self.data = bytearray(size_bytes)
        return True

    def sync(self) -> None:
        self.durable = bytes(self.data)
        self.dirty.clear()

    def size(self) -> int:
        return len(self.data)

    def is_linked(self) -> bool:
        return self.names > 0

    def close(self) -> None:
        self.is_closed = True

    def crash(self, survives: Survives) -> MemoryFile:
        """Return the content after a crash."""
        data = bytearray(self.durable)
        for number, sector in enumerate(self.dirty):
            if survives(number) and len(data) > sector * SECTOR:
                begin = sector * SECTOR
                data[begin : begin + SECTOR] = self.data[begin : begin + SECTOR]
        return MemoryFile(bytes(data))


def before_sync(patch: pytest.MonkeyPatch, observe: Callable[[], None]) -> None:
    """Call `observe` before each sync of a file."""
    original = MemoryFile.sync

    def sync(file: MemoryFile) -> None:
        observe()
        original(file)

    patch.setattr(MemoryFile, "sync", sync)


class MemoryFiles:
    """One directory. Changes of names are durable at once."""

    def __init__(self) -> None:
        self.files: dict[str, MemoryFile] = {}
        self.aside: dict[str, dict[str, MemoryFile]] = {}
        self.before: Callable[[str, str], None] = lambda operation, name: None
        """Hears of every operation before it is done; may raise."""

    def copy(self, survives: Survives = lambda number: True) -> MemoryFiles:
        """The directory after a crash at this moment."""
        after = MemoryFiles()
        after.files = {name: file.crash(survives) for name, file in self.files.items()}
        after.aside = {folder: dict(files) for folder, files in self.aside.items()}
        return after

    def names(self) -> list[str]:
        return sorted(self.files)

    def folders(self) -> list[str]:
        return sorted(self.aside)

    def open(self, name: str) -> MemoryFile:
        self.before("open", name)
        return self.files[name]

    def create(self, name: str) -> MemoryFile:
        self.before("create", name)
        file = self.files[name] = MemoryFile()
        return file

    def rename(self, name: str, new_name: str) -> None:
        self.before("rename", name)
        self.files[new_name] = self.files.pop(name)

    def remove(self, name: str) -> None:
        self.before("remove", name)
        del self.files[name]

    def sync_names(self) -> None:
        self.before("sync_names", "")

    def make_folder(self, folder: str) -> None:
        self.before("make_folder", folder)
        self.aside[folder] = {}

    def move(self, name: str, folder: str) -> None:
        self.before("move", name)
        self.aside[folder][name] = self.files.pop(name)

    def remove_folder(self, folder: str) -> None:
        self.before("remove_folder", folder)
        del self.aside[folder]
