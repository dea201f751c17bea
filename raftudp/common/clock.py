"""The clocks of every process here, in integer microseconds."""

from __future__ import annotations

import time

_BOOT_CLOCK: int = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)
"""On macOS, CLOCK_MONOTONIC continues during sleep; `time.monotonic` does not."""


def monotonic_us() -> int:
    """Microseconds since some moment before the process began. It never goes back, and is not the
    time of day.
    """
    return time.monotonic_ns() // 1_000


def boot_us() -> int:
    """Like `monotonic_us`, but it also counts the time while the machine is suspended."""
    return time.clock_gettime_ns(_BOOT_CLOCK) // 1_000


def time_of_day_us() -> int:
    """Microseconds since 1970. It may go back. Only fencing tokens use it."""
    return time.time_ns() // 1_000
