"""Opens a backup in either format: raftudp's own, or a snapshot of etcd."""

import fcntl
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from io import BufferedReader
from pathlib import Path
from typing import IO

from raftudp.common.sqlite import NO_SQLITE, has_sqlite
from raftudp.core.store.slices import Slice
from raftudp.errors import BackupError
from raftudp.operations.administration.backup_file import (
    FIRST_BYTES,
    CheckedBackup,
    OwnBackup,
    verify,
)
from raftudp.operations.administration.backup_places import BackupSource, ReadOnce
from raftudp.operations.administration.etcd_files.bolt import RECOGNISED_BYTES, is_bolt


@contextmanager
def open_backup(
    source: BackupSource, see: Callable[[Slice], None] | None = None
) -> Iterator[CheckedBackup]:
    """Read and check the whole backup. Raises BackupError if it is incomplete or damaged.

    For a backup in raftudp's own format, `see` is called with each slice of data during the check.
    """
    etcd_file = etcd_file_in(source) if isinstance(source, Path) else None
    if etcd_file is not None:
        raise BackupError(f"{source} is a folder of etcd. Give this file:\n{etcd_file}")

    with ExitStack() as stack:
        if not _is_from_etcd(source):
            yield OwnBackup(source, verify(source, see))
            return

        if not has_sqlite():
            raise BackupError(f"{source} can't be read: {NO_SQLITE}.")
        from raftudp.operations.administration.etcd_files.snapshot import open_snapshot  # noqa: PLC0415  # it needs sqlite3

        if isinstance(source, ReadOnce):
            file = source.as_file()
        else:
            file = stack.enter_context(source.open("rb"))
        if isinstance(file, BufferedReader):  # also `< db`, but not the copy of a pipe
            _exclude_etcd(source, file)
        yield stack.enter_context(open_snapshot(str(source), file))


def etcd_file_in(folder: Path) -> Path | None:
    """The database file of an etcd member, if `folder` is etcd's data directory or a folder on the
    way to that file; otherwise None.
    """
    files = (folder / name for name in ("member/snap/db", "snap/db", "db"))
    return next(filter(_is_from_etcd, files), None)


def _is_from_etcd(source: BackupSource) -> bool:
    try:
        with source.open("rb") as file:
            first_bytes = file.read(RECOGNISED_BYTES)
    except OSError:
        return False  # the next reader says why
    return is_bolt(first_bytes) and not first_bytes.startswith(FIRST_BYTES)


def _exclude_etcd(path: BackupSource, file: IO[bytes]) -> None:
    """Refuse a file that a running etcd uses."""
    # A running etcd has a lock on its file, and writes new pages over those that it has freed.
    try:
        fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except BlockingIOError:
        raise BackupError(
            f"{path} can't be read, because a running etcd is changing it. Stop that etcd, or use"
            " the file that this command makes:\netcdctl snapshot save FILE"
        ) from None
    except OSError:
        pass  # this file system has no locks
