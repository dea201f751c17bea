"""Reads a terminal like a script, for `--stop-on-error`.

The line editor is not used, because typed lines can't be told from those of a script.
"""

from __future__ import annotations

import os
import termios
import tty
from collections import deque
from contextlib import suppress
from typing import IO, Final

from raftudp_shell.printing.answers import PASTE_PAUSE_S, drop_input, has_input, is_answer
from raftudp_shell.printing.output import Output
from raftudp_shell.printing.questions import Question

LINE_BYTES_MAXIMUM: Final = 4_095
"""The length at which Linux cuts a line of a terminal, unless a line editor reads it."""
WAITING_LINE: Final = "This line has not run yet. Enter runs it; Ctrl-D ends the shell without it."


class CutLine(Exception):
    """The terminal may have dropped the end of a line."""


class UnfinishedLine(Exception):
    """The input has ended while a line waited for Enter."""


class TerminalScript:
    """The lines of a terminal. Those that wait during a question are kept for later."""

    def __init__(self, terminal: IO[str], output: Output) -> None:
        self._terminal = terminal
        self._output = output
        self._lines: deque[bytes] = deque()
        """The lines that were read ahead. An empty one is the end of the input."""
        self._unfinished = b""
        """The start of the line that follows `_lines`."""
        self._needs_enter = False
        """Whether `_unfinished` has waited behind other output, so that Ctrl-D must not run it."""

    def read1(self, _size: int = -1, /) -> bytes:
        """Return the next line with its end. Raises `CutLine` and `UnfinishedLine`."""
        while not self._lines and has_input(self._terminal, PASTE_PAUSE_S):
            self._read()
        if not self._lines:
            self._show_unfinished_line()
        while not self._lines:
            self._read()

        line = self._lines.popleft()
        if len(line.rstrip(b"\r\n")) >= LINE_BYTES_MAXIMUM:
            raise CutLine
        if not line and self._needs_enter:
            raise UnfinishedLine
        return line

    def ask(self, question: Question) -> str:
        """Return the next line if it is an answer. Otherwise ask the user."""
        while b"" not in self._lines and has_input(self._terminal, PASTE_PAUSE_S):
            self._read()

        first = self._lines[0].decode(errors="replace") if self._lines else ""
        if is_answer(first) and first.endswith(("\r", "\n")):
            self._lines.popleft()
            return first.strip()
        if b"" in self._lines:  # the input has ended, so no answer will come
            return ""

        self._read_unfinished_line()
        return self._output.ask(self._terminal, question)

    def drop_rest(self) -> None:
        """Drop the input that waits in the terminal, even a line that has no end yet."""
        drop_input(self._terminal)
        with suppress(termios.error):  # the terminal is closed
            termios.tcflush(self._terminal, termios.TCIFLUSH)

    def _show_unfinished_line(self) -> None:
        """Print the line that waits for its end, if any. The results of earlier lines have followed
        its echo, so it seems to have run. What the user types next is appended to it.
        """
        self._read_unfinished_line()
        if self._unfinished:
            self._output.note(WAITING_LINE)
            self._output.show_input(self._unfinished.decode(errors="replace"))

    def _read_unfinished_line(self) -> None:
        """Take a line without an end from the terminal, such as the last one of a paste."""
        with suppress(termios.error):  # the terminal is closed
            usual = termios.tcgetattr(self._terminal)
            by_bytes = usual.copy()
            by_bytes[tty.LFLAG] &= ~termios.ICANON
            termios.tcsetattr(self._terminal, termios.TCSANOW, by_bytes)
            try:
                if has_input(self._terminal, 0):
                    self._read()
            finally:
                termios.tcsetattr(self._terminal, termios.TCSANOW, usual)

        self._needs_enter = bool(self._unfinished)

    def _read(self) -> None:
        data = b""
        with suppress(BlockingIOError):  # the caller wants only what has arrived
            data = os.read(self._terminal.fileno(), 2 * LINE_BYTES_MAXIMUM)
        if not data:
            self._note_end()
            return

        # Lines that were pasted at the prompt of bash end with CR, and arrive together.
        lines = (self._unfinished + data).splitlines(keepends=True)
        self._unfinished = b"" if lines[-1].endswith((b"\r", b"\n")) else lines.pop()
        if lines:
            self._lines += lines
            self._needs_enter = False

    def _note_end(self) -> None:
        if self._unfinished and not self._needs_enter:  # the last line of a script needs no end
            self._lines.append(self._unfinished)
        self._unfinished = b""
        self._lines.append(b"")
