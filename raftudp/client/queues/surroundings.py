"""The clocks, random numbers and process name that a queue uses. The simulator replaces them, so
that a run can be repeated.
"""

import os
import socket
import time
from collections.abc import Callable
from random import Random, SystemRandom
from typing import Final, NamedTuple

from raftudp.common.clock import monotonic_s


class Surroundings(NamedTuple):
    """The clocks, the random numbers and the name of a process."""

    monotonic_s: Callable[[], float]
    time_ns: Callable[[], int]
    random: Random
    owner: Callable[[], str]


def _owner() -> str:
    return f"{socket.gethostname()}:{os.getpid()}"


THIS_PROCESS: Final = Surroundings(monotonic_s, time.time_ns, SystemRandom(), _owner)
"""The real clocks, random numbers and name of this process. `SystemRandom` has no state that forked
workers would share.
"""
