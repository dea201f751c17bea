"""Takes over the terminal for a full-screen view that is redrawn in place."""

import os
import select
import sys
import termios
import tty
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import Final

from raftudp_shell.printing.live_view import COLOURS, Line
from raftudp_shell.printing.rendering import console
from raftudp_shell.printing.terminal_settings import foreground_settings

_BEGIN: Final = "\x1b[?1049h\x1b[?25l"
"""The escape sequences that hide the cursor and switch to the alternate screen, so that the earlier
contents come back afterwards.
"""
_END: Final = "\x1b[?25h\x1b[?1049l"
_HOME = "\x1b[H"
_END_OF_LINE = "\x1b[K"
_END_OF_SCREEN = "\x1b[J"
_KEY_BYTES: Final = 64
"""Maximum number of bytes per read from the keyboard, which is enough for several keystrokes."""


class Screen:
    """A full-screen view that draws lines of text, and reads keystrokes."""

    @property
    def size(self) -> tuple[int, int]:
        """The usable columns and rows. A terminal that reports no size counts as 80 by 24.

        The last column is not used. The cursor stays on a character printed there, so erasing the
        rest of the line would erase that character too.
        """
        shown = console(sys.stdout)
        return shown.width - 1, shown.height

    def show(self, lines: Sequence[Line]) -> None:
        """Replace the contents. Nothing is cleared before, so that the screen does not flicker."""
        hidden = COLOURS if os.environ.get("NO_COLOR") else ()
        drawn = []
        for text, style in lines:
            if style and style not in hidden:
                drawn.append(f"\x1b[{style}m{text}\x1b[m")
            else:
                drawn.append(text)

        content = f"{_END_OF_LINE}\n".join(drawn)
        sys.stdout.write(f"{_HOME}{content}{_END_OF_LINE}{_END_OF_SCREEN}")
        sys.stdout.flush()

    def read_keys(self, timeout_s: float) -> str | None:
        """Wait up to `timeout_s` for keystrokes, and return them. Returns an empty string after the
        timeout, and None at the end of input.
        """
        readable, _, _ = select.select([sys.stdin], [], [], timeout_s)
        if not readable:
            return ""

        typed = os.read(sys.stdin.fileno(), _KEY_BYTES)
        return typed.decode(errors="replace") or None


@contextmanager
def whole_screen() -> Iterator[Screen]:
    """Switch the terminal to a full-screen view in the `with` block. Its settings and contents are
    restored afterwards, also after an error.
    """
    descriptor = sys.stdin.fileno()
    before = foreground_settings(descriptor)
    try:
        tty.setcbreak(descriptor)

        settings = termios.tcgetattr(descriptor)
        disabled = os.fpathconf(descriptor, "PC_VDISABLE").to_bytes()
        settings[tty.CC][termios.VSUSP] = disabled  # Ctrl-Z would not restore the terminal
        termios.tcsetattr(descriptor, termios.TCSADRAIN, settings)

        sys.stdout.write(_BEGIN)
        yield Screen()
    finally:
        with suppress(termios.error):  # the terminal is gone
            termios.tcsetattr(descriptor, termios.TCSAFLUSH, before)
        sys.stdout.write(_END)
        sys.stdout.flush()
