"""Reads a terminal like a script, for `--stop-on-error`.

The line editor is not used, because typed lines can't be told from those of a script.
"""

import codecs
import re
import termios
import tty
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import IO, Any, Final

from rich.cells import cell_len

from raftudp.common.waiting_files import WaitingInput, is_looking_ahead
from raftudp_shell.parsing.command_lines import TERMINAL_LINE_BYTES
from raftudp_shell.parsing.texts import visible
from raftudp_shell.printing.answers import PASTE_PAUSE_S, drop_input, has_input, is_answer
from raftudp_shell.printing.output import Output
from raftudp_shell.printing.questions import Question

WAITING_LINE: Final = "This line has not run yet. Enter runs it; Ctrl-D ends the shell without it."
_NO_KEY: Final = b"\0"
_LINE_ENDS: Final = (b"\r", b"\n")


class UnfinishedLine(Exception):
    """The input has ended while a line waited for Enter."""


class TerminalScript:
    """The lines of a terminal. Those that wait during a question are kept for later."""

    def __init__(self, terminal: IO[str], output: Output) -> None:
        self._terminal = terminal
        self._input = WaitingInput(terminal.fileno(), closefd=False)
        self._output = output
        self._lines: deque[bytes] = deque()
        """The lines that were read ahead. An empty one is the end of the input."""
        self._unfinished = b""
        """The start of the line that follows `_lines`."""
        self._has_dropped_line = False
        """Whether the input has ended in a line that the user did not enter."""

    def read1(self, _size: int = -1, /) -> bytes:
        """Return the next line with its end. Raises `UnfinishedLine`."""
        self._read_waiting(lambda: bool(self._lines))
        if is_looking_ahead(self._terminal):
            return self._look_ahead()

        if not self._lines:
            self._wait_for_line()

        line = self._lines.popleft()
        if not line and self._has_dropped_line:
            raise UnfinishedLine
        return line

    def ask(self, question: Question) -> str:
        """Return the next line if it is an answer. Otherwise ask the user."""
        self._read_waiting(lambda: b"" in self._lines)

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

    def _look_ahead(self) -> bytes:
        """Return the next line that has arrived, for a caller that will not run it."""
        if self._lines:
            return self._lines.popleft()

        self._read_unfinished_line()
        line = self._unfinished
        self._unfinished = b""
        return line

    def _wait_for_line(self) -> None:
        self._read_unfinished_line()
        if self._unfinished:
            self._edit_unfinished_line()
        while not self._lines:
            self._read(is_visible=True)

    def _read_waiting(self, is_enough: Callable[[], bool]) -> None:
        while not is_enough() and has_input(self._terminal, PASTE_PAUSE_S):
            self._read()

    def _read_unfinished_line(self) -> None:
        """Take a line without an end from the terminal, such as the last one of a paste."""
        # The terminal may be closed.
        with suppress(termios.error), _without_modes(self._terminal, termios.ICANON):
            if has_input(self._terminal, 0):
                self._read()

    def _edit_unfinished_line(self) -> None:
        """Show the unfinished line again, and let the user finish or erase it.

        The results of earlier lines have followed its echo, so it seems to have run. The terminal
        no longer has this line, and so can't edit it.
        """
        with _without_modes(self._terminal, termios.ICANON | termios.ECHO) as usual:
            self._output.echo(f"{WAITING_LINE}\n")
            self._output.echo(visible(_text_to_show(self._unfinished)))

            while not self._lines or has_input(self._terminal, 0):
                key = self._input.read(1)
                if key in (b"", usual[tty.CC][termios.VEOF]):
                    self._note_end(is_visible=False)
                    return
                self._apply_key(key, usual[tty.CC])

    def _apply_key(self, key: bytes, special_keys: Sequence[bytes]) -> None:
        before = _text_to_show(self._unfinished)
        if key in _LINE_ENDS:
            self._add(key)
            self._output.echo("\n")
            return

        # A byte that is not UTF-8 must stay in the line, so that the line is refused.
        text = self._unfinished.decode(errors="surrogateescape")
        if key == special_keys[termios.VERASE]:
            self._unfinished = text[:-1].encode(errors="surrogateescape")
        elif key == special_keys[termios.VWERASE]:
            kept = re.sub(r"\S*\s*\Z", "", text, count=1)
            self._unfinished = kept.encode(errors="surrogateescape")
        elif key == special_keys[termios.VKILL]:
            self._unfinished = b""
        else:
            self._unfinished += key

        after = _text_to_show(self._unfinished)
        same = len(before)
        while not after.startswith(before[:same]):
            same -= 1

        erased_columns = cell_len(visible(before[same:]))
        self._output.echo("\b \b" * erased_columns + visible(after[same:]))

    def _read(self, *, is_visible: bool = False) -> None:
        """Read once. `is_visible` says that no output has followed the echo of the input."""
        if data := self._input.read(2 * TERMINAL_LINE_BYTES):
            self._add(data)
        else:
            self._note_end(is_visible=is_visible)

    def _add(self, data: bytes) -> None:
        # Lines that were pasted at the prompt of bash end with CR, and arrive together.
        lines = (self._unfinished + data).splitlines(keepends=True)
        self._unfinished = b"" if lines[-1].endswith(_LINE_ENDS) else lines.pop()
        self._lines += lines

    def _note_end(self, *, is_visible: bool) -> None:
        """Record the end of the input. It runs an unfinished line only if that was just typed."""
        if self._unfinished and is_visible:
            self._lines.append(self._unfinished)
        elif self._unfinished:
            self._has_dropped_line = True

        self._unfinished = b""
        self._lines.append(b"")


def _text_to_show(line: bytes) -> str:
    """Decode a line, without a last character whose other bytes may still arrive."""
    decoder = codecs.getincrementaldecoder("utf-8")(errors="replace")
    return decoder.decode(line)


@contextmanager
def _without_modes(terminal: IO[str], modes: int) -> Iterator[list[Any]]:
    """Turn off these local modes and Ctrl-Z within the block. Yields the usual settings."""
    # In the background, the terminal has the modes of the user's own shell. This stops the job
    # until `fg`, as any change of the modes would.
    termios.tcdrain(terminal)

    usual = termios.tcgetattr(terminal)
    changed = usual.copy()
    changed[tty.LFLAG] &= ~modes

    # After Ctrl-Z and `fg`, the user's own shell would have turned the modes on again.
    changed[tty.CC] = usual[tty.CC].copy()
    changed[tty.CC][termios.VSUSP] = _NO_KEY

    termios.tcsetattr(terminal, termios.TCSANOW, changed)
    try:
        yield usual
    finally:
        with suppress(termios.error):  # the terminal is closed
            termios.tcsetattr(terminal, termios.TCSANOW, usual)
