"""Reads log files and pipes. A file that is followed may be rotated or truncated."""

from __future__ import annotations

import io
import os
import stat
import time
from collections import Counter
from collections.abc import Mapping
from contextlib import suppress
from functools import partial
from pathlib import Path
from threading import Barrier
from typing import Any, BinaryIO, Final, cast

from raftudp.timeline.log_files import GZIP, log_lines
from raftudp.timeline.merged_logs.lines import Selection, parsed
from raftudp.timeline.merged_logs.sources import Problem, Sources

POLL_S: Final = 0.1
_COMPARED_BYTES: Final = 256


def is_regular(file: io.FileIO) -> bool:
    return stat.S_ISREG(os.fstat(file.fileno()).st_mode)


def read_files(
    files: Mapping[str, io.FileIO], sources: Sources, selection: Selection, *, follows: bool
) -> None:
    """Start a thread in `sources` that reads each open file. The name of standard input is `-`."""
    followed = {
        name: _folder_of(name) for name, file in files.items() if follows and _can_grow(file)
    }
    counts = Counter(followed.values())
    all_read = {folder: Barrier(count) for folder, count in counts.items()}

    def read(name: str, file: io.FileIO) -> None:
        with cast("BinaryIO", _FollowedFile(name, file)) if name in followed else file as stream:
            for line in parsed(log_lines(stream, is_limited=False), selection):
                sources.arrivals.put(line)

        # A problem ends the output, so it waits for the last lines of the folder's other files.
        if name in followed and all_read[followed[name]].wait() == 0:
            text = (
                f"the folder {followed[name]} was removed, so its logs have ended. If"
                " `raftudp up` was restarted, run:\nraftudp logs --follow"
            )
            sources.arrivals.put(Problem(text))

    for name, file in files.items():
        sources.start(name, partial(read, name, file))


def _can_grow(file: io.FileIO) -> bool:
    return is_regular(file) and os.pread(file.fileno(), 2, 0) != GZIP


def _folder_of(name: str) -> Path | None:
    if name == "-":
        return None
    return Path(name).absolute().parent


class _FollowedFile(io.RawIOBase):
    """A file whose reads wait for more, as `tail -F` does. It ends when its folder is removed."""

    def __init__(self, name: str, file: io.FileIO) -> None:
        self._name = name
        self._folder = _folder_of(name)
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
        while True:
            # This comes before the read, so that the last lines are not lost.
            has_ended = self._folder is not None and not self._folder.exists()
            data = self._next(len(buffer))
            if data or has_ended:
                break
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
