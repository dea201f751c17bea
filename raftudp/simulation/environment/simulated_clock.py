"""The clock of a simulated process.

It starts at any value, has its own rate, and may jump ahead but never back.
"""

from typing import Final

MILLION: Final = 1_000_000


class SimulatedClock:
    """Converts simulated time to the time of this clock.

    Uses integers only, so that every machine gets the same result.
    """

    __slots__ = ("_base_us", "_rate_ppm", "_since_us")

    def __init__(self, world_us: int, base_us: int, rate_ppm: int = MILLION) -> None:
        """Create a clock that shows `base_us` at the simulated time `world_us`. `rate_ppm`:
        microseconds of this clock in one million simulated microseconds.
        """
        assert rate_ppm > 0
        self._since_us = world_us
        self._base_us = base_us
        self._rate_ppm = rate_ppm

    def read(self, world_us: int) -> int:
        """The time that this clock shows at the simulated time `world_us`, in microseconds."""
        return self._base_us + (world_us - self._since_us) * self._rate_ppm // MILLION

    def when(self, own_us: int) -> int:
        """The simulated time at which this clock reaches `own_us`."""
        ahead = own_us - self._base_us
        return self._since_us - (-ahead * MILLION // self._rate_ppm)

    def jump(self, ahead_us: int) -> None:
        assert ahead_us >= 0, "a monotonic clock never goes back"
        self._base_us += ahead_us
