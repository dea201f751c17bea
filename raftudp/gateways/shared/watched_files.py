"""Notices when files that a gateway has read get new contents."""

import hashlib
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final

from raftudp.errors import ConfigurationError
from raftudp.gateways.shared.gateway_log import GatewayLog
from raftudp.limits import MIB
from raftudp.server.runtime.log.key_fields import numbered, split_lists

CHECK_INTERVAL_S: Final = 0.4
"""Interval between checks of the files. A change is used at the second check that sees it, so
within a second.
"""
HASHED_BYTES_MAXIMUM: Final = MIB
"""Size up to which a file is compared by its hash. To read a larger file at each check would delay
requests.
"""


class InvalidContents(ConfigurationError):
    """The contents of the watched files are invalid, so loading fails until they change."""


class WatchedFiles:
    """Reloads a group of related files, such as a certificate and its key, when they change.

    Files are compared by content, so it does not matter whether one is overwritten, renamed, or
    replaced through a link, as Kubernetes does with a Secret. A large file is instead compared by
    its inode, size and ctime, which no tool can set back.
    """

    def __init__(
        self, name: str, paths: Sequence[Path], load: Callable[[], None], log: GatewayLog
    ) -> None:
        """Load the files for the first time. `load` must read and apply them, or raise
        ConfigurationError and change nothing. Later reloads log the events `NAME_changed` and
        `NAME_invalid`, where NAME is `name`.
        """
        self.name = name
        self._paths = paths
        self._load = load
        self._log = log

        self._seen = self._used = self._digests()
        self.error: str | None = None
        """The error message from the latest attempt to reload the files. None if that succeeded,
        or if there was none.
        """
        self._invalid: list[bytes | None] | None = None
        """The digests of the files when loading them raised InvalidContents, so that `check` does
        not retry the same contents. None before such a failure, and once the files change.
        """

        load()

    def check(self) -> None:
        """Load changed files once two consecutive checks have seen the same contents. Until then,
        the files may be incomplete.

        Files that failed for another reason than their contents are tried again each time.
        """
        before = self._seen
        self._seen = self._digests()
        if self._seen != before:
            self._invalid = None
        elif self._seen != self._invalid and (self._seen != self._used or self.error):
            self.reload()

    def reload(self) -> bool:
        """Load the files now. False if they can't be used; each reason is logged once."""
        self._seen = self._digests()
        what = self.name.replace("_", " ")

        try:
            self._load_again()
        except Exception as error:  # after a bug, the files are not in use either
            text = str(error)
            if not isinstance(error, ConfigurationError):
                text = f"{self._paths[0]} was not read because of a bug ({type(error).__name__})"
                if text != self.error:
                    self._log.exception("http_failed", message=f"{text}.")
            if text != self.error:
                message = f"The {what} is not valid. The last valid one stays in use."
                self._log.warning(f"{self.name}_invalid", message=message, error=text)

            self.error = text
            if isinstance(error, InvalidContents) and self._digests() == self._seen:
                self._invalid = self._seen
            return False

        if self._seen != self._used or self.error:
            paths = list(map(str, self._paths))
            for line in numbered(split_lists({"files": paths})):
                self._log.info(f"{self.name}_changed", message=f"The new {what} is used.", **line)

        self._used = self._seen
        self.error = None
        return True

    def _load_again(self) -> None:
        """Load the files again. If one of them is a pipe, which can't be read twice, nothing is
        loaded; ConfigurationError is then raised if any other file has changed.
        """
        # To open a pipe again could block the gateway.
        pipes = [path for path in self._paths if path.is_fifo()]
        if not pipes:
            self._load()
            return
        for path, seen, used in zip(self._paths, self._seen, self._used, strict=False):
            if seen != used and path not in pipes:
                raise ConfigurationError(
                    f"{path} has changed, but the pipe {pipes[0]} can't be read again: restart the"
                    " gateway"
                )
        self._used = self._seen

    def _digests(self) -> list[bytes | None]:
        return list(map(_digest_of, self._paths))


def _digest_of(path: Path) -> bytes | None:
    """A value that changes with a file's contents: its SHA-256, or for a large file its inode, size
    and change time. None if `path` is not a regular file, or on an OSError.
    """
    try:
        if not path.is_file():
            return None

        found = path.stat()
        if found.st_size > HASHED_BYTES_MAXIMUM:
            return b"%d %d %d" % (found.st_ino, found.st_size, found.st_ctime_ns)
        with path.open("rb") as file:
            return hashlib.file_digest(file, "sha256").digest()
    except OSError:
        return None
