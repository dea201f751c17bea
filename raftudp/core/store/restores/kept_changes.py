"""The history that lets a watch continue across a restore, if it watches only prefixes that the
restore keeps.
"""

from bisect import bisect_right
from collections.abc import Iterable, Sequence
from operator import itemgetter
from typing import Final

from raftudp.core.store.keys.intervals import Interval
from raftudp.core.store.keys.key_value_store import KeyValueStore
from raftudp.core.store.keys.visibility import USER_KEYS
from raftudp.limits import MIB

KEPT_CHANGES_BYTES: Final = 4 * MIB
"""The approximate size of the latest changes that stay readable after a restore has replaced the
data. Watches catch up while a restore refuses writes, so they need only the last changes.
"""


class KeptChanges:
    """The last changes of keys before a restore replaced the data at the log index `index`. They
    are not part of the replicated state.
    """

    def __init__(self, replaced: KeyValueStore, prefixes: Iterable[bytes], index: int) -> None:
        self.index: Final = index
        self.store: Final = replaced.latest_changes(KEPT_CHANGES_BYTES)
        """A store without keys. It has only the revisions and the end of the history of the
        replaced store.
        """

        kept = [interval for prefix in prefixes for interval in USER_KEYS.of_prefix(prefix)]
        self._intervals: list[Interval] = []
        covered_end = None
        for start, end in sorted(kept):
            if covered_end is None or end > covered_end:
                self._intervals.append((start, end))
                covered_end = end

    def covers(self, intervals: Sequence[Interval]) -> bool:
        """Whether each of the intervals lies within a prefix that the restore has kept."""
        for start, end in intervals:
            following = bisect_right(self._intervals, start, key=itemgetter(0))
            if following == 0:
                return False

            _, kept_end = self._intervals[following - 1]
            if end > kept_end:
                return False
        return True
