"""Limits the total work of the expensive commands in a leader's log that are not applied yet.

Commands are applied in order, so a small write waits for all that are before it. Commands that
visit many keys therefore enter the log a few at a time, and small writes come between them.
"""

from collections import deque

from raftudp.core.consensus.vocabulary import Index
from raftudp.limits import UNAPPLIED_SHARES_MAXIMUM


class LogWork:
    """Tracks the estimated work of the expensive commands that this leader has proposed and not
    applied yet.
    """

    def __init__(self, share: int) -> None:
        self._work_maximum = UNAPPLIED_SHARES_MAXIMUM * share
        self._reserve = share
        self.work = 0
        self._proposed = 0
        """The estimated work of the expensive commands that were proposed since the core's latest
        step. It is included in `work`.
        """
        self._appended: deque[tuple[Index, int]] = deque()
        """The expensive commands that are in the log and not applied yet, oldest first. Each item
        has the last log index after their proposal, and their estimated work.
        """

    @property
    def has_room(self) -> bool:
        """Whether another expensive command may be proposed. The cost of that command itself does
        not matter.
        """
        return self.work < self._work_maximum

    @property
    def has_room_for_expiry(self) -> bool:
        """Whether an expensive expiry command may be proposed. Expiry has a reserve above the usual
        limit, because waiting writes use up all capacity as soon as it becomes free.
        """
        return self.work < self._work_maximum + self._reserve

    def add(self, work: int) -> None:
        """Count the estimated work of an expensive command that is proposed in the core's next
        step.
        """
        self.work += work
        self._proposed += work

    def update(self, last_log_index: Index, last_applied: Index) -> None:
        """Subtract the work of the applied commands. Call this after each step of the core, while
        there is `work`.
        """
        if self._proposed:
            self._appended.append((last_log_index, self._proposed))
            self._proposed = 0
        while self._appended and self._appended[0][0] <= last_applied:
            self.work -= self._appended.popleft()[1]

    def clear(self) -> None:
        """Forget all counted work, because this replica no longer leads and its entries may be
        replaced.
        """
        self.work = self._proposed = 0
        self._appended.clear()
