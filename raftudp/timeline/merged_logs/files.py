"""Reads log files and pipes. A file that is followed may be rotated or truncated."""

import io
import os
import stat
import time
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from threading import Lock
from typing import Any, BinaryIO, Final, cast

from raftudp.timeline.log_files import GZIP, log_lines
from raftudp.timeline.merged_logs.lines import Selection, parsed
from raftudp.timeline.merged_logs.sources import Notice, Problem, Sources

POLL_S: Final = 0.1
_COMPARED_BYTES: Final = 256


def is_regular(file: io.FileIO) -> bool:
    return stat.S_ISREG(os.fstat(file.fileno()).st_mode)


def read_files(
    files: Mapping[str, io.FileIO],
    sources: Sources,
    selection: Selection,
    *,
    follows: bool,
    is_abandoned: Callable[[], bool] | None = None,
) -> None:
    """Start a thread in `sources` that reads each open file. The name of standard input is `-`.

    `is_abandoned` tells whether the followed files will get no more lines, although they stay.
    """
    followed = [name for name, file in files.items() if follows and _can_grow(file)]
    folders = _FollowedFolders(followed, sources, is_abandoned)

    def read(name: str, file: io.FileIO) -> None:
        stream = cast("BinaryIO", file)
        if name in followed:
            has_ended = partial(folders.has_ended, name)
            stream = cast("BinaryIO", _FollowedFile(name, file, has_ended))

        with stream:
            for line in parsed(log_lines(stream, is_limited=False), selection):
                sources.arrivals.put(line)
        if name in followed:
            folders.note_end(name)

    for name, file in files.items():
        sources.start(name, partial(read, name, file))


class _FollowedFolders:
    """The folders of the followed files. It reports each folder whose logs have ended."""

    def __init__(
        self, names: Sequence[str], sources: Sources, is_abandoned: Callable[[], bool] | None
    ) -> None:
        self._sources = sources
        self._is_abandoned = is_abandoned
        self._lock = Lock()
        self._folders = {name: _folder_of(name) for name in names}
        """The folder of each file. It is found once, because the working directory can vanish."""
        self._open_files = Counter(self._folders.values())
        """How many files of each folder are still read."""
        self._ended: dict[Path | None, str] = {}
        """What has happened to each folder whose logs have ended."""

    def has_ended(self, name: str) -> bool:
        """Whether the file's folder gets no more lines."""
        folder = self._folders[name]
        if folder is None:
            return False

        if not folder.exists():
            self._ended.setdefault(folder, "was removed")
        elif self._is_abandoned is not None and self._is_abandoned():
            self._ended.setdefault(folder, "is no longer used")
        return folder in self._ended

    def note_end(self, name: str) -> None:
        """Record that a file was read to its end, and report its folder after the last file."""
        folder = self._folders[name]
        with self._lock:
            self._open_files[folder] -= 1
            if self._open_files[folder]:
                return

            text = f"the folder {folder} {self._ended[folder]}, so its logs have ended"
            if self._open_files.total():
                self._sources.arrivals.put(Notice(f"{text}; the others are still followed"))
            else:
                advice = "If `raftudp up` was restarted, run:\nraftudp logs --follow"
                self._sources.arrivals.put(Problem(f"{text}. {advice}"))


def _can_grow(file: io.FileIO) -> bool:
    return is_regular(file) and os.pread(file.fileno(), 2, 0) != GZIP


def _folder_of(name: str) -> Path | None:
    if name == "-":
        return None

    # A path with `..` would break with the removal of a folder that it only passes through.
    folder = Path(name).absolute().parent
    return folder.resolve() if ".." in folder.parts else folder


class _FollowedFile(io.RawIOBase):
    """A file whose reads wait for more, as `tail -F` does. It ends when `has_ended` says so."""

    def __init__(self, name: str, file: io.FileIO, has_ended: Callable[[], bool]) -> None:
        self._name = name
        self._has_ended = has_ended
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
            has_ended = self._has_ended()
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
        read_again = os.pread(self._file.fileno(), len(self._last), start)
        if read_again != self._last:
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
        if named.st_size == 0:
            return False

        opened = os.fstat(self._file.fileno())
        return not os.path.samestat(named, opened)
