"""Reads the settings of a terminal that other jobs use too, and inspects its waiting input."""

from __future__ import annotations

import os
import select
import termios
import time
from contextlib import suppress
from typing import IO, Any, Final

_POLL_S: Final = 0.1


def foreground_settings(descriptor: int) -> list[Any]:
    """Wait until this process is in the foreground, and return the terminal's settings.

    A background job would read those of the line editor in the user's shell, which have no echo.
    """
    # `tcdrain` would wait too, but it stops the process. Then the gateways of `raftudp up` would
    # not answer, and `kill` would not end it.
    with suppress(OSError):  # only the controlling terminal has jobs
        while os.tcgetpgrp(descriptor) not in (0, os.getpgrp()):  # 0: the group is unknown
            time.sleep(_POLL_S)
    return termios.tcgetattr(descriptor)


def has_waiting_input(terminal: IO[str], timeout_s: float = 0) -> bool:
    """Whether a line waits to be read. False if the file is no real terminal."""
    with suppress(AttributeError, OSError, ValueError):
        descriptor = terminal.fileno()
        return terminal.isatty() and bool(select.select([descriptor], [], [], timeout_s)[0])
    return False


def discard_input(terminal: IO[str]) -> None:
    """Discard the waiting input of a terminal. A long paste arrives in several parts."""
    with suppress(termios.error):
        termios.tcflush(terminal, termios.TCIFLUSH)
        while has_waiting_input(terminal, 0.05):
            termios.tcflush(terminal, termios.TCIFLUSH)
