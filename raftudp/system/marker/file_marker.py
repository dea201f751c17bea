"""The marker file on this machine."""

import fcntl
import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from raftudp.common.user_files import read_limited
from raftudp.errors import FoundingError
from raftudp.limits import MARKER_BYTES_MAXIMUM
from raftudp.system.disk.durability import whole_file
from raftudp.system.marker.content import MarkerContent, content_read, content_to_json

NEW_MODE: Final = 0o644
"""The mode of a new marker file, which all users can read. The file has no secret, and the replicas
may run as another user than `init`.
"""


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
        """Create the marker file atomically, by hard-linking a temporary file to its name. Returns
        False if the marker file exists already.
        """
        with self._explaining():
            try:
                _write(content, self.path, NEW_MODE, self.path.parent.stat(), _rename_if_unused)
            except FileExistsError:
                return False
        return True

    def replace(self, expected: MarkerContent, content: MarkerContent) -> bool:
        """Replace the marker file under a lock if its content is `expected`; otherwise return
        False. A symbolic link and the file's permissions are kept. The owner is kept if this
        process runs as root.
        """
        with self._explaining(), self._lock():
            if self.read() != expected:
                return False
            place = self.path.resolve()
            before = place.stat()
            _write(content, place, before.st_mode & 0o777, before, Path.replace)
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
        with suppress(FileExistsError), self._lock_path.open("xb") as new:
            _give_to(new.fileno(), self.path.parent.stat())
        with self._lock_path.open("r+b") as file:
            fcntl.flock(file, fcntl.LOCK_EX)
            yield


def _write(
    content: MarkerContent,
    place: Path,
    mode: int,
    owner: os.stat_result,
    rename: Callable[[Path, Path], object],
) -> None:
    with whole_file(place, rename=rename) as file:
        _give_to(file.fileno(), owner)
        os.fchmod(file.fileno(), mode)
        file.write(content_to_json(content).encode())


def _rename_if_unused(aside: Path, place: Path) -> None:
    """Rename a file. Raises FileExistsError if `place` exists."""
    os.link(aside, place)
    aside.unlink()


def _give_to(descriptor: int, owner: os.stat_result) -> None:
    """If this process runs as root, give the open file the user and group of `owner`."""
    # Root runs `init`, and a replica of another user must be able to change the file later.
    if os.geteuid() == 0:
        with suppress(OSError):  # some file systems have no owners
            os.fchown(descriptor, owner.st_uid, owner.st_gid)
