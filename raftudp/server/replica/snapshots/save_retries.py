"""Decides when a failed `save` of a user's state machine is tried again for a follower or a backup
that waits for it.
"""

from __future__ import annotations

from raftudp.core.store.user_machine.own_machine import OwnMachine
from raftudp.server.replica.scheduling.retries import next_pause_us


class SaveRetries:
    """Repeats a failed `save` after pauses that grow.

    The store has no clock, and only counts calls, which a quiet cluster does not get. That is
    enough if nobody waits, because each attempt can block the replica and so cost an election.
    """

    def __init__(self) -> None:
        self._pause_us = 0
        self._retry_us = 0

    def is_savable(self, machine: OwnMachine, now_us: int) -> bool:
        """Like `OwnMachine.is_savable`, but it also tries again when the pause is over."""
        is_due = now_us >= self._retry_us
        if is_due:
            machine.allow_save()

        if machine.is_savable():
            self._pause_us = self._retry_us = 0
            return True

        if is_due:
            self._pause_us = next_pause_us(self._pause_us)
            self._retry_us = now_us + self._pause_us
        return False
