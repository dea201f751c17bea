"""Writes log lines to a file that can fail, as on a full disk, and reports the lost ones."""

import os
import select
from collections.abc import Callable


class LineWriter:
    """Writes whole lines, and counts those that it can't write.

    After a loss, the next output is a line that says how many were lost. It begins on a line of its
    own, also if the loss has torn a line. Only one thread at a time may use this object.
    """

    def __init__(self, descriptor: int, loss_line: Callable[[int], str]) -> None:
        """`loss_line` formats the line about a number of lost lines."""
        self._descriptor = descriptor
        self._loss_line = loss_line
        self.room = select.poll()
        """Tells whether the file takes more bytes without blocking."""
        self.room.register(descriptor, select.POLLOUT)

        self._is_inside_line = False
        self.lost_lines = 0
        """The lost lines that are not reported yet."""

    def count_dropped(self, lines: int) -> None:
        """Add lines that the caller has dropped to the next report of lost lines. Don't call this
        while a line is partly written.
        """
        self.lost_lines += lines

    def write_some(self, data: bytes, bytes_maximum: int | None = None) -> bytes:
        """Make one system call towards writing the lines in `data`, and return the part that the
        caller must offer again. The result is empty if all lines are written or lost.
        """
        try:
            if not self.lost_lines:
                return data[self._write(data[:bytes_maximum]) :]
            self._report_loss()
        except BlockingIOError:
            pass
        except OSError:  # the disk is full, or the pipe is closed
            self.lost_lines += data.count(b"\n")
            return b""
        return data

    def _report_loss(self) -> None:
        line = encoded(self._loss_line(self.lost_lines))
        if self._is_inside_line:
            line = b"\n" + line
        if self._write(line) == len(line):
            self.lost_lines = 0

    def _write(self, data: bytes) -> int:
        written = os.write(self._descriptor, data)
        self._is_inside_line = not data.endswith(b"\n", 0, written)
        return written


def encoded(text: str) -> bytes:
    """Encode text for the log. This can't fail."""
    return text.encode("utf-8", "backslashreplace")
