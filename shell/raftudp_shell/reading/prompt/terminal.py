"""The settings of the terminal during a session.

They stay in force while commands run. Otherwise the kernel would echo the rest of a paste, change
its line ends, and cut its lines at 4,095 bytes.
"""

import fcntl
import os
import select
import signal
import sys
import termios
import tty
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from copy import deepcopy
from types import FrameType
from typing import Final

from raftudp_shell.parsing.command_lines import TERMINAL_LINE_BYTES
from raftudp_shell.printing.terminal_settings import foreground_settings
from raftudp_shell.running.signals import Ended

_BRACKETED_PASTE_ON = "\x1b[?2004h"
_BRACKETED_PASTE_OFF = "\x1b[?2004l"
_DEFAULT_SIZE: Final = os.terminal_size((80, 24))


class PromptTerminal:
    """The terminal of standard input and standard output."""

    def __init__(self) -> None:
        self.descriptor = sys.stdin.fileno()
        self.is_dumb = os.environ.get("TERM", "").lower() in ("", "dumb", "unknown")
        """Whether the terminal supports no escape sequences."""
        self._original = foreground_settings(self.descriptor)
        self.has_echo = bool(self._original[tty.LFLAG] & termios.ECHO)
        """Whether the terminal's echo was on when the session began. If not, as under Emacs and
        some scripts, the shell does not show typed text either.
        """
        self._was_full = False
        """Whether the terminal's buffer was full when it left line mode. Only then can the next
        line have been cut, as after a paste while the program started.
        """
        self._is_taken = False

    @property
    def size(self) -> os.terminal_size:
        """The present size. With `kubectl exec`, the terminal reports 0 at first."""
        with suppress(OSError):
            size = os.get_terminal_size(self.descriptor)
            if size.columns and size.lines:
                return size
        return _DEFAULT_SIZE

    def take_overflow(self) -> bool:
        """Return whether the terminal may have cut the next line because its buffer was full, and
        forget that it was.
        """
        was_full = self._was_full
        self._was_full = False
        return was_full

    def write(self, text: str) -> None:
        """Print a text. Raises `Ended` if the terminal is closed."""
        data = memoryview(text.encode(errors="replace"))
        try:
            while data:
                select.select([], [sys.stdout], [])  # another program may have set O_NONBLOCK
                written_bytes = os.write(sys.stdout.fileno(), data)
                data = data[written_bytes:]
        except OSError:
            raise Ended from None

    @contextmanager
    def taken(self) -> Iterator[None]:
        """Configure the terminal for the `with` block: no line buffering, no echo, and bracketed
        paste.
        """
        on_stop = signal.signal(signal.SIGTSTP, self._suspend)
        on_continue = signal.signal(signal.SIGCONT, self._resume)
        try:
            self._take()
            yield
        finally:
            self._release()
            signal.signal(signal.SIGTSTP, on_stop)
            signal.signal(signal.SIGCONT, on_continue)

    @contextmanager
    def released(self) -> Iterator[None]:
        """In this block, the terminal has its original settings, for another program."""
        was_taken = self._is_taken
        try:
            self._release()
            yield
        finally:
            if was_taken:
                self._take()

    def set_mode(self, *, has_signals: bool) -> None:
        """Turn off the terminal's echo and line buffering. With `has_signals`, the kernel handles
        Ctrl-C, Ctrl-Z and Ctrl-S; otherwise they arrive as keystrokes.
        """
        settings = deepcopy(self._original)
        settings[tty.LFLAG] &= ~(termios.ECHO | termios.ICANON | termios.IEXTEN)
        settings[tty.IFLAG] &= ~(termios.ICRNL | termios.INLCR | termios.IGNCR)
        settings[tty.CC][termios.VMIN] = 1
        settings[tty.CC][termios.VTIME] = 0
        if not has_signals:
            settings[tty.LFLAG] &= ~termios.ISIG
            settings[tty.IFLAG] &= ~termios.IXON

        with suppress(termios.error):  # the next read notices that the terminal is closed
            termios.tcsetattr(self.descriptor, termios.TCSANOW, settings)

    def _take(self) -> None:
        self._is_taken = True
        self.set_mode(has_signals=True)
        self._control(_BRACKETED_PASTE_ON)

        with suppress(OSError):  # the next read notices that the terminal is closed
            waiting = fcntl.ioctl(self.descriptor, termios.FIONREAD, bytes(4))
            is_full = int.from_bytes(waiting, sys.byteorder) >= TERMINAL_LINE_BYTES
            self._was_full = is_full and bool(self._original[tty.LFLAG] & termios.ICANON)

    def _release(self) -> None:
        self._is_taken = False
        with suppress(termios.error):
            termios.tcsetattr(self.descriptor, termios.TCSANOW, self._original)
        self._control(_BRACKETED_PASTE_OFF)

    def _control(self, sequence: str) -> None:
        if not self.is_dumb:
            with suppress(OSError):
                os.write(sys.stdout.fileno(), sequence.encode())

    def _suspend(self, _number: int, _frame: FrameType | None) -> None:
        with self.released():
            signal.signal(signal.SIGTSTP, signal.SIG_DFL)
            signal.raise_signal(signal.SIGTSTP)
            signal.signal(signal.SIGTSTP, self._suspend)

    def _resume(self, _number: int, _frame: FrameType | None) -> None:
        """Handle SIGCONT by applying the session's terminal settings again."""
        # The user's own shell may have changed the settings while this process was stopped.
        if self._is_taken:
            self._take()
