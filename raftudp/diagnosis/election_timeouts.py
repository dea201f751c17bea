"""Chooses the election timeouts that `why` and the log advise."""

from typing import Final

ADVISED_MS_MAXIMUM: Final = 5_000
"""The largest MIN that is advised for --election-timeout-ms. Each failover takes that long."""


def advised_timeouts(minimum_us: int) -> str | None:
    """Return a range for --election-timeout-ms: from `minimum_us`, rounded up to a multiple of half
    a second, to twice that. Return None if a failover would take too long with it.
    """
    ms = 500 * -(-minimum_us // 500_000)
    return f"{ms}-{2 * ms}" if ms <= ADVISED_MS_MAXIMUM else None
