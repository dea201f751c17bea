"""Tells the answer to a question from a pasted command that happens to follow the question."""

import os
import re
import select
import termios
from contextlib import suppress
from typing import IO, Final

PASTE_PAUSE_S: Final = 0.05
"""How long to wait for the next part of a paste."""


def is_answer(line: str) -> bool:
    """Whether a line can answer one of the shell's questions: with yes, no, or a cluster ID."""
    return re.fullmatch(r"y|ye|yes|n|no|[0-9a-f]{32}", line.strip().lower()) is not None


def read_answer(terminal: IO[str]) -> str | None:
    """Read an answer that was entered before its question, without the line editor. Returns an
    empty string if no input waits, and None after dropping input that is no answer.

    Such input may be meant for the user's own shell, and can't be kept for it. Raises `EOFError` if
    the input ends without an answer. A terminal reports its end only once, so a further read would
    wait for ever.
    """
    line = _waiting_line(terminal)
    is_entered = line.endswith(("\r", "\n"))  # a pasted `yes` confirms nothing without Enter
    if not line or (is_entered and is_answer(line)):
        return line

    # The lines are read first, because a flush would also drop the end of the input.
    while has_input(terminal, PASTE_PAUSE_S):
        _waiting_line(terminal)
    with suppress(termios.error):  # the terminal is closed
        termios.tcflush(terminal, termios.TCIFLUSH)
    return None


def drop_input(terminal: IO[str]) -> bool:
    """Drop the waiting input and the rest of its paste. Returns whether a line was waiting."""
    was_waiting = has_input(terminal, PASTE_PAUSE_S)
    if was_waiting:
        with suppress(termios.error):  # the terminal is closed
            termios.tcflush(terminal, termios.TCIFLUSH)
            while has_input(terminal, PASTE_PAUSE_S):
                termios.tcflush(terminal, termios.TCIFLUSH)
    return was_waiting


def _waiting_line(terminal: IO[str]) -> str:
    # A line that was pasted at the prompt of bash ends with CR, and `readline` would wait for LF.
    line = bytearray()
    while not line.endswith((b"\r", b"\n")) and has_input(terminal, 0):
        if not (byte := os.read(terminal.fileno(), 1)):
            raise EOFError
        line += byte
    return line.decode(errors="replace")


def has_input(terminal: IO[str], timeout_s: float) -> bool:
    """Whether input arrives within `timeout_s`. False if the file is no real terminal."""
    with suppress(AttributeError, OSError, ValueError):
        if terminal.isatty():
            readable, _, _ = select.select([terminal.fileno()], [], [], timeout_s)
            return bool(readable)
    return False
