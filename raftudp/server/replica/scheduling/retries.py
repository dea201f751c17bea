"""The pauses between attempts at something for which a user's state machine has failed."""

from __future__ import annotations

from typing import Final

RETRY_US_MINIMUM: Final = 1_000_000
RETRY_US_MAXIMUM: Final = 60_000_000


def next_pause_us(previous_us: int) -> int:
    """Return the pause after a failure. It is twice the previous pause, up to a minute.
    `previous_us` is 0 after the first failure.
    """
    if not previous_us:
        return RETRY_US_MINIMUM
    return min(2 * previous_us, RETRY_US_MAXIMUM)
