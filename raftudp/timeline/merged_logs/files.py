"""Reads log files and pipes. A file that is followed may be rotated or truncated."""

from __future__ import annotations

import io
import os
import stat
import time
from collections.abc import Mapping
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any, BinaryIO, Final, cast

from raftudp.timeline.log_files import GZIP, log_lines
from raftudp.timeline.merged_logs.lines import Selection, parsed
from raftudp.timeline.merged_logs.sources import Sources

POLL_S: Final = 0.1
_COMPARED_BYTES: Final = 256


def is_regular(file: io.FileIO) -> bool:
    return stat.S_ISREG(os.fstat(file.fileno()).st_mode)


def read_files(
    files: Mapping[str, io.FileIO], sources: Sources, selection: Selection, *, follows: bool
) -> None:
    """Start a thread in `sources` that reads each open file. The name of standard input is `-`."""

    def read(name: str, file: io.FileIO) -> None:
        can_grow = follows and is_regular(file) and os.pread(file.fileno(), 2, 0) != GZIP
        with cast("BinaryIO", _FollowedFile(name, file)) if can_grow else file as stream:
            for line in parsed(log_lines(stream, is_limited=False), selection):
                sources.arrivals.put(line)

    for name, file in files.items():
        sources.start(name, partial(read, name, file))


class _FollowedFile(io.RawIOBase):
    """A file without an end: a read waits for more, as `tail -F` does."""

    def __init__(self, name: str, file: io.FileIO) -> None:
        self._name = name
        self._file = file
        self._last = b""
        """The most recently read bytes, up to `_COMPARED_BYTES`. If the file no longer has them
        just before the read position, it was truncated.
        """

    def readable(self) -> bool:
        return True

    def close(self) -> None:
        self._file.close()
        super().close()

    def readinto(self, buffer: Any) -> int:
        while not (data := self._next(len(buffer))):
            time.sleep(POLL_S)
        buffer[: len(data)] = data
        return len(data)

    def _next(self, size: int) -> bytes:
        """Read new bytes. After a truncation or rotation, return a line end first, since the last
        line may be cut.
        """
        start = self._file.tell() - len(self._last)
        if os.pread(self._file.fileno(), len(self._last), start) != self._last:
            self._file.seek(0)
            self._last = b""
            return b"\n"

        # This comes before the read: the old file gets lines until the new one has some.
        is_rotated = self._is_rotated()
        if data := self._file.read(size):
            self._last = (self._last + data)[-_COMPARED_BYTES:]
            return data

        if is_rotated:
            with suppress(FileNotFoundError):
                old = self._file
                self._file = io.FileIO(self._name)
                self._last = b""
                old.close()
                return b"\n"
        return b""

    def _is_rotated(self) -> bool:
        if self._name == "-":
            return False
        try:
            named = Path(self._name).stat()
        except FileNotFoundError:
            return False
        return named.st_size > 0 and not os.path.samestat(named, os.fstat(self._file.fileno()))
