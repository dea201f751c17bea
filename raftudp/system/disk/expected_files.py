"""Notices that a file of a running replica was deleted or replaced.

A file is recognized by its size and a sample of its content. Inode numbers are reused at once, and
times change although the content does not.
"""

from contextlib import closing
from dataclasses import dataclass
from typing import Final

from raftudp.limits import SECTOR_BYTES
from raftudp.system.disk.files import Files


@dataclass(slots=True)
class Sample:
    """The size of a file, and a part of it that is never written again."""

    size_bytes: int
    part: tuple[int, bytes]
    """An offset, and the bytes there. They are one value, because another thread reads them."""


NO_FILE: Final = Sample(-1, (0, b""))
"""A sample that no file matches."""


def read_sample(files: Files, name: str, *, at_end: bool) -> Sample:
    """Take a sample from the beginning or the end of a complete file."""
    with closing(files.open(name)) as file:
        size_bytes = file.size()
        offset = max(0, size_bytes - SECTOR_BYTES) if at_end else 0
        return Sample(size_bytes, (offset, file.read(offset, SECTOR_BYTES)))


class ExpectedFiles:
    """The files that a directory must have.

    One thread changes the files, and another one may call `find_lost` at any time. This needs no
    lock, because a file is added after it has its name, and forgotten before it loses that name.
    """

    def __init__(self, files: Files) -> None:
        self._files = files
        self._samples: dict[str, Sample] = {}

    def __contains__(self, name: str) -> bool:
        return name in self._samples

    def add(self, name: str, sample: Sample) -> None:
        """Expect a file that has got its name."""
        self._samples[name] = sample

    def forget(self, name: str) -> None:
        """Stop expecting a file, before it is deleted or replaced."""
        self._samples.pop(name, None)

    def forget_all(self) -> None:
        self._samples.clear()

    def find_lost(self) -> list[str]:
        """The names of the files that somebody else has deleted or replaced."""
        samples = self._samples.copy()
        differing = [name for name, sample in samples.items() if self._differs(name, sample)]
        return sorted(name for name in differing if self._samples.get(name) is samples[name])

    def _differs(self, name: str, sample: Sample) -> bool:
        offset, data = sample.part
        try:
            with closing(self._files.open(name)) as file:
                if file.size() != sample.size_bytes:
                    return True
                return file.read(offset, len(data)) != data
        except FileNotFoundError:
            return True
        except OSError:
            return False  # an error such as a lack of descriptors says nothing about the file
