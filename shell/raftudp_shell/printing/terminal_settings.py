"""Reads the settings of a terminal that other jobs use too."""

import os
import termios
import time
from contextlib import suppress
from typing import Any, Final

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
