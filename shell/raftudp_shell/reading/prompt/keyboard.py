"""Reads keystrokes and pastes from the terminal. A paste of any length is a single `KeyPress`."""

import codecs
import fcntl
import os
import re
import select
import sys
import termios
from collections import deque
from contextlib import suppress
from typing import Final

from prompt_toolkit.input.ansi_escape_sequences import ANSI_SEQUENCES
from prompt_toolkit.input.vt100_parser import Vt100Parser
from prompt_toolkit.key_binding import KeyPress
from prompt_toolkit.keys import Keys

from raftudp_shell.printing.answers import PASTE_PAUSE_S
from raftudp_shell.running.signals import Ended

_PASTE_LENGTH: Final = 1_000
"""The minimum number of characters that count as a paste if they arrive together, even without the
terminal's bracketed-paste sequences.
"""
_ESCAPE_PAUSE_S: Final = 0.3
"""Time without further input after which an escape character counts as the Escape key."""
_BLOCK_BYTES: Final = 65_536
_PASTE_START: Final = "\x1b[200~"
_TOKEN = re.compile(
    r"\x1b\[200~(?P<marked>.*?)\x1b\[201~"
    r"|(?P<unfinished>\x1b\[200~.*|\x1b[\[O]?[0-9;]*\Z)"
    rf"|(?P<unmarked>[^\x00-\x08\x0e-\x1f\x7f]{{{_PASTE_LENGTH},}})"
    r"|\x1b[\[O][0-9;]*.|.",
    re.DOTALL,
)


class Keyboard:
    """The queue of keystrokes that are not processed yet. CR, LF and CRLF each count as Enter."""

    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor
        self._keys: deque[KeyPress] = deque()
        self._parser = Vt100Parser(self._keys.append)
        self._decoder = codecs.getincrementaldecoder("utf-8")("surrogateescape")
        self._unfinished = ""
        """The input of a paste or escape sequence whose end has not arrived yet. Empty if there is
        none.
        """
        self._is_after_return = False
        self._command_bytes = 0

    def begin_command(self) -> None:
        """Reset the count of bytes read for the command, when a new prompt is shown."""
        self._command_bytes = 0

    @property
    def is_idle(self) -> bool:
        """Whether no input is waiting."""
        return not self._keys and not self.is_readable(0)

    def next_key(self) -> KeyPress | None:
        """Wait for the next keystroke, and return it. Returns None if the input is not a complete
        keystroke yet. Raises `Ended` if the terminal is closed.
        """
        if not self._keys:
            is_escape = self._unfinished and not self._unfinished.startswith(_PASTE_START)
            timeout_s = _ESCAPE_PAUSE_S if is_escape else None
            if self.is_readable(timeout_s):
                self._parse(self._read())
            else:
                self._parser.feed_and_flush(self._unfinished)
                self._unfinished = ""
        return self._keys.popleft() if self._keys else None

    def rest_of_line(self) -> str:
        """The waiting input up to the next Enter, which is `\\n`. It stays in the queue."""
        if all(key.key != Keys.Enter for key in self._keys):
            self._parse(self._read())

        texts = []
        for key in self._keys:
            if key.key == Keys.Enter:
                texts.append("\n")
                break
            texts.append(key.data)
        return "".join(texts)

    def take_ctrl_c(self) -> bool:
        """Consume a Ctrl-C if it is the only waiting input, and return whether it was. Directly
        after Enter, Ctrl-C arrives as a keystroke instead of a signal, and would not interrupt the
        command.
        """
        with suppress(OSError):
            waiting = fcntl.ioctl(self._descriptor, termios.FIONREAD, bytes(4))
            if int.from_bytes(waiting, sys.byteorder) == 1:
                self._parse(self._read())
        if len(self._keys) != 1 or self._keys[0].key != Keys.ControlC:
            return False
        self.discard()
        return True

    def put_back(self, pasted: str) -> None:
        """Keep the rest of a paste for the next prompt."""
        if pasted:
            self._keys.appendleft(KeyPress(Keys.BracketedPaste, pasted))

    def waiting_line(self) -> str:
        """The first line of the waiting input, typed or pasted. It stays in the queue."""
        text = self.rest_of_line()
        while "\n" not in text and self.is_readable(0):
            text = self.rest_of_line()
        return text.partition("\n")[0]

    def take_waiting(self) -> list[KeyPress]:
        """Remove all waiting input and the rest of its paste, and return it for `restore`."""
        while self.is_readable(PASTE_PAUSE_S):
            self._parse(self._read())
        taken = list(self._keys)
        self._keys.clear()
        return taken

    def restore(self, keys: list[KeyPress]) -> None:
        """Put input back in front of the queue."""
        self._keys.extendleft(reversed(keys))

    def discard(self) -> None:
        """Discard the queued input, as the kernel discards its input buffer at Ctrl-C."""
        self._keys.clear()
        self._unfinished = ""

    def is_readable(self, timeout_s: float | None) -> bool:
        """Wait up to `timeout_s` (forever if None), and return whether new input is available."""
        readable, _, _ = select.select([self._descriptor], [], [], timeout_s)
        return bool(readable)

    def _read(self) -> str:
        """Read the input that has arrived. For a short command, reading stops at the end of the
        line, because later input may be meant for a pager, or for the user's own shell after
        `exit`.
        """
        data = bytearray()
        timeout_s = 0.0
        while self.is_readable(timeout_s):
            is_short = self._command_bytes < _PASTE_LENGTH
            size_bytes = 1 if is_short else _BLOCK_BYTES
            try:
                part = os.read(self._descriptor, size_bytes)
            except OSError:
                part = b""
            if not part:
                raise Ended

            data += part
            self._command_bytes += len(part)
            if is_short and part in b"\r\n":
                break
            if len(data) >= _PASTE_LENGTH:
                timeout_s = PASTE_PAUSE_S
        return self._decoder.decode(data)

    def _parse(self, text: str) -> None:
        if not text:
            return

        if text == "\x03":  # Ctrl-C must work also if the end of a paste was lost
            self._unfinished = ""
        new = text.removeprefix("\n") if self._is_after_return else text
        self._is_after_return = text.endswith("\r")
        text = self._unfinished + re.sub("\r\n?", "\n", new)
        self._unfinished = ""

        for token in _TOKEN.finditer(text):
            if token.lastgroup is None:
                # The library would insert the end of an unknown sequence into the line.
                if token[0] in ANSI_SEQUENCES or not token[0].startswith("\x1b["):
                    self._parser.feed_and_flush(token[0].replace("\n", "\r"))
            elif token.lastgroup == "unfinished":
                self._unfinished = token[0]
            else:
                self._keys.append(KeyPress(Keys.BracketedPaste, token[token.lastgroup]))
