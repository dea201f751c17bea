"""The clocks that raftudp's processes use, mostly in integer microseconds.

They use `clock_gettime` and not `time.monotonic`, which libraries such as freezegun stop in users'
tests. With a stopped clock, no call would reach its timeout.
"""

import time

_MONOTONIC_CLOCK: int = getattr(time, "CLOCK_UPTIME_RAW", time.CLOCK_MONOTONIC)
"""The clock of `time.monotonic`. On macOS that is CLOCK_UPTIME_RAW."""
_BOOT_CLOCK: int = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)
"""The clock that also runs while the machine is suspended. On macOS, CLOCK_MONOTONIC continues
during sleep; `time.monotonic` does not.
"""


def monotonic_us() -> int:
    """Microseconds since some moment before the process began. It never goes back, and is not the
    time of day.
    """
    return time.clock_gettime_ns(_MONOTONIC_CLOCK) // 1_000


def monotonic_s() -> float:
    """Like `monotonic_us`, in seconds, for deadlines that are compared with timeouts."""
    return time.clock_gettime(_MONOTONIC_CLOCK)


def boot_us() -> int:
    """Like `monotonic_us`, but it also counts the time while the machine is suspended."""
    return time.clock_gettime_ns(_BOOT_CLOCK) // 1_000


def time_of_day_us() -> int:
    """The wall-clock time in microseconds since 1970. No timer uses it, because it can go
    backwards.
    """
    return time.time_ns() // 1_000
