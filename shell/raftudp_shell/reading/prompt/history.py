"""The history of commands, in a file that several shells share and only the user can read.

The file has one command on each line, as GNU readline writes it. The further lines of a command
begin with a tab. A file in the format of libedit is converted.
"""

import codecs
import errno
import fcntl
import os
import re
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import BinaryIO, Final

from prompt_toolkit.history import History

from raftudp.common.connection import state_directory

VARIABLE: Final = "RAFTUDP_HISTORY_FILE"
ENTRIES_MAXIMUM: Final = 1_000
ENTRY_CHARACTERS_MAXIMUM: Final = 65_536
"""Maximum length of a command in the history file. A longer command is kept only in its session. In
the file, it would slow down each start.
"""
LOCK_WAIT_S: Final = 0.5
_LOCK_POLL_S: Final = 0.005
_LIBEDIT_HEADER: Final = b"_HiStOrY_V2_\n"
_LIBEDIT_ESCAPE = re.compile(rb"\\(?:([0-3][0-7]{2})|(M-|M\^|\^)(.)|\\)")


class SharedHistory(History):
    """The command history, which saves each command to a shared file when it is entered. The shell
    keeps working if the file can't be written.
    """

    def __init__(self, warn: Callable[[str], None]) -> None:
        """Create the history. `warn` is called once if a file that the user chose can't
        be written.
        """
        super().__init__()
        self._warn = warn if VARIABLE in os.environ else None

    def load_history_strings(self) -> Iterable[str]:
        """The saved commands, the latest first. Removes the oldest ones from a long file."""
        entries: list[str] = []
        with suppress(OSError):
            if path := _history_file():
                with path.open("rb") as file:
                    with suppress(OSError):
                        _lock(file, fcntl.LOCK_SH)
                    entries = _decoded(file.read())
                if len(entries) > ENTRIES_MAXIMUM:
                    with _locked(path) as writable:
                        _rewrite(writable)
        return reversed(entries[-ENTRIES_MAXIMUM:])

    def append_string(self, string: str) -> None:
        """Do nothing. prompt_toolkit calls this before the line has ended on the screen, so the
        shell calls `add` later instead.
        """

    def add(self, command: str) -> None:
        """Add a command, unless it is empty, begins with a space or repeats the previous one."""
        if not command or command[0].isspace():
            return

        is_repeated = self.get_strings()[-1:] == [command]
        if not is_repeated:
            super().append_string(command)

    def store_string(self, string: str) -> None:
        """Append a command to the file."""
        if len(string) > ENTRY_CHARACTERS_MAXIMUM:
            return

        try:
            if path := _history_file():
                with _locked(path) as file:
                    _append(file, string)
        except OSError as error:
            warn = self._warn
            self._warn = None
            if warn is not None:
                warn(
                    f"the history is not saved: {os.environ[VARIABLE]} can't be written"
                    f" ({error.strerror}). Set {VARIABLE} to another file"
                )


def _history_file() -> Path | None:
    """Return the path of the history file, or None if RAFTUDP_HISTORY_FILE is empty or names a
    device such as /dev/null.
    """
    chosen = os.environ.get(VARIABLE)
    if chosen == "":
        return None
    path = state_directory() / "history" if chosen is None else Path(chosen)
    with suppress(RuntimeError):  # there is no home directory
        path = path.expanduser()
    is_special = path.exists() and not path.is_file() and not path.is_dir()
    return None if is_special else path


@contextmanager
def _locked(path: Path) -> Iterator[BinaryIO]:
    """Open the history file with an exclusive lock. Only its owner may read the file, because
    commands contain stored values.
    """
    path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    with os.fdopen(os.open(path, os.O_RDWR | os.O_CREAT, 0o600), "r+b") as file:
        os.fchmod(file.fileno(), 0o600)
        _lock(file, fcntl.LOCK_EX)
        yield file


def _lock(file: BinaryIO, kind: int) -> None:
    """Lock the history file, or raise OSError after `LOCK_WAIT_S`. The wait is limited because a
    suspended shell may hold the lock.
    """
    for _ in range(round(LOCK_WAIT_S / _LOCK_POLL_S)):
        with suppress(BlockingIOError):
            fcntl.flock(file, kind | fcntl.LOCK_NB)
            return
        time.sleep(_LOCK_POLL_S)
    raise OSError(errno.EAGAIN, "another program has locked it")


def _append(file: BinaryIO, entry: str) -> None:
    if file.read(len(_LIBEDIT_HEADER)) == _LIBEDIT_HEADER:
        _rewrite(file)

    size_bytes = file.seek(0, os.SEEK_END)
    file.seek(max(0, size_bytes - 1))
    missing_line_end = b"" if file.read() in (b"", b"\n") else b"\n"
    file.write(missing_line_end + _encoded(entry))


def _rewrite(file: BinaryIO) -> None:
    """Trim the history file to its latest `ENTRIES_MAXIMUM` entries. The file is rewritten in
    place, so that links and locks stay valid.
    """
    file.seek(0)
    entries = _decoded(file.read())[-ENTRIES_MAXIMUM:]
    file.seek(0)
    file.write(b"".join(map(_encoded, entries)))
    file.truncate()


def _encoded(entry: str) -> bytes:
    return entry.replace("\n", "\n\t").encode(errors="surrogateescape") + b"\n"


def _decoded(content: bytes) -> list[str]:
    content = content.removeprefix(codecs.BOM_UTF8).replace(b"\r\n", b"\n")
    if content.startswith(_LIBEDIT_HEADER):
        entries = [_LIBEDIT_ESCAPE.sub(_libedit_byte, line) for line in content.split(b"\n")[1:]]
    else:
        entries = [entry.replace(b"\n\t", b"\n") for entry in re.split(rb"\n(?!\t)", content)]
    return [entry.decode(errors="surrogateescape") for entry in entries if entry]


def _libedit_byte(match: re.Match[bytes]) -> bytes:
    """The byte for an escape sequence of vis(3)."""
    octal, kind, character = match.groups()
    if kind is None:
        return bytes([int(octal, 8)]) if octal else b"\\"

    flipped_bits = {b"^": 0x40, b"M-": 0x80, b"M^": 0xC0}[kind]
    return bytes([character[0] ^ flipped_bits])
