"""Estimates how far back in time a replica's history of changes reaches. The history itself has no
timestamps.
"""

from collections import deque
from typing import Final, NamedTuple

SAMPLES: Final = 100
"""The resolution with which the age of the history of changes is estimated. The time between two
samples of the applied index is the age of the oldest sample divided by this number, so that few
samples are kept.
"""


class _Sample(NamedTuple):
    applied_index: int
    taken_us: int


class HistoryAge:
    """Remembers when the replica had applied which log index."""

    def __init__(self) -> None:
        self._samples: deque[_Sample] = deque()

    def seconds(self, begins_after: int, applied: int, now_us: int) -> int:
        """Return a lower bound for the seconds that the history covers. The history begins after
        the log index `begins_after`. Call this several times a second, because it also takes the
        samples.
        """
        samples = self._samples
        if samples and applied < samples[-1].applied_index:
            samples.clear()  # the replica has started again without data
        while samples and samples[0].applied_index < begins_after:
            samples.popleft()

        if not samples:
            samples.append(_Sample(applied, now_us))
            return 0

        oldest_age_us = now_us - samples[0].taken_us
        newest_age_us = now_us - samples[-1].taken_us
        if newest_age_us > oldest_age_us // SAMPLES:
            samples.append(_Sample(applied, now_us))
        return oldest_age_us // 1_000_000
