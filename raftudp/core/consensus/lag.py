"""Measures for how long a copy of the log has lacked an entry that is known to be committed.

A copy that is always a few entries behind a busy log has a short lag, although it never catches up.
"""

from collections import deque
from typing import Final

from raftudp.core.congestion.path import NEVER
from raftudp.core.consensus.vocabulary import Index

SAMPLES_MAXIMUM: Final = 1_024
"""The maximum number of commit indexes that a `Lag` remembers. At this limit, a new index replaces
the newest remembered index and keeps its timestamp.
"""


class Lag:
    """The lag of a leader's disk, or of a follower's log."""

    __slots__ = ("_samples", "since_us")

    def __init__(self) -> None:
        self._samples: deque[tuple[Index, int]] = deque()
        """The commit indexes that the measured disk or log has not reached, oldest first, each with
        the time at which it was first seen.
        """
        self.since_us = NEVER
        """When the oldest missing entry was first seen committed. NEVER if none is missing."""

    def update(self, present_index: Index, commit_index: Index, now_us: int) -> None:
        """Update `since_us`, given that the measured disk or log has the entries up to
        `present_index`.
        """
        samples = self._samples
        while samples and not present_index < samples[0][0] <= commit_index:
            samples.popleft()  # a recovery can also lower the commit index

        known_index = present_index
        if samples:
            known_index, _ = samples[-1]
        if commit_index > known_index:
            seen_us = now_us
            if len(samples) == SAMPLES_MAXIMUM:
                _, seen_us = samples.pop()
            samples.append((commit_index, seen_us))

        if samples:
            _, self.since_us = samples[0]
        else:
            self.since_us = NEVER
