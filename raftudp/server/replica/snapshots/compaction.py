"""Decides when and how far the log is compacted.

Applied entries can be dropped, because the store contains their effects. The latest entries are
kept, so that a follower that lags a little can catch up from the log. A follower that lags more, or
starts empty, gets a snapshot. The entries after that snapshot are kept too, up to a limit.
"""

from bisect import bisect_left
from collections.abc import Callable
from typing import Final, NamedTuple

from raftudp.core.consensus.vocabulary import Index
from raftudp.limits import LOG_BYTES_KEPT, LOG_ENTRIES_KEPT

TRIGGER_FACTOR: Final = 2
"""The factor by which the log must exceed `Compaction.entries` or `Compaction.bytes` before it is
compacted.
"""
WAIT_FACTOR: Final = 8
"""The factor by which the log must exceed `Compaction.entries` or `Compaction.bytes` before
compaction also drops entries that a follower still needs.
"""


class Compaction(NamedTuple):
    """The number of entries and bytes that log compaction keeps. With lower limits, a follower that
    has paused needs a snapshot sooner.
    """

    entries: int = LOG_ENTRIES_KEPT
    bytes: int = LOG_BYTES_KEPT

    def is_due(self, log_entries: int, log_bytes: int) -> bool:
        """Whether the log is long enough for a compaction."""
        return (
            log_entries > TRIGGER_FACTOR * self.entries or log_bytes > TRIGGER_FACTOR * self.bytes
        )

    def drop_up_to(
        self,
        first: Index,
        applied: Index,
        first_needed_index: Index,
        log_entries: int,
        log_bytes: int,
        *,
        bytes_after: Callable[[Index], int],
        count_maximum: int,
    ) -> Index:
        """Return the index of the last entry to drop from a log that begins at index `first`. A
        result below `first` means that nothing is dropped. `bytes_after` gives the size of the
        entries after an index.

        Each call drops at most `count_maximum` entries, because freeing memory takes time.
        """
        waits = log_entries <= WAIT_FACTOR * self.entries and log_bytes <= WAIT_FACTOR * self.bytes
        last = min(applied, first_needed_index - 1) if waits else applied
        too_many = log_entries - self.entries
        if log_bytes > self.bytes:
            # Entries differ too much in size to use their average.
            indexes = range(first, first + log_entries)
            place = bisect_left(indexes, True, key=lambda index: bytes_after(index) <= self.bytes)
            too_many = max(too_many, place + 1)
        return min(last, first - 1 + min(too_many, count_maximum))
