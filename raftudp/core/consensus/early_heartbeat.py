"""Sends one extra heartbeat to a follower whose answer is late.

The follower's answer to that heartbeat replaces a lost answer, or shows which entries to resend. A
leader may send a heartbeat at any time, so nothing here affects safety. See
raftudp/core/congestion/README.md#early-repetitions.
"""

from raftudp.core.congestion.path import NEVER
from raftudp.core.congestion.repetitions import RepetitionBudget


class EarlyHeartbeat:
    """The timer that triggers an extra heartbeat if one follower's answer to the latest round is
    late. Only that round is timed, because its answer also reveals all earlier losses.
    """

    __slots__ = ("_budget", "_has_entries", "_repeated_round", "_sent_us", "due_us", "round")

    def __init__(self) -> None:
        self._budget = RepetitionBudget()
        self.round = 0
        """The number of the round (the leader's messages of one step) whose answer is expected; 0
        if there is none.
        """
        self.due_us = NEVER
        self._sent_us = 0
        self._repeated_round = 0
        self._has_entries = False

    def expect(self, round_: int, has_entries: bool, now_us: int) -> None:
        """Start waiting for the answer to `round_`. `has_entries` says whether entries are
        unacknowledged, in which case the answer waits for the follower's disk.
        """
        self.round = round_
        self._has_entries = has_entries
        self._sent_us = now_us
        self.due_us = now_us + self._budget.wait_us(has_entries, now_us)

    def take(self, answered_round: int, has_entries: bool, now_us: int) -> bool:
        """Take a retransmission credit if the extra heartbeat is due. Returns whether to send it
        now. Call this in each step while `round` is set.
        """
        if answered_round >= self.round and not has_entries:
            self._budget.note_answer(self._has_entries, self._sent_us, now_us)
            self.round = 0
            self.due_us = NEVER

        if now_us < self.due_us:
            return False
        self.due_us = NEVER

        if answered_round < self._repeated_round:
            return False  # the previous one has not helped, so the follower is down or busy
        self._repeated_round = self.round
        return self._budget.take(now_us)
