"""Estimates how far back in time a replica's history reaches. Its changes have no times."""

from __future__ import annotations

from collections import deque
from typing import Final

SAMPLES: Final = 100
"""The resolution of the history's estimated age. The applied index is sampled whenever 1/`SAMPLES`
of the oldest sample's age has passed, so that few samples are kept.
"""


class HistoryAge:
    """Remembers when the replica had applied which log index."""

    def __init__(self) -> None:
        self._samples: deque[tuple[int, int]] = deque()

    def seconds(self, begins_after: int, applied: int, now_us: int) -> int:
        """For how many seconds at least the history has all changes. Call this several times a
        second.
        """
        samples = self._samples
        if samples and applied < samples[-1][0]:  # the replica has started again without data
            samples.clear()
        while samples and samples[0][0] < begins_after:
            samples.popleft()
        if not samples or now_us - samples[-1][1] > (now_us - samples[0][1]) // SAMPLES:
            samples.append((applied, now_us))
        return (now_us - samples[0][1]) // 1_000_000
