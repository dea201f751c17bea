"""The marker file on this machine."""

from __future__ import annotations

import fcntl
import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import NamedTemporaryFile
from typing import Final

from raftudp.common.user_files import read_limited
from raftudp.disk.durability import sync
from raftudp.errors import FoundingError
from raftudp.limits import MARKER_BYTES_MAXIMUM
from raftudp.marker.content import MarkerContent, content_read, content_to_json


class FileMarker:
    """A marker file on this machine."""

    def __init__(self, path: str | Path) -> None:
        self.path: Final = Path(path)
        self._lock_path = self.path.with_name(self.path.name + ".lock")

    def __str__(self) -> str:
        return str(self.path)

    def read(self) -> MarkerContent | None:
        """The content; None if the file does not exist."""
        with self._explaining():
            try:
                data = read_limited(self.path, MARKER_BYTES_MAXIMUM)
            except FileNotFoundError:
                return None
        return content_read(data, self)

    def create(self, content: MarkerContent) -> bool:
        """Write a temporary file and link it to the name, which fails if the name exists."""
        with self._explaining():
            aside = self._write_aside(content, self.path)
            try:
                os.link(aside, self.path)
            except FileExistsError:
                return False
            finally:
                aside.unlink()
            sync(self.path.parent)
        return True

    def replace(self, expected: MarkerContent, content: MarkerContent) -> bool:
        """Compare and change the file under a lock. A symbolic link and the file's access rights
        are kept.
        """
        with self._explaining(), self._lock():
            if self.read() != expected:
                return False
            place = self.path.resolve()
            aside = self._write_aside(content, place)
            aside.chmod(place.stat().st_mode & 0o777)
            aside.replace(place)
            sync(place.parent)
        return True

    @contextmanager
    def _explaining(self) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            why = error.strerror or error
            raise FoundingError(
                f"The marker file {self.path} can't be used ({why}). Check --marker."
            ) from None

    @contextmanager
    def _lock(self) -> Iterator[None]:
        # The lock needs a file of its own, because the marker file is replaced by a new file.
        with self._lock_path.open("ab") as file:
            fcntl.flock(file, fcntl.LOCK_EX)
            yield

    @staticmethod
    def _write_aside(content: MarkerContent, place: Path) -> Path:
        """Write a temporary file beside this place."""
        with NamedTemporaryFile(
            "w", encoding="utf-8", dir=place.parent, prefix=place.name, delete=False
        ) as file:
            file.write(content_to_json(content))
            file.flush()
            os.fsync(file.fileno())
        return Path(file.name)
