"""Decides when a replica may call `save` of a user's state machine again, after it has failed."""

from __future__ import annotations

from raftudp.core.store.user_machine.own_machine import OwnMachine
from raftudp.server.replica.scheduling.retries import next_pause_us


class SaveRetries:
    """Ends the pause after a failed `save` when its time is over.

    The store has no clock, and only counts calls. In a quiet cluster, a follower or a backup would
    wait for them for ever.
    """

    def __init__(self) -> None:
        self.failures = 0
        """The machine's `failed_saves` at the latest call of `advance`."""
        self._pause_us = 0
        self._retry_us = 0

    def advance(self, machine: OwnMachine, now_us: int) -> None:
        """Begin a pause if `save` has failed again, or end the pause that is over."""
        if not machine.failed_saves:
            self._pause_us = 0
        elif machine.failed_saves != self.failures:
            self._pause_us = next_pause_us(self._pause_us)
            self._retry_us = now_us + self._pause_us
        elif now_us >= self._retry_us:
            machine.allow_save()

        self.failures = machine.failed_saves
