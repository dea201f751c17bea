"""Lets one write carry all waiting increments of a `present` key.

Such an increment is a read and a conditional write, so the calls must take turns. Alone, each would
wait two round trips for every call before it.
"""

import threading

from raftudp.errors import OutcomeUnknown


class SharedIncrement:
    """One call of `increment`. At most one call at a time carries it, which may be another one."""

    def __init__(self, by: int) -> None:
        self.by = by
        self.is_settled = False
        """Whether a write with this increment was executed, or has an unknown outcome."""
        self._number: int | None = None

    def settle(self, number: int | None) -> None:
        """Record the counter's value after this increment. None means an unknown outcome."""
        self._number = number
        self.is_settled = True

    def result(self) -> int:
        """The counter's value after this increment. Raises OutcomeUnknown if it is not known."""
        if self._number is None:
            raise OutcomeUnknown(
                "result unknown: this increment was sent together with others, and their write was"
                " cancelled or got no answer in time. Read the key to check",
                "",
            )
        return self._number


class WaitingIncrements:
    """The increments of one key that no call carries yet. Any number of threads can use it."""

    def __init__(self) -> None:
        self._waiting: dict[SharedIncrement, None] = {}
        self._wanted: set[SharedIncrement] = set()
        """The increments whose calls have not ended."""
        self._lock = threading.RLock()  # a signal handler may increment too

    def add(self, increment: SharedIncrement) -> None:
        with self._lock:
            self._wanted.add(increment)
            self._waiting[increment] = None

    def take_all(self, own: SharedIncrement) -> list[SharedIncrement]:
        """Hand all waiting increments to the call of `own`. It gets none if it is being carried."""
        with self._lock:
            if own not in self._waiting:
                return []
            taken = list(self._waiting)
            self._waiting.clear()
            return taken

    def give_back(self, increments: list[SharedIncrement]) -> None:
        """Let increments wait again, because the write that carried them was not executed."""
        with self._lock:
            for increment in increments:
                if increment in self._wanted:
                    self._waiting[increment] = None

    def withdraw(self, increment: SharedIncrement) -> bool:
        """Record the end of an increment's call. Returns whether no write has or will have it."""
        with self._lock:
            self._wanted.discard(increment)
            was_waiting = increment in self._waiting
            self._waiting.pop(increment, None)
            return was_waiting
