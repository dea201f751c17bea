"""Limits the unanswered requests of a long job, such as a backup or an import.

Too few requests leave the link idle while an answer is on its way. Too many wait in a queue until
they time out. So a job may have about as much unanswered as it has finished in the last second,
which is several round trips.
"""

from collections import deque
from typing import Final

SPAN_S: Final = 1.0


class Backlog:
    """Limits how much a sender leaves unanswered. The amounts can have any unit, such as blocks or
    bytes. The caller passes the time.
    """

    def __init__(self, minimum: int, maximum: int) -> None:
        self._minimum = minimum
        self._maximum = maximum
        self._finished: deque[tuple[float, int]] = deque()
        self._amount = 0

    def note_finished(self, amount: int, now_s: float) -> None:
        """Record that a request of size `amount` was answered."""
        self._finished.append((now_s, amount))
        self._amount += amount

    def allowed(self, now_s: float) -> int:
        """The amount that may be unanswered now, in the unit of `note_finished`."""
        while self._finished and self._finished[0][0] < now_s - SPAN_S:
            self._amount -= self._finished.popleft()[1]
        return min(self._minimum + self._amount, self._maximum)
