"""Decides which earlier backup files may be replaced or deleted.

A later backup supersedes an earlier one only if both have the same cluster ID and recovery epoch.
After a total loss or a recovery, the earlier one may be the only copy of the lost data.
"""

import os
import re
from collections.abc import Callable, Collection, Iterable
from datetime import UTC, datetime
from itertools import count
from pathlib import Path
from typing import Final

from raftudp.core.consensus.vocabulary import Cluster
from raftudp.errors import BackupError
from raftudp.operations.administration.backup_file import FIRST_BYTES, read_head, verify
from raftudp.operations.administration.backup_places import NewFile

_NIGHTLY_NAME: Final = re.compile(r"raftudp-\d{8}T\d{6}Z(\.not-uploaded-[0-9a-f]{8})?")


def replacing_file(path: Path, tell: Callable[[str], None]) -> NewFile:
    """Begin a backup file that takes the place of an empty file or of a backup.

    An earlier backup that it does not supersede is moved to an unused name, which `tell` reports.
    Any other file raises BackupError, both here and when the backup is finished.
    """

    def make_room(new: Path) -> None:
        _require_replaceable(path)
        if not path.stat().st_size:
            return

        if reason := _reason_to_keep(path, new):
            names = (path.with_name(f"{path.name}.kept-{number}") for number in count(1))
            unused = next(name for name in names if not os.path.lexists(name))
            path.rename(unused)
            tell(f"Warning: the earlier {path} {reason}, so it was moved to {unused}.")

    if path.is_file():
        _require_replaceable(path)
    return NewFile(path, make_room)


def _require_replaceable(path: Path) -> None:
    """Raise BackupError unless the regular file `path` is empty or begins like a backup."""
    try:
        with path.open("rb") as file:
            first_bytes = file.read(len(FIRST_BYTES))
    except OSError as error:
        problem = f"can't be read ({error.strerror})"
    else:
        if first_bytes in (b"", FIRST_BYTES):
            return
        problem = "is not a backup of raftudp"

    raise BackupError(
        f"The backup was not made: {path} exists, and {problem}. Give another name, or remove that"
        " file first."
    )


def _reason_to_keep(earlier: Path, new: Path) -> str | None:
    """Why the backup `new` does not supersede `earlier`, for a message; None if it does."""
    ours = read_head(new)
    try:
        theirs = read_head(earlier)
    except BackupError:
        return "is damaged or has a later format"

    if theirs.opened != ours.opened:
        return "is a backup of another cluster or recovery epoch"
    # A backup from one member can have more entries and still lack those of a later term.
    if theirs.index > ours.index or theirs.term > ours.term:
        return "has newer data"
    return None


def nightly_name() -> str:
    """The name that a nightly job gives to a backup that it makes at this moment."""
    return f"raftudp-{datetime.now(UTC):%Y%m%dT%H%M%SZ}"


def rotate(directory: Path, keep: int, tell: Callable[[str], None]) -> None:
    """Delete the nightly backups in `directory` that are superseded and not among the latest
    `keep`. Raises OSError.
    """
    present_name = nightly_name()
    nightly = [path for path in directory.iterdir() if _NIGHTLY_NAME.fullmatch(path.name)]
    # Files with a future date don't count, or they would displace the new one.
    files = sorted(path for path in nightly if path.stem <= present_name and path.is_file())
    delete_superseded(files, files[-keep:], tell)


def delete_superseded(
    files: Iterable[Path], kept: Collection[Path], tell: Callable[[str], None]
) -> None:
    """Delete each of `files` that is not in `kept`, if a complete backup with a later name
    supersedes it. Raises OSError.
    """
    saved: set[Cluster | None] = set()
    for path in sorted(files, reverse=True):
        try:
            cluster = read_head(path).opened
            if cluster not in saved:
                verify(path)
        except BackupError as error:
            tell(f"Warning: {path} is kept, because it can't be checked. {error}")
            continue

        if path in kept:
            saved.add(cluster)
        elif cluster in saved:
            path.unlink(missing_ok=True)
        else:
            saved.add(cluster)
            tell(f"{path} is kept: it is the latest backup of its cluster and recovery epoch.")
