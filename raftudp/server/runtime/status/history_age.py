"""Estimates how far back in time a replica's history of changes reaches. The history itself has no
timestamps.
"""

from collections import deque
from typing import Final

SAMPLES: Final = 100
"""The resolution with which the age of the history of changes is estimated. The time between two
samples of the applied index is the age of the oldest sample divided by this number, so that few
samples are kept.
"""


class HistoryAge:
    """Remembers when the replica had applied which log index."""

    def __init__(self) -> None:
        self._samples: deque[tuple[int, int]] = deque()

    def seconds(self, begins_after: int, applied: int, now_us: int) -> int:
        """Return a lower bound for the seconds that the history covers. The history begins after
        the log index `begins_after`. Call this several times a second, because it also takes the
        samples.
        """
        samples = self._samples
        if samples and applied < samples[-1][0]:  # the replica has started again without data
            samples.clear()
        while samples and samples[0][0] < begins_after:
            samples.popleft()
        if not samples or now_us - samples[-1][1] > (now_us - samples[0][1]) // SAMPLES:
            samples.append((applied, now_us))
        return (now_us - samples[0][1]) // 1_000_000
