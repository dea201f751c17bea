"""The pauses between attempts at something for which a user's state machine has failed."""

from typing import Final

RETRY_US_MINIMUM: Final = 1_000_000
RETRY_US_MAXIMUM: Final = 60_000_000
PAUSE_PER_DURATION: Final = 10
"""How many times as long as a failed attempt its pause is at least. An attempt blocks the replica.
"""


class RetryPause:
    """The pause after a failed attempt. It is at least twice the previous pause and ten times the
    attempt's duration, from a second up to a minute.

    The time stands still during an iteration, so the attempt counts as ended in the next one.
    """

    def __init__(self) -> None:
        self._pause_us = 0
        self._began_us: int | None = None
        """When the failed attempt began. None once its end is known."""
        self.deadline_us = 0
        """When the pause is over. While `is_measuring`, it is when `note_time` must be called."""

    @property
    def is_measuring(self) -> bool:
        """Whether the end of the failed attempt is not known yet."""
        return self._began_us is not None

    def note_failure(self, now_us: int) -> None:
        """Record that an attempt of this iteration has failed."""
        self._began_us = now_us
        self.deadline_us = now_us + 1

    def note_time(self, now_us: int) -> None:
        """Begin the pause, if this is the first iteration after a failed attempt."""
        if self._began_us is None or now_us < self.deadline_us:
            return

        duration_us = now_us - self._began_us
        wanted_us = max(RETRY_US_MINIMUM, 2 * self._pause_us, PAUSE_PER_DURATION * duration_us)
        self._pause_us = min(wanted_us, RETRY_US_MAXIMUM)
        self._began_us = None
        self.deadline_us = now_us + self._pause_us

    def is_over(self, now_us: int) -> bool:
        """Whether the next attempt may begin. This includes `note_time`."""
        self.note_time(now_us)
        return now_us >= self.deadline_us
