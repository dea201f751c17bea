"""Checks the paths that a user gives for likely mistakes, and reads files up to a size limit.

A shell removes quotation marks and comments, and replaces `~` and `$NAME`. Files of settings for
`docker run --env-file` and systemd keep some of them, and then the path leads to an odd place in
the working directory.
"""

import errno
import os
import re
import stat
import sys
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import BinaryIO, Final

from raftudp.common.sizes import size_text
from raftudp.common.waiting_files import open_input

_CHUNK_BYTES: Final = 1 << 20
_ODD: Final = (
    (r"\s#", "contains a comment, which is not removed here"),
    (
        "^\\s*[\"'`“”„‘’]|[\"'`“”„‘’]\\s*$",
        "has quotation marks, which stay part of it",
    ),
    ("^~", "begins with ~, which is not replaced here"),
    (r"\$[A-Za-z_{(]", "contains a variable, which is not replaced here"),
    (r"^\s|\s$", "begins or ends with a space, which stays part of it"),
)


def why_odd(path: str) -> str | None:
    """Why a path is probably not meant as it is written; None if it is an ordinary one."""
    return _why_odd(path, path)


def why_unreadable(path: str | os.PathLike[str], error: OSError) -> str:
    """Describe `error`, and add a hint if the path looks like a mistake (see `why_odd`). The path
    may have been made absolute by `absolute_path`.
    """
    given = os.fspath(path)
    with suppress(OSError):  # the working directory was deleted
        given = given.removeprefix(os.path.join(os.getcwd(), ""))

    why = error.strerror or str(error)
    if odd := why_odd(given):
        return f"{why}; the path {given!r} {odd}"
    return why


def why_not_new(path: str) -> str | None:
    """Return an error message if a path to be created looks like a mistake (see `why_odd`), and
    otherwise None.

    An existing path is always accepted, because it was intended or an earlier version created it.
    Of an absolute path, only the part that does not exist yet is checked.
    """
    if os.path.exists(path):  # no exception
        return None

    parts = Path(path).parts
    existing_count = len(parts) if Path(path).is_absolute() else 0
    while existing_count:
        ancestor = Path(*parts[:existing_count])
        if os.path.exists(ancestor):  # no exception
            break
        existing_count -= 1

    new_part = "/".join(parts[existing_count:])
    why = _why_odd(path, new_part)
    return f"{path!r} {why}; write only the path" if why else None


def _why_odd(path: str, part: str) -> str | None:
    """Return the reason of the first pattern in `_ODD` that matches both `path` and `part`, or
    None. The reason continues a sentence about the path.
    """
    for pattern, why in _ODD:
        if re.search(pattern, path) and re.search(pattern, part):
            return why
    return None


def absolute_path(path: str | os.PathLike[str]) -> str:
    """Make a path absolute. `..` is kept, because it may follow a symbolic link."""
    whole = os.fspath(path) if os.path.isabs(path) else os.path.join(os.getcwd(), path)
    return whole if ".." in whole.split("/") else os.path.normpath(whole)


def read_limited(path: str | os.PathLike[str], bytes_maximum: int) -> bytes:
    """All of a file. Raises OSError, also if it has more than `bytes_maximum` bytes."""
    with open_input(path) as file:
        return read_rest(file, bytes_maximum, str(path))


def read_rest(file: BinaryIO, bytes_maximum: int, name: str) -> bytes:
    """The rest of the open file `name`. Raises OSError, also if that exceeds `bytes_maximum`."""
    data = read_at_most(file, bytes_maximum + 1)
    if len(data) > bytes_maximum:
        raise OSError(errno.EFBIG, f"it has more than {size_text(bytes_maximum)}", name)
    return data


def read_at_most(file: BinaryIO, size: int) -> bytes:
    """Read up to `size` bytes, in chunks. `file.read(size)` would allocate `size` bytes first,
    which can fail under `ulimit -v`.
    """
    return b"".join(chunks_of(file, size))


def chunks_of(file: BinaryIO, size: int) -> Iterator[bytes]:
    """Up to `size` bytes of a file, in pieces."""
    while size:
        wanted = min(size, _CHUNK_BYTES)
        chunk = file.read(wanted)
        if not chunk:
            break

        yield chunk
        size -= len(chunk)
        if len(chunk) < wanted:  # at a terminal, another read would wait for a second Ctrl-D
            break


def is_pipe(name: str | os.PathLike[str]) -> bool:
    """Whether the file `name` (`-` for standard input) is a pipe. A socket counts too, because ksh
    uses sockets for its pipes.
    """
    return _file_type(name) in (stat.S_IFIFO, stat.S_IFSOCK)


def is_pipe_or_terminal(name: str | os.PathLike[str]) -> bool:
    """Whether the file `name` (`-` for standard input) is a pipe, or a device such as a terminal.
    Reading such a file can wait for a person.
    """
    return is_pipe(name) or _file_type(name) == stat.S_IFCHR


def _file_type(name: str | os.PathLike[str]) -> int | None:
    # The file is not opened, because opening a named pipe waits for its writer.
    try:
        file = sys.stdin.fileno() if name == "-" else name
        found = os.stat(file)
    except AttributeError, OSError, ValueError:  # a program may have replaced `sys.stdin`
        return None
    return stat.S_IFMT(found.st_mode)


def stamp_of(path: str | os.PathLike[str]) -> tuple[int, ...] | None:
    """Identifies the content of a file by its time, inode and size. It includes the permissions, so
    that a file that could not be read is tried again when they are repaired.

    None if the file does not exist or is not a regular file, because a pipe can be read only once.
    """
    try:
        found = os.stat(path)
    except OSError:
        return None
    if not stat.S_ISREG(found.st_mode):
        return None
    return found.st_mtime_ns, found.st_ino, found.st_size, found.st_mode, found.st_uid, found.st_gid
