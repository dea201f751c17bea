"""Decides when a failed `save` of a user's state machine is tried again for a follower or a backup
that waits for it.
"""

from raftudp.core.consensus.state import NEVER
from raftudp.core.store.user_machine.own_machine import OwnMachine
from raftudp.server.replica.scheduling.retries import RetryPause


class SaveRetries:
    """Repeats a failed `save` after pauses that grow.

    The store has no clock, and only counts calls, which a quiet cluster does not get. That is
    enough if nobody waits, because each attempt can block the replica and so cost an election.
    """

    def __init__(self) -> None:
        self._pause = RetryPause()

    @property
    def deadline_us(self) -> int:
        """When `note_time` must be called."""
        return self._pause.deadline_us if self._pause.is_measuring else NEVER

    def note_time(self, now_us: int) -> None:
        """Learn when a failed `save` has ended."""
        self._pause.note_time(now_us)

    def try_to_save(self, machine: OwnMachine, now_us: int) -> bool:
        """Save the state, unless the pause after a failure lasts. Returns whether it is saved."""
        if not self._pause.is_over(now_us):
            return False

        machine.allow_save()
        if machine.try_save():
            self._pause = RetryPause()
            return True

        self._pause.note_failure(now_us)
        return False
